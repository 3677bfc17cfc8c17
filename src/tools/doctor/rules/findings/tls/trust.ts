// Findings about certificates that one side does not accept, and about ports that accept everybody. A handshake that
// times out is never one of them.
import { sh } from "../../../../../base/shell.ts";
import { restartStep } from "../../../advice/member-commands.ts";
import {
  isCa,
  isKubeadm,
  isValidFor,
  noCertificates,
  ownerOf,
  showCertificate,
} from "../../../facts/certificate-facts.ts";
import { etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import {
  eachMember,
  isCairn,
  type Judgement,
  judged,
  logHit,
  memberHere,
  uptimeSeconds,
} from "../../../facts/judge.ts";
import { nodeOf } from "../../../facts/node-facts.ts";
import { answers, pathAdvice, pathEvidence, pathsOf } from "../../../facts/path-facts.ts";
import { hostsOf, isLoopback } from "../../../model/addresses.ts";
import { evidence } from "../../../model/evidence.ts";
import type { Finding, Occurrence } from "../../../model/finding.ts";
import type { CertificateView, MemberView, Observation } from "../../../model/observation.ts";

const UNKNOWN_CA = /unknown (certificate )?authority|unable to verify|self.signed/;
const WRONG_NAME = /certificate is valid for|doesn't contain any IP SANs|not valid for any names/;
/** Load balancers' health checks, port scans and the doctor itself also connect without a certificate. */
const REFUSALS_MIN = 60;
const REFUSALS = [
  {
    signature: "certificate-refused",
    says: (name: string) => `${name} repeatedly refuses a client that presents no certificate`,
    text: "give the client whose address the log names a certificate of this member's CA.",
  },
  {
    signature: "certificate-alert",
    says: (name: string) => `a client or peer repeatedly refuses the certificate of ${name}`,
    text: "give the caller whose address the log names this member's CA, and let it use a name that the certificate has.",
  },
];
/** These paths are fixed, because root must not sign a file that a member's flags have chosen. */
const KUBEADM_PKI = "/etc/kubernetes/pki/etcd";
const RENEW_KUBEADM = sh`cairn cert renew ${KUBEADM_PKI}/server.crt ${KUBEADM_PKI}/peer.crt`;

export const trustFindings: readonly Finding[] = [
  {
    id: "tls.untrusted",
    title: "A certificate comes from another CA",
    symptom: "`x509: certificate signed by unknown authority`.",
    cause: "The member has a certificate of another CA, or --cacert names the wrong file.",
    check: judged(untrusted),
  },
  {
    id: "tls.ca-not-loaded",
    title: "A member does not know the new CA yet",
    symptom: "After a change of the CA new certificates are refused, although the file is right.",
    cause: "etcd reads --trusted-ca-file at its start only.",
    check: judged(caNotLoaded),
  },
  {
    id: "tls.san",
    title: "A certificate is not valid for the member's address",
    symptom: "One address fails, others work: `x509: certificate is valid for …, not …`.",
    cause: "The member has a new address or name, and its certificate still has the old ones.",
    check: judged((observation) => {
      const served = observation.members.filter(({ certificate }) => certificate !== undefined);
      if (served.length === 0) return noCertificates(observation);
      return served.map((member) => missingNames(observation, member));
    }),
  },
  {
    id: "tls.client-cert",
    title: "A TLS handshake fails over a certificate",
    symptom: "`remote error: tls: bad certificate`, or the connection is reset.",
    cause:
      "The client has no certificate or one of another CA, or it does not trust the member's: a wrong file in the API server or a tool.",
    check: judged(refusedClients),
  },
  {
    id: "tls.open",
    title: "Any client can read and write the cluster",
    symptom: "Nothing.",
    cause: "The client port asks for neither a certificate nor a password.",
    isAdvisory: true,
    check: eachMember(openPort),
  },
];

function untrusted(observation: Observation): Judgement | Occurrence[] {
  const { members } = observation;
  if (members.length === 0) return "no member was observed";
  const expected = members.find(({ reachable, certificate }) => reachable && certificate)?.certificate
    ?.issuer;
  const foreignFile = (member: MemberView): CertificateView | undefined => {
    // A member that its peers refuse may not serve clients yet, so that only its files show the reason.
    const files = member.reachable ? [] : (nodeOf(observation, nameOf(member))?.certificates ?? []);
    const own = files.find((one) => !isCa(one));
    // The expected CA may itself be signed by one in the files.
    const known = [expected, ...files.filter(isCa).map(({ subject }) => subject)];
    return expected === undefined || known.includes(own?.issuer) ? undefined : own;
  };
  const refused = members.filter((member) => UNKNOWN_CA.test(member.error ?? "") || foreignFile(member));
  const here = memberHere(observation);
  if (here !== undefined && !refused.includes(here) && refused.length > members.length / 2)
    return againstMajority(here, refused);
  return refused.map((member): Occurrence => {
    const name = ownerOf(member);
    const issuer = (member.certificate ?? foreignFile(member))?.issuer ?? "unknown";
    const checkOwnCa =
      "run the doctor again with the cluster's CA in --cacert. Go on only if that does not help.";
    const ca = expected === undefined ? "the CA that all members trust" : `the others' CA (${expected})`;
    const sign =
      isKubeadm(observation) && expected !== undefined
        ? {
            text: `sign the certificates of ${name} with ${ca}. No restart is needed.`,
            command: sh`${[RENEW_KUBEADM]} --ca ${KUBEADM_PKI}/ca.crt --apply`,
          }
        : {
            text: `list the certificates of ${name}, and sign each with ${ca}: \`cairn cert renew FILE --ca CA-FILE --apply\`. No restart is needed.`,
            command: sh`cairn cert list`,
          };
    return {
      severity: "critical",
      subject: name,
      summary: `the certificate of ${name} was signed by a CA that is not trusted: ${issuer}`,
      evidence: [evidence(`issuer of ${name}'s certificate`, issuer, expected ?? "the CA in --cacert")],
      fix: [...(expected === undefined ? [{ text: checkOwnCa }] : []), { ...sign, on: name }],
      verify: showCertificate(member.endpoint),
    };
  });
}

/** The doctor trusts what this machine trusts, so on the machine with the wrong CA all other members seem to be wrong. */
function againstMajority(here: MemberView, others: readonly MemberView[]): Occurrence {
  const [name, names] = [nameOf(here), others.map(ownerOf).join(", ")];
  return {
    severity: "critical",
    subject: name,
    summary: `${name} trusts another CA than the one that signed the certificates of ${names}`,
    evidence: others.map((other) => evidence(ownerOf(other), other.error ?? "not trusted")),
    against: [`${names} may be the ones whose certificates were replaced by mistake`],
    fix: [
      {
        text: `copy the CA file (--trusted-ca-file) of ${ownerOf(others[0]!)} to ${name}, sign each certificate of ${name} with \`cairn cert renew FILE --ca CA-FILE --apply\`, and restart ${name}.`,
        on: name,
      },
    ],
    verify: showCertificate(here.endpoint),
  };
}

function caNotLoaded(observation: Observation): Judgement {
  const { node, paths = [], takenAt } = observation;
  const here = memberHere(observation);
  // Cairn reloads the file when it changes.
  if ((here !== undefined && isCairn(here)) || node?.certificates.length === 0) return undefined;
  const files = node?.certificates.filter((one) => isCa(one) && one.modified !== undefined) ?? [];
  const uptime = here && uptimeSeconds(observation, here);
  if (here === undefined || files.length === 0 || uptime === undefined)
    return "when the CA file was written, and when the member started";
  const startedAt = new Date(Date.parse(takenAt) - uptime * 1000);
  const newer = files.find(({ modified }) => new Date(modified!) > startedAt);
  if (newer === undefined) return undefined;
  const name = nameOf(here);
  const hit = logHit(observation, "certificate-authority");
  const isRefused =
    hit?.count || paths.some(({ to, failure }) => to === name && failure?.error.includes("unknown ca"));
  return {
    severity: isRefused ? "critical" : "info",
    subject: name,
    summary: `${newer.from} is newer than the process of ${name}, which has not read it`,
    evidence: [
      evidence(newer.from, `written ${newer.modified}`, `before ${startedAt.toISOString()}`),
      ...(hit?.count ? [hit.evidence] : []),
    ],
    against: isRefused ? [] : ["no caller has been refused: the file may hold the same CA as before"],
    fix: [restartStep(observation, name, `restart ${name}; then the other members, one after the other.`)],
    verify: etcdctl(observation, sh`endpoint health --cluster`),
  };
}

function missingNames(observation: Observation, member: MemberView): Judgement {
  const { certificate, endpoint, error = "" } = member;
  const missing = hostsOf(member).filter(
    (host) => host !== "0.0.0.0" && host !== "::" && !isValidFor(certificate!, host),
  );
  if (missing.length === 0) return undefined;
  const name = ownerOf(member);
  const names = certificate!.names.join(", ");
  return {
    severity: WRONG_NAME.test(error) ? "critical" : "warning",
    subject: name,
    summary: `the certificate of ${name} is not valid for ${missing.join(", ")}`,
    evidence: [evidence("names in the certificate", names === "" ? "none" : names, missing.join(", "))],
    fix: [
      {
        text: `add ${missing.join(", ")} to the certificates of ${name}. The command needs the CA's key (--ca-key), and no restart.`,
        command: sh`${[isKubeadm(observation) ? RENEW_KUBEADM : sh`cairn cert renew`]} --add-hosts ${missing.join(",")} --apply`,
        on: name,
      },
    ],
    verify: showCertificate(endpoint),
  };
}

function refusedClients(observation: Observation): Judgement {
  const verify = etcdctl(observation, sh`endpoint health --cluster`);
  const refused = pathsOf(observation, "client").filter(
    ({ to, certificate, failure }) =>
      certificate && failure?.refusedBy === "member" && !answers(observation, to),
  );
  if (refused.length > 0) {
    return {
      severity: "critical",
      summary: `the doctor's client certificate is refused by ${[...new Set(refused.map(({ to }) => to))].join(", ")}`,
      evidence: refused.map(pathEvidence),
      fix: [{ text: pathAdvice(refused[0]!) }],
      verify,
    };
  }
  for (const { signature, says, text } of REFUSALS) {
    const hit = logHit(observation, signature);
    if (hit === undefined || hit.count < REFUSALS_MIN) continue;
    const { name: subject, evidence: proof } = hit;
    return {
      severity: "warning",
      subject,
      summary: says(subject),
      evidence: [proof],
      fix: [{ text }],
      verify,
    };
  }
  const isKnown = observation.members.some(
    ({ access, reachable, certificate }) => access || (reachable && !certificate),
  );
  return isKnown || observation.node?.log ? undefined : "no member showed which clients it accepts";
}

function openPort(observation: Observation, member: MemberView): Judgement {
  if (member.wantsUser === true) return undefined;
  const isPlain = member.certificate === undefined;
  const { withoutCertificate } = member.access ?? {};
  if (!isPlain && withoutCertificate === "refused") return undefined;
  if (member.wantsUser === undefined || (!isPlain && withoutCertificate === undefined))
    return `whether ${nameOf(member)} authenticates its clients`;
  const name = nameOf(member);
  const isLocal = hostsOf(member).every(isLoopback);
  return {
    severity: isLocal ? "info" : "critical",
    subject: name,
    summary: `${name} accepts every client that can reach ${hostsOf(member).join(", ")}`,
    evidence: [
      evidence("a call without certificate and password", "accepted", "refused"),
      evidence("encryption", isPlain ? "none" : "TLS", "TLS"),
    ],
    fix: [
      {
        text: "give the members certificates from `cairn cert issue` (--cert-file, --key-file, --trusted-ca-file, https:// in their client URLs) and set --client-cert-auth; until then let a firewall pass only the API servers.",
        on: name,
      },
    ],
    // Without the CA, etcdctl would refuse the member, whether or not the member refuses etcdctl.
    verify: sh`${[etcdctl({ ...observation, target: { ...observation.target, etcdctlFlags: [] } }, isPlain ? sh`get x` : sh`--insecure-skip-tls-verify get x`, member)]}   # is refused`,
  };
}
