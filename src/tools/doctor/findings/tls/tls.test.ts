// Goal: findings about certificates and access report their faults, and nothing else. Method: a table of
// small observations.
import type { CertificateView, Observation } from "../../observation.ts";
import { type FindingCase, testFindings } from "../../testing/finding-cases.ts";
import {
  healthy,
  type Which,
  withDown,
  withLog,
  withMember,
  withMetrics,
  withNode,
} from "../../testing/observe.ts";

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

const CERTIFICATES: readonly FindingCase[] = [
  { finding: "tls.expired", when: "without TLS", observation: PLAIN, says: "fine" },
  { finding: "tls.expired", when: "with 20 days", observation: until("2027-01-09"), says: "info" },
  { finding: "tls.expired", when: "with 10 days", observation: until("2026-12-30"), says: "warning" },
  { finding: "tls.expired", when: "since yesterday", observation: until("2026-12-19"), says: "critical" },
  {
    finding: "tls.expired",
    when: "when programs renew it every day",
    observation: withCertificate("all", {
      notBefore: "2026-12-20T00:00:00.000Z",
      notAfter: "2026-12-21T00:00:00.000Z",
    }),
    says: "fine",
  },
  {
    finding: "tls.expired",
    when: "when the doctor's own has expired",
    observation: {
      ...WELL,
      clientCertificate: { ...SERVED, subject: "CN=root", notAfter: "2026-12-01T00:00:00.000Z" },
    },
    says: "critical",
    subject: "client",
  },
  { finding: "tls.ca-expiring", when: "without files", observation: WELL, says: "missing" },
  {
    finding: "tls.ca-expiring",
    when: "with half a year",
    observation: authority({ notBefore: "2017-06-20T00:00:00.000Z", notAfter: "2027-06-20T00:00:00.000Z" }),
    says: "warning",
  },
  {
    finding: "tls.san",
    when: "with the member's address",
    observation: withCertificate("a", {}),
    says: "fine",
  },
  {
    finding: "tls.san",
    when: "with an old address",
    observation: withCertificate("a", { names: ["10.9.9.9"] }),
    says: "warning",
    subject: "a",
  },
  {
    finding: "tls.san",
    when: "when clients refuse it",
    observation: withMember(withDown(WELL, "a"), "a", {
      certificate: { ...SERVED, names: ["10.9.9.9"] },
      error: "tls: failed to verify certificate: x509: certificate is valid for 10.9.9.9, not 10.0.0.1",
    }),
    says: "critical",
    subject: "a",
  },
  {
    finding: "tls.untrusted",
    when: "without members",
    observation: { ...WELL, members: [] },
    says: "missing",
  },
  {
    finding: "tls.untrusted",
    when: "when b is not",
    observation: withMember(withDown(WELL, "b"), "b", {
      certificate: { ...SERVED, issuer: "CN=other" },
      error: "tls: failed to verify certificate: x509: certificate signed by unknown authority",
    }),
    says: "critical",
    subject: "b",
    text: "CN=other",
  },
];

const NEW_CA = authority({ modified: "2026-12-20T11:00:00.000Z" });

const ACCESS: readonly FindingCase[] = [
  {
    finding: "tls.ca-not-loaded",
    when: "with an old file",
    observation: authority({ modified: "2026-10-01T00:00:00.000Z" }),
    says: "fine",
  },
  { finding: "tls.ca-not-loaded", when: "without files", observation: WELL, says: "missing" },
  { finding: "tls.ca-not-loaded", when: "with a new file", observation: NEW_CA, says: "info" },
  {
    finding: "tls.ca-not-loaded",
    when: "with a new file and refused callers",
    observation: withLog(NEW_CA, { "certificate-authority": 4 }),
    says: "critical",
    text: "cairn member restart --apply",
  },
  {
    finding: "tls.client-cert",
    when: "when ours is let in",
    observation: withMember(WELL, "all", { access: { withoutCertificate: "refused" } }),
    says: "fine",
  },
  {
    finding: "tls.client-cert",
    when: "when another is refused all the time",
    observation: withLog(WELL, { "certificate-refused": 400 }),
    says: "warning",
  },
  { finding: "tls.client-cert", when: "when nobody was asked", observation: WELL, says: "missing" },
  {
    finding: "tls.open",
    when: "when certificates are wanted",
    observation: withMember(WELL, "all", { access: { withoutCertificate: "refused" } }),
    says: "fine",
  },
  {
    finding: "tls.open",
    when: "with passwords",
    observation: withMember(PLAIN, "all", { wantsUser: true }),
    says: "fine",
  },
  { finding: "tls.open", when: "when nothing is wanted", observation: PLAIN, says: "critical", subject: "a" },
  { finding: "tls.open", when: "when nothing is wanted on this machine", observation: local, says: "info" },
  { finding: "tls.open", when: "when nobody was asked", observation: WELL, says: "missing" },
  {
    finding: "auth.denied",
    when: "when many are",
    observation: withMetrics(WELL, "b", {
      'grpc_server_handled_total{grpc_code="PermissionDenied",grpc_method="Put"}': [0, 50],
    }),
    says: "warning",
    subject: "b",
  },
  {
    finding: "auth.denied",
    when: "without metrics",
    observation: withMember(WELL, "all", { metrics: undefined }),
    says: "missing",
  },
];

testFindings([...CERTIFICATES, ...ACCESS]);
