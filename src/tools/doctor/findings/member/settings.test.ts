// Goal: settings and certificates that disagree with the rest of the cluster are blamed on the right member.
// Method: observations, and lines of etcd's log.
import { logView } from "../../logs/log-view.ts";
import type { Observation } from "../../observation.ts";
import { testFindings } from "../../testing/finding-cases.ts";
import { healthy, TAKEN_AT, withDown, withNode } from "../../testing/observe.ts";

const WELL = withNode(healthy());

function storedAs(url: string, fails: boolean): Observation {
  const failure = { layer: "port", error: "ECONNREFUSED" } as const;
  return {
    ...withDown(WELL, "all"),
    paths: [{ kind: "peer", from: "a", to: "a", url, ...(fails && { failure }) }],
  };
}

function rejecting(error: string, secondsAgo = 0): Observation {
  const now = Date.parse(TAKEN_AT);
  const ts = new Date(now - secondsAgo * 1000);
  const line = JSON.stringify({
    ts,
    msg: "rejected connection on client endpoint",
    "remote-addr": "10.0.0.9:4711",
    error,
  });
  return withNode(WELL, { log: logView(Array(5).fill(line), now, true) });
}

function distrusting(...names: string[]): Observation {
  const refused = { reachable: false, error: "x509: certificate signed by unknown authority" };
  return {
    ...WELL,
    members: WELL.members.map((one) => (names.includes(one.name) ? { ...one, ...refused } : one)),
  };
}

function aloneOn(listens: string): Observation {
  const member = WELL.members[0]!;
  const memberList = [{ ...member.memberList![0]!, clientUrls: ["http://localhost:2379"] }];
  return withNode(
    { ...WELL, members: [{ ...member, memberList }] },
    { flags: { "listen-client-urls": listens } },
  );
}

const OBSOLETE = withNode(withDown(WELL, "all"), {
  settings: { path: "/etc/kubernetes/manifests/etcd.yaml", form: "manifest" },
  log: logView(["flag provided but not defined: -enable-v2"], 0, false),
});
const USAGE = "x509: certificate specifies an incompatible key usage";

testFindings([
  {
    finding: "member.program-at-risk",
    when: "when Cairn has the place of etcd's program",
    observation: withNode(healthy("cairn"), {
      installation: { hasProgram: false, paths: ["/usr/local/bin/etcd"] },
    }),
    says: "warning",
    text: "cairn member switch cairn --program=/opt/cairn/bin/etcd --apply",
  },
  {
    finding: "member.cannot-start",
    when: "with a dropped flag",
    observation: OBSOLETE,
    says: "critical",
    text: "sed -i",
  },
  {
    finding: "member.peer-url",
    when: "after a move",
    observation: storedAs("https://10.0.9.1:2380", true),
    says: "critical",
  },
  {
    finding: "member.peer-url",
    when: "after a switch to TLS",
    observation: storedAs("http://10.0.0.1:2380", true),
    says: "critical",
  },
  {
    finding: "member.peer-url",
    when: "behind a proxy",
    observation: storedAs("https://10.0.9.1:2380", false),
    says: "fine",
  },
  {
    finding: "member.peer-url",
    when: "if the URLs agree",
    observation: storedAs("https://10.0.0.1:2380", true),
    says: "fine",
  },
  {
    finding: "client.rejected",
    when: "while it goes on",
    observation: rejecting(USAGE),
    says: "warning",
    text: "10.0.0.9: rejected",
  },
  {
    finding: "client.rejected",
    when: "after it has ended",
    observation: rejecting(USAGE, 60),
    says: "info",
    text: USAGE,
  },
  { finding: "client.rejected", when: "for port checks", observation: rejecting("EOF"), says: "fine" },
  {
    finding: "client.rejected",
    when: "for the doctor's own probes",
    observation: rejecting("tls: client didn't provide a certificate"),
    says: "fine",
  },
  {
    finding: "tls.untrusted",
    when: "for one other member",
    observation: distrusting("c"),
    says: "critical",
    subject: "c",
  },
  {
    finding: "tls.untrusted",
    when: "for the local member against all others",
    observation: distrusting("b", "c"),
    says: "critical",
    subject: "a",
  },
  {
    finding: "member.advertise",
    when: "for localhost beside an outer address",
    observation: aloneOn("http://10.0.0.1:2379"),
    says: "warning",
  },
  {
    finding: "member.advertise",
    when: "for localhost alone",
    observation: aloneOn("http://127.0.0.1:2379"),
    says: "fine",
  },
]);
