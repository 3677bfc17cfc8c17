// Goal: settings and certificates that disagree with the rest of the cluster are blamed on the right member.
// Method: observations, and lines of etcd's log.
import { logView } from "../../../facts/logs/log-view.ts";
import type { Observation } from "../../../model/observation.ts";
import { testFinding } from "../../../testing/finding-cases.ts";
import { healthy, TAKEN_AT, withDown, withNode } from "../../../testing/observe.ts";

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

testFinding("member.program-at-risk", [
  [
    "when Cairn has the place of etcd's program",
    withNode(healthy("cairn"), {
      installation: { hasProgram: false, paths: ["/usr/local/bin/etcd"] },
    }),
    "warning",
    "cairn member switch cairn --program=/opt/cairn/bin/etcd --apply",
  ],
]);

testFinding("member.cannot-start", [["with a dropped flag", OBSOLETE, "critical", "sed -i"]]);

testFinding("member.peer-url", [
  ["after a move", storedAs("https://10.0.9.1:2380", true), "critical"],
  ["after a switch to TLS", storedAs("http://10.0.0.1:2380", true), "critical"],
  ["behind a proxy", storedAs("https://10.0.9.1:2380", false), "fine"],
  ["if the URLs agree", storedAs("https://10.0.0.1:2380", true), "fine"],
]);

testFinding("client.rejected", [
  ["while it goes on", rejecting(USAGE), "warning", "10.0.0.9: rejected"],
  ["after it has ended", rejecting(USAGE, 60), "info", USAGE],
  ["for port checks", rejecting("EOF"), "fine"],
  ["for the doctor's own probes", rejecting("tls: client didn't provide a certificate"), "fine"],
]);

testFinding("tls.untrusted", [
  ["for one other member", distrusting("c"), "critical", { subject: "c" }],
  ["for the local member against all others", distrusting("b", "c"), "critical", { subject: "a" }],
]);

testFinding("member.advertise", [
  ["for localhost beside an outer address", aloneOn("http://10.0.0.1:2379"), "warning"],
  ["for localhost alone", aloneOn("http://127.0.0.1:2379"), "fine"],
]);
