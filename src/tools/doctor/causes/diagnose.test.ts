// Goal: the cause of a fault is listed first, and its symptoms under it. Method: observations in which one fault
// has several signs, as measured in the lab.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Listed } from "../../host/cluster/peer.ts";
import { logView } from "../facts/logs/log-view.ts";
import type { Observation } from "../model/observation.ts";
import { allFindings } from "../rules/findings/all.ts";
import { reportOf } from "../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  withDown,
  withListed,
  withMember,
  withMetrics,
  withNode,
  withStatus,
  withTimes,
  withUptime,
} from "../testing/observe.ts";
import { diagnose } from "./diagnose.ts";

const WELL = healthy();
const LIST = WELL.members[0]!.memberList!;
const young = (observation: Observation): Observation => withUptime(observation, "all", 120);
const withList = (list: readonly Listed[]): Observation => withMember(WELL, "all", { memberList: list });
const ADDED: Listed = {
  id: "ddddddddddddddd4",
  name: "",
  peerUrls: ["https://10.0.0.4:2380"],
  clientUrls: [],
  isLearner: false,
};
const WITHOUT_C = LIST.filter(({ name }) => name !== "c");

const FLUSHES = "etcd_disk_wal_fsync_duration_seconds";

const CASES: readonly (readonly [why: string, observation: Observation, first: string])[] = [
  ["a member that never started makes the number even", withList([...LIST, ADDED]), "member.unstarted"],
  [
    "a learner that is ready is the missing vote",
    young(withListed(WELL, "c", { isLearner: true })),
    "learner.left",
  ],
  [
    "elections without a cause come after a wrong address",
    withMetrics(young(withListed(WELL, "c", { clientUrls: ["https://0.0.0.0:1"] })), "all", {
      etcd_server_leader_changes_seen_total: 4,
    }),
    "member.advertise",
  ],
  [
    "a disk that stores 12 MB per second is not slow by itself",
    withMetrics(withTimes(WELL, "a", FLUSHES, 0.12), "a", {
      etcd_disk_wal_write_bytes_total: [0, 60_000_000],
    }),
    "writes.flood",
  ],
  [
    "a disk that stores little in the same time is slow",
    withTimes(WELL, "a", FLUSHES, 0.12),
    "disk.fsync-slow",
  ],
  [
    "many bytes to watchers that do not keep up are no big reads",
    withMetrics(WELL, "a", {
      etcd_network_client_grpc_sent_bytes_total: [0, 900_000_000],
      etcd_mvcc_range_total: [0, 10],
      'grpc_server_msg_sent_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}':
        [0, 200_000],
      etcd_debugging_mvcc_slow_watcher_total: 900,
      etcd_debugging_mvcc_watcher_total: 1000,
    }),
    "watch.slow",
  ],
];

for (const [why, observation, first] of CASES)
  test(`${first} is first: ${why}`, async () => {
    const problems = diagnose(observation, allFindings()).problems.filter(
      ({ occurrence }) => occurrence.severity !== "info",
    );
    assert.deepEqual(problems[0]?.finding.id, first);
  });

test("a removed member that still runs does not decide who belongs to the cluster", async () => {
  const list = withMember(withList(WITHOUT_C), "c", { memberList: LIST });
  const { problems } = diagnose(list, allFindings());
  const [found] = problems;
  assert.equal(found?.finding.id, "member.removed-runs");
  assert.equal(found.occurrence.subject, "c");
});

test("the finding on the removed member's own machine has the commands", async () => {
  const log = { "member-removed": 3 };
  const { node } = withNode(WELL);
  const on = (name: string) => ({
    ...node!,
    memberName: name,
    flags: { name, "initial-advertise-peer-urls": "https://10.0.0.3:2380" },
    log: { ...node!.log!, counts: log },
  });
  const observation: Observation = {
    ...withList(WITHOUT_C),
    members: withList(WITHOUT_C).members.filter(({ name }) => name !== "c"),
    node: on("a"),
    otherNodes: [on("b"), on("c")],
  };
  const found = diagnose(observation, allFindings()).problems.filter(
    ({ finding }) => finding.id === "member.removed-runs",
  );
  assert.deepEqual(
    found.map(({ occurrence }) => occurrence.subject),
    ["c"],
  );
  const { fix } = found[0]!.occurrence;
  assert.ok(fix.some(({ on, command }) => on === "c" && command?.startsWith("cairn member join")));
});

