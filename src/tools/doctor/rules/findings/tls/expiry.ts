// Findings about certificates and CAs that have expired or will expire.

import { dirname, parse } from "node:path";
import { sh } from "../../../../../base/shell.ts";
import { kubeletRenewalSteps } from "../../../advice/control-plane-steps.ts";
import { restartStep } from "../../../advice/member-commands.ts";
import {
  daysLeft,
  daysText,
  isCa,
  isKubeadm,
  lifetimeDays,
  noCertificates,
  ownerOf,
  showCertificate,
} from "../../../facts/certificate-facts.ts";
import { grade, judged } from "../../../facts/judge.ts";
import { nodesOf } from "../../../facts/node-facts.ts";
import { faultOf } from "../../../facts/process-facts.ts";
import { evidence, hoursText } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Severity, Step } from "../../../model/finding.ts";
import type { CertificateView, Observation } from "../../../model/observation.ts";

/** The days left for each severity. They shrink in proportion for a certificate with less than the usual lifetime. */
const LEAF = { info: 30, warning: 14, critical: 3, lifetime: 90 };
/** The kubelet renews its own certificates when 10 to 30 % of their lifetime is left. */
const KUBELET = { ...LEAF, lifetime: 365 };
const CA = { info: 730, warning: 365, critical: 30, lifetime: 1825 };

const COPY_ADMIN_CONF = {
  text: "copy the renewed /etc/kubernetes/admin.conf over its copies, such as ~/.kube/config.",
};

type Owned = { readonly owner: string; readonly certificate: CertificateView };

export const expiryFindings: readonly Finding[] = [
  {
    id: "tls.expired",
    title: "Certificates have expired, or will soon",
    symptom: "All members are gone from one minute to the next: `certificate has expired`.",
    cause: "The certificates were not renewed. Those of kubeadm are valid for a year.",
    check: judged((observation) => {
      const all = certificatesIn(observation);
      const bad = all.filter(({ certificate }) => severityFor(observation, certificate) !== undefined);
      const members = bad.length === 0 ? undefined : expiry(observation, bad);
      return [all.length === 0 ? noCertificates(observation) : members, ...ofKubelet(observation)];
    }),
  },
  {
    id: "tls.ca-expiring",
    title: "The CA will expire",
    symptom: "Nothing yet.",
    cause: "The CA is close to the end of its validity.",
    check: judged((observation) => {
      const { node } = observation;
      const [soonest] = (node?.certificates.filter(isCa) ?? []).sort(
        (a, b) => daysLeft(observation, a) - daysLeft(observation, b),
      );
      if (node?.certificates.length === 0) return undefined;
      if (node === undefined || soonest === undefined)
        return "no CA certificate: run the doctor on a member's machine";
      const severity = severityFor(observation, soonest);
      if (severity === undefined) return undefined;
      const left = daysText(daysLeft(observation, soonest));
      return {
        severity,
        isForecast: daysLeft(observation, soonest) >= 0,
        title: daysLeft(observation, soonest) < 0 ? "The CA has expired" : undefined,
        summary: `the CA ${soonest.subject}: ${left}`,
        evidence: [evidence(soonest.from, left, "at least 2 years left")],
        fix: rotation(observation, node.memberName, soonest.from),
        verify: showCertificate(soonest.from),
      };
    }),
  },
];

/** process.down reports a kubelet that has exited because of its certificate. */
function ofKubelet(observation: Observation): Occurrence[] {
  const kubelet = observation.processes?.find(({ certificates }) => certificates !== undefined);
  if (kubelet === undefined || faultOf(observation, kubelet)?.kind === "credentials") return [];
  return Object.entries(kubelet.certificates!).flatMap(([use, certificate]) => {
    const severity = severityFor(observation, certificate, KUBELET);
    const left = daysLeft(observation, certificate);
    if (severity === undefined) return [];
    const [isClient, hasExpired] = [use === "client", left < 0];
    const effect = isClient
      ? "the node cannot report to the API server"
      : "kubectl logs and exec fail for its pods";
    const approve = {
      text: "approve the kubelet's pending request with `kubectl certificate approve NAME`. If there is none, read the kubelet's log.",
      command: sh`kubectl get csr`,
    };
    return {
      severity: isClient || severity === "info" ? severity : "warning",
      isForecast: !hasExpired,
      subject: kubelet.name,
      title: "A certificate was not rotated",
      summary: `the kubelet's ${use} certificate ${hasExpired ? `${daysText(left)}, so ${effect}` : `has ${daysText(left)}`}`,
      evidence: [evidence(certificate.from, `valid until ${certificate.notAfter}`)],
      fix: isClient && hasExpired ? kubeletRenewalSteps(observation, kubelet) : [approve],
      verify: sh`cairn doctor`,
    };
  });
}

function severityFor(
  observation: Observation,
  certificate: CertificateView,
  leaf = LEAF,
): Severity | undefined {
  const { lifetime, ...limits } = isCa(certificate) ? CA : leaf;
  return grade(
    daysLeft(observation, certificate) / Math.min(1, lifetimeDays(certificate) / lifetime),
    limits,
  );
}

