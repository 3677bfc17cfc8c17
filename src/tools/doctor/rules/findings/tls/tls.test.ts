// Goal: findings about certificates and access report their faults, and nothing else. Method: a table of
// small observations.

import type { CertificateView, Observation } from "../../../model/observation.ts";
import { type FindingCase, testFinding } from "../../../testing/finding-cases.ts";
import {
  healthy,
  type Which,
  withDown,
  withLog,
  withMember,
  withMetrics,
  withNode,
} from "../../../testing/observe.ts";
import { kubeletCertificate } from "../../../testing/observe-around.ts";

const WELL = healthy();
const PLAIN = withMember(WELL, "all", { certificate: undefined, wantsUser: false });
const SERVED = WELL.members[0]!.certificate!;

const withCertificate = (which: Which, changes: Partial<CertificateView>, observation = WELL): Observation =>
  withMember(observation, which, { certificate: { ...SERVED, ...changes } });
const until = (day: string): Observation => withCertificate("all", { notAfter: `${day}T12:00:00.000Z` });
const files = withNode(WELL).node!.certificates;
const authority = (changes: Partial<CertificateView>): Observation =>
  withNode(WELL, {
    certificates: files.map((one) => (one.names.length === 0 ? { ...one, ...changes } : one)),
  });
const local = withMember(PLAIN, "a", { endpoint: "127.0.0.1:2379", memberList: [] });

testFinding("tls.expired", [
  ["without TLS", PLAIN, "fine"],
  ["with 20 days", until("2027-01-09"), "info"],
  ["with 10 days", until("2026-12-30"), "warning"],
  ["since yesterday", until("2026-12-19"), "critical"],
  ...(["a", "c"] as const).map(
    (name): FindingCase => [
      `when that of ${name} has expired, and the others have 20 days`,
      withCertificate(name, { notAfter: "2026-12-19T12:00:00.000Z" }, until("2027-01-09")),
      "critical",
      "certificates have expired",
    ],
  ),
  [
    "when programs renew it every day",
    withCertificate("all", {
      notBefore: "2026-12-20T00:00:00.000Z",
      notAfter: "2026-12-21T00:00:00.000Z",
    }),
    "fine",
  ],
  [
    "when the doctor's own has expired",
    {
      ...WELL,
      clientCertificate: { ...SERVED, subject: "CN=root", notAfter: "2026-12-01T00:00:00.000Z" },
    },
    "critical",
    { subject: "client" },
  ],
]);

testFinding("tls.ca-expiring", [
  ["without files", WELL, "missing"],
  [
    "with half a year",
    authority({ notBefore: "2017-06-20T00:00:00.000Z", notAfter: "2027-06-20T00:00:00.000Z" }),
    "warning",
  ],
  [
    "when one of three has expired",
    withNode(WELL, {
      certificates: ["2036", "2026", "2035"].map((year) => ({
        ...files.find(({ names }) => names.length === 0)!,
        notBefore: "2016-06-20T00:00:00.000Z",
        notAfter: `${year}-06-20T00:00:00.000Z`,
      })),
    }),
    "critical",
  ],
]);

testFinding("tls.san", [
  ["with the member's address", withCertificate("a", {}), "fine"],
  ["with an old address", withCertificate("a", { names: ["10.9.9.9"] }), "warning", { subject: "a" }],
  [
    "when clients refuse it",
    withMember(withDown(WELL, "a"), "a", {
      certificate: { ...SERVED, names: ["10.9.9.9"] },
      error: "tls: failed to verify certificate: x509: certificate is valid for 10.9.9.9, not 10.0.0.1",
    }),
    "critical",
    { subject: "a" },
  ],
]);

testFinding("tls.untrusted", [
  ["without members", { ...WELL, members: [] }, "missing"],
  [
    "when b is not",
    withMember(withDown(WELL, "b"), "b", {
      certificate: { ...SERVED, issuer: "CN=other" },
      error: "tls: failed to verify certificate: x509: certificate signed by unknown authority",
    }),
    "critical",
    { subject: "b", text: "CN=other" },
  ],
]);

const NEW_CA = authority({ modified: "2026-12-20T11:00:00.000Z" });

testFinding("tls.ca-not-loaded", [
  ["with an old file", authority({ modified: "2026-10-01T00:00:00.000Z" }), "fine"],
  ["without files", WELL, "missing"],
  ["with a new file", NEW_CA, "info"],
  [
    "with a new file and refused callers",
    withLog(NEW_CA, { "certificate-authority": 4 }),
    "critical",
    "cairn member restart --apply",
  ],
]);

testFinding("tls.client-cert", [
  ["when ours is let in", withMember(WELL, "all", { access: { withoutCertificate: "refused" } }), "fine"],
  [
    "when a client refuses the member all the time",
    withLog(WELL, { "certificate-alert": 400 }),
    "warning",
    "refuses the certificate of a",
  ],
  ["when another is refused all the time", withLog(WELL, { "certificate-refused": 400 }), "warning"],
  ["when nobody was asked", WELL, "missing"],
]);

testFinding("tls.open", [
  [
    "when certificates are wanted",
    withMember(WELL, "all", { access: { withoutCertificate: "refused" } }),
    "fine",
  ],
  ["with passwords", withMember(PLAIN, "all", { wantsUser: true }), "fine"],
  ["when nothing is wanted", PLAIN, "critical", { subject: "a" }],
  ["when nothing is wanted on this machine", local, "info"],
  ["when nobody was asked", WELL, "missing"],
]);

testFinding("auth.denied", [
  [
    "when many are",
    withMetrics(WELL, "b", {
      'grpc_server_handled_total{grpc_code="PermissionDenied",grpc_method="Put"}': [0, 50],
    }),
    "warning",
    { subject: "b" },
  ],
  ["without metrics", withMember(WELL, "all", { metrics: undefined }), "missing"],
]);

const kubelet = { name: "kubelet", role: "kubelet", settings: "", defects: [], state: "running" } as const;
const kubeletUntil = (client: string, serving = "2027-10-01") => {
  const certificates = { client: kubeletCertificate(client), serving: kubeletCertificate(serving) };
  return { ...WELL, processes: [{ ...kubelet, certificates }] };
};
testFinding("tls.expired", [
  [
    "if the kubelet runs on an expired certificate",
    kubeletUntil("2026-01-01"),
    "critical",
    "kubeconfig user",
  ],
  ["if its serving certificate has expired", kubeletUntil("2027-10-01", "2026-01-01"), "warning", "get csr"],
  ["if its rotation is overdue", kubeletUntil("2026-12-30"), "warning", "days left"],
  ["if its rotation is not due yet", kubeletUntil("2027-02-01"), "fine"],
]);