test("a removed member that has exited is still named when its log is some minutes old", () => {
  const { log } = withNode(WELL).node!;
  const [counts, samples] = [{ "member-removed": 2 }, { "member-removed": "permanently removed" }];
  const old = { ...log!, counts, samples, lastSeen: { "member-removed": "2026-12-20T11:55:00.000Z" } };
  const rest = { ...withList(WITHOUT_C), members: withList(WITHOUT_C).members.slice(0, 2) };
  const [first] = diagnose(
    withNode(rest, { memberName: "c", isRunning: false, log: old }),
    allFindings(),
  ).problems;
  assert.equal(first?.finding.id, "member.removed-runs");
});

test("a log line alone does not prove a removal, because etcd takes any 403 of a proxy for one", () => {
  const line = '{"msg":"server error","error":"the member has been permanently removed from the cluster"}';
  const exited = { isRunning: false, log: logView([line], Date.parse(WELL.takenAt), false) };
  const problemsOf = (observation: Observation) => diagnose(observation, allFindings()).problems;
  for (const down of ["a", "all"] as const) {
    const problems = problemsOf(withNode(withDown(WELL, down), exited));
    assert.equal(problems[0]?.finding.id, "member.cannot-start", down);
    assert.match(problems[0].occurrence.fix[0]!.text, /^keep its data directory.*HTTP_PROXY/);
    const all = JSON.stringify(problems.map(({ occurrence }) => occurrence));
    assert.doesNotMatch(all, /was removed|cairn member (join|remove)|losesData/, down);
  }
  const directory = { ...withNode(WELL).node!.directory!, memberId: IDS.a, removed: [IDS.a] };
  const ids = problemsOf(withNode(withDown(WELL, "all"), { ...exited, directory })).map(
    ({ finding }) => finding.id,
  );
  assert.deepEqual([ids.includes("member.removed-runs"), ids.includes("member.cannot-start")], [true, false]);
});

test("changes of the membership are sent to the leader, and not to a learner", async () => {
  const observation = withStatus(withListed(WELL, "c", { isLearner: true }), "all", { leader: IDS.b });
  const { problems } = diagnose(observation, allFindings());
  const command = problems.find(({ finding }) => finding.id === "learner.left")!.occurrence.fix[0]!.command!;
  assert.match(command, /member join .*--endpoints=https:\/\/10\.0\.0\.2:2379/);
});

test("a report names the release of each member, and a member without metrics does not count as different", () => {
  const info = (release: string) => ({ [`cairn_build_info{release="${release}"}`]: 1 });

  const same = withMetrics(healthy("cairn"), "all", info("0.2.0+aa"));
  assert.match(reportOf(same), /^Release: Cairn 0\.2\.0\+aa on a, b, c\.$/m);
  const { metrics: _, ...unread } = same.members[2]!;
  const partial = reportOf({ ...same, members: same.members.with(2, unread) }, { all: true });
  assert.match(partial, /on a, b; unknown on c\.$/m);
  assert.doesNotMatch(partial, /version is/);

  const members = [same.members[0]!, healthy("cairn").members[1]!, WELL.members[2]!];
  const releases = "Cairn 0.2.0+aa on a; Cairn unknown on b; etcd 3.7.5 on c.";
  assert.ok(reportOf({ ...same, members }).includes(`The releases differ: ${releases}`));
  assert.ok(reportOf({ ...same, members }, { all: true }).includes(`version is ${releases}`));
});

test('a report does not use "default" as the name of a machine', () => {
  const removed = withMember(withList(WITHOUT_C), "c", { name: "default" });
  const text = reportOf(removed);
  assert.match(text, /The member named default was removed/);
  assert.doesNotMatch(text, /\bon default\b/);
});

test("after a lost quorum, the first step starts the member whose machine responds", () => {
  const down = withStatus(withDown(withDown(WELL, "b"), "c"), "a", { leader: "0" });
  const survey = LIST.map((one, at) => ({
    ...one,
    state: (["waiting", "stopped", "unreachable"] as const)[at]!,
  }));
  const observation = { ...withMember(down, "c", { error: "connect EHOSTUNREACH 10.0.0.3:2379" }), survey };
  const { verdict, problems } = diagnose(observation, allFindings());
  const [start, visit] = problems[0]!.occurrence.fix;
  assert.match(verdict, /Now: start b, whose machine responds/);
  assert.deepEqual([start!.on, start!.command], ["b", "cairn member start --gone=c --apply"]);
  assert.match(visit!.text, /^look at the machine of c/);
});