function expiry(observation: Observation, bad: readonly Owned[]): Occurrence {
  const worst = bad.map(({ certificate }) => certificate).reduce((a, b) => (b.notAfter < a.notAfter ? b : a));
  const owners = [...new Set(bad.map(({ owner }) => owner))];
  const left = daysLeft(observation, worst);
  return {
    severity: severityFor(observation, worst)!,
    isForecast: left >= 0,
    ...(owners.length === 1 ? { subject: owners[0]! } : {}),
    summary: `certificates ${left < 0 ? "have expired" : `expire in ${hoursText(24 * left)}`}: ${owners.join(", ")}`,
    evidence: bad.map(({ owner, certificate }) =>
      evidence(
        `certificate of ${owner} (${certificate.from})`,
        daysText(daysLeft(observation, certificate)),
        "at least 30 days left",
      ),
    ),
    fix: renewal(observation, bad),
    verify: showCertificate(worst.from),
  };
}

/**
 * Lists each certificate once, even if it is both in a file and served by a port. CAs belong to
 * tls.ca-expiring.
 */
function certificatesIn(observation: Observation): Owned[] {
  const { members, clientCertificate } = observation;
  const served = members.flatMap((member) =>
    member.certificate === undefined ? [] : [{ owner: ownerOf(member), certificate: member.certificate }],
  );
  const files = nodesOf(observation).flatMap(({ memberName, certificates }) =>
    certificates.map((certificate) => ({ owner: memberName, certificate })),
  );
  const client = clientCertificate === undefined ? [] : [{ owner: "client", certificate: clientCertificate }];
  // Once the API server's client certificate has expired, apiserver.etcd-path reports it.
  for (const { kind, certificate } of observation.paths ?? [])
    if (kind === "apiserver" && certificate !== undefined && daysLeft(observation, certificate) >= 0)
      client.push({ owner: "client", certificate });
  const distinct = new Map<string, Owned>();
  for (const one of [...served, ...files, ...client]) {
    const { subject, notBefore, notAfter } = one.certificate;
    const key = `${subject} ${notBefore} ${notAfter}`;
    if (!isCa(one.certificate) && !distinct.has(key)) distinct.set(key, one);
  }
  return [...distinct.values()].sort((a, b) => a.owner.localeCompare(b.owner));
}

function renewal(observation: Observation, bad: readonly Owned[]): Step[] {
  const names = [...new Set(bad.map(({ owner }) => owner))].filter((name) => name !== "client");
  const clients = bad.filter(({ owner }) => owner === "client");
  const { node, target } = observation;
  // A distribution renews the certificates of its clients together with those of the member.
  const machines = clients.length > 0 && node ? [...new Set([node.memberName, ...names])] : names;
  if (isKubeadm(observation) && machines.length > 0)
    return [...machines.flatMap(kubeadmRenewal), COPY_ADMIN_CONF];
  if (target.supervisor.own !== undefined && node !== undefined && node.distribution !== "openshift")
    return machines.map((on) =>
      restartStep(
        observation,
        on,
        `restart ${node.distribution} on ${on}, which renews its certificates. If it waits for a quorum, go on.`,
      ),
    );
  return [
    ...names.map((on) => ({
      text: `renew the certificates of ${on}. The command needs the CA's key (--ca-key), and no restart.`,
      command: sh`cairn cert renew --apply`,
      on,
    })),
    ...clients.map(({ certificate }) => ({
      text: "renew the client's certificate, on the host that has its file.",
      command: sh`cairn cert renew ${certificate.from} --apply`,
    })),
  ];
}

/**
 * The member reloads its certificate for each connection, so it is not restarted. A restart would be refused while the
 * other members are down.
 */
function kubeadmRenewal(on: string): Step[] {
  return [
    { text: `renew the certificates of ${on}.`, command: sh`kubeadm certs renew all`, on },
    {
      text: "restart the API server, the controller manager and the scheduler, and the kubelet so that it starts them at once. etcd needs no restart.",
      command: sh`crictl ps -q --name 'kube-(apiserver|controller-manager|scheduler)' | xargs -r crictl stop && systemctl restart kubelet`,
      on,
      destructive: true,
    },
  ];
}

function rotation({ target, takenAt }: Observation, on: string, from: string): Step[] {
  if (target.supervisor.kind === "static-pod" || target.supervisor.own !== undefined) {
    const text = "replace the CA by the distribution's procedure, which this command prints.";
    return [{ text, command: sh`cairn cert rotate-ca trust`, on }];
  }
  const name = `${parse(from).name}-${takenAt.slice(0, 10)}`;
  return [
    {
      text: "create a new CA, and copy its certificate and key to the same directory on every member.",
      command: sh`cairn cert create-ca ${name} --dir ${dirname(from)}`,
      on,
    },
    {
      text: "begin the rotation, and follow the command that each run prints. Under a Kubernetes distribution, it prints that distribution's procedure.",
      command: sh`cairn cert rotate-ca trust --new-ca ${dirname(from)}/${name}.crt --apply`,
      on,
    },
  ];
}
