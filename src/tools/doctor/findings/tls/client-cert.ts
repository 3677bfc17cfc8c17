// tls.client-cert: a member rejects its clients' certificates.

import { evidence } from "../../evidence.ts";
import { etcdctl, nameOf } from "../../facts/cluster-facts.ts";
import type { Finding, Occurrence, Step } from "../../finding.ts";
import { logHit } from "../../judge.ts";
import type { Observation } from "../../observation.ts";

/** Load balancers' health checks, port scans and the doctor itself also connect without a certificate. */
const REFUSALS_MIN = 60;

export const tlsClientCert: Finding = {
  id: "tls.client-cert",
  title: "A member refuses its clients' certificate",
  symptom: "`remote error: tls: bad certificate`, or the connection is reset.",
  cause:
    "The client has no certificate, or one of another authority: a wrong file in the API server or a tool.",
  effect: "This client cannot use the cluster at all.",
  check: (seen) => {
    const told = seen.members.filter(({ access }) => access !== undefined);
    const refused = told.filter(({ access }) => access!.withCertificate === "refused");
    if (refused.length > 0)
      return { occurrences: [ours(seen, refused.map(nameOf), refused[0]!.access!.alert)] };
    const hit = logHit(seen, "certificate-refused");
    if (hit !== undefined && hit.count >= REFUSALS_MIN)
      return {
        occurrences: [
          {
            severity: "warning",
            subject: hit.name,
            summary: `${hit.name} refuses a client's certificate again and again`,
            evidence: [hit.evidence],
            against: ["a balancer's health check without a certificate looks the same"],
            fix: [
              { text: "the log names the client's address: correct its certificate.", on: hit.name },
              KUBEADM,
            ],
            verify: etcdctl(seen, "endpoint health --cluster"),
          },
        ],
      };
    const isPlain = seen.members.some(({ reachable, certificate }) => reachable && certificate === undefined);
    if (told.length > 0 || hit !== undefined || isPlain) return { occurrences: [] };
    return { occurrences: [], blind: ["no member showed which clients it accepts"] };
  },
};

const KUBEADM: Step = {
  text: "with kubeadm, the API server's files are /etc/kubernetes/pki/apiserver-etcd-client.crt and .key.",
};

function ours(seen: Observation, names: readonly string[], alert = "refused"): Occurrence {
  const certificate = seen.clientCertificate;
  return {
    severity: "critical",
    summary: `${names.join(", ")} refuse the certificate that the doctor was given`,
    evidence: [evidence(certificate?.from ?? "the certificate", alert, "accepted")],
    against: ["other clients may have a good one: only this certificate was tried"],
    fix: [
      {
        text: `use a certificate of the authority that the members trust (--trusted-ca-file)${certificate === undefined ? "" : `; this one is by ${certificate.issuer}`}.`,
      },
      KUBEADM,
    ],
    verify: etcdctl(seen, "endpoint health --cluster"),
  };
}
