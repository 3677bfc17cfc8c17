// Goal: findings about quorum and membership report their faults, and nothing else. Method: a table of small
// observations.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Listed } from "../../../../host/cluster/peer.ts";
import type { Observation } from "../../../model/observation.ts";
import { occurrencesOf, testFinding } from "../../../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  withDown,
  withListed,
  withLog,
  withMember,
  withMetrics,
  withNode,
  withStatus,
  withUptime,
} from "../../../testing/observe.ts";
import { leaderFlapping } from "../leader/flapping.ts";

const WELL = healthy();
const LIST = WELL.members[0]!.memberList!;
const NOBODY = withDown(WELL, "all");
const TIMED_OUT = withMember(NOBODY, "all", { error: "context deadline exceeded" });

function withList(list: readonly Listed[], observation: Observation = WELL): Observation {
  return withMember(observation, "all", { memberList: list });
}

const cAs = (changes: Partial<Listed>): readonly Listed[] =>
  LIST.map((member) => (member.name === "c" ? { ...member, ...changes } : member));
const LEARNER = withListed(WELL, "c", { isLearner: true });
const young = (observation: Observation): Observation => withUptime(observation, "all", 120);
const changes = (count: number): Observation =>
  withMetrics(young(WELL), "all", { etcd_server_leader_changes_seen_total: count });
const NO_LEADER = withStatus(WELL, "all", { leader: "0" });

/** Members that are down, on machines that were looked at and have no data. */
function withoutData(...names: readonly ("b" | "c")[]): Observation {
  const observation = withNode(names.reduce<Observation>((down, name) => withDown(down, name), WELL));
  const lost = { ...observation.node!, hasData: false, snapshots: [] };
  return { ...observation, otherNodes: names.map((memberName) => ({ ...lost, memberName })) };
}

testFinding("quorum.lost", [
  ["with one member left", withDown(withDown(WELL, "b"), "c"), "critical"],
  [
    "when a majority has lost its data",
    withoutData("b", "c"),
    "critical",
    "cairn restore --from-member --apply",
  ],
  ["when only c has lost its data", withoutData("c"), "fine"],
  [
    "with three members and no leader",
    withMetrics(NO_LEADER, "all", { etcd_server_has_leader: 0 }),
    "critical",
  ],
  ["during an election", NO_LEADER, "fine"],
  ["when all refuse", NOBODY, "critical"],
  ["when nobody can be reached", TIMED_OUT, "missing"],
]);

testFinding("quorum.no-spare", [
  ["with two of three", withDown(WELL, "a"), "warning"],
  ["without a list", TIMED_OUT, "missing"],
]);

testFinding(leaderFlapping, [
  ["after the first election", changes(1), "fine"],
  ["after one more", changes(2), "info"],
  ["after three more", changes(4), "warning"],
  ["after five more", changes(6), "critical"],
  [
    "when old members count two between the readings",
    withMetrics(WELL, "all", { etcd_server_leader_changes_seen_total: [40, 42] }),
    "warning",
  ],
]);

testFinding("member.down", [
  ["when c refuses", withDown(WELL, "c"), "critical", { subject: "c" }],
  [
    "when c only serves its metrics",
    withMember(WELL, "c", { reachable: false, error: "it did not answer in time" }),
    "warning",
    { subject: "c" },
  ],
]);

testFinding("member.unstarted", [
  [
    "with one without a name",
    withListed(WELL, "c", { name: "", clientUrls: [] }),
    "warning",
    `member remove ${IDS.c}`,
  ],
]);

testFinding("member.even", [["with two", withList(LIST.slice(0, 2)), "warning"]]);

testFinding("member.cluster-id", [
  [
    "when c has another",
    withStatus(WELL, "c", { clusterId: "1234", revision: 1 }),
    "critical",
    { subject: "c", text: "cairn member join --apply" },
  ],
  ["when the log names another", withLog(WELL, { "cluster-id-mismatch": 3 }), "warning"],
  [
    "when separate servers have one member id",
    withMember(WELL, "all", { id: IDS.a }),
    "critical",
    "are separate clusters",
  ],
  [
    "when c was wiped, and leads a cluster of one with the same id",
    withMember(withStatus(WELL, "c", { leader: IDS.c, revision: 1 }), "c", { memberList: LIST.slice(2) }),
    "critical",
    { subject: "c", text: "cairn member join" },
  ],
]);

testFinding("member.removed-runs", [
  ["when c is not listed", withList(LIST.slice(0, 2)), "warning", { subject: "c" }],
  ["without a log", WELL, "missing"],
]);

testFinding("member.wiped", [
  ["when it runs again", withLog(WELL, { "member-wiped": 2 }), "fine"],
  [
    "when a has lost its directory",
    withLog(withDown(WELL, "a"), { "member-wiped": 2 }),
    "critical",
    { subject: "a" },
  ],
  ["without a log", WELL, "missing"],
]);

testFinding("config.differs", [
  [
    "when a thinks that c is a learner",
    withMember(WELL, "a", { memberList: cAs({ isLearner: true }) }),
    "critical",
  ],
]);

testFinding("member.advertise", [
  [
    "when c says 127.0.0.1",
    withListed(WELL, "c", { clientUrls: ["https://127.0.0.1:2379"] }),
    "warning",
    { subject: "c" },
  ],
  [
    "when c names a's address",
    withListed(WELL, "c", { clientUrls: ["https://10.0.0.1:2379"] }),
    "warning",
    { subject: "c" },
  ],
  [
    "when c names its address for peers",
    withListed(WELL, "c", { clientUrls: LIST.find(({ name }) => name === "c")!.peerUrls }),
    "warning",
    { subject: "c" },
  ],
]);

testFinding("member.change-refused", [
  ["when refused", withLog(WELL, { "change-refused": 1 }), "info"],
  ["without a log", WELL, "missing"],
]);

testFinding("learner.left", [
  ["after five days", LEARNER, "warning", "cairn member join"],
  ["when only its vote is missing", young(LEARNER), "warning"],
  [
    "after two minutes",
    young(withList([...cAs({ isLearner: true }), { ...LIST[0]!, id: "ddddddddddddddd4", name: "d" }])),
    "info",
  ],
]);

testFinding("learner.behind", [
  ["when it has caught up", LEARNER, "fine"],
  ["with half of the log", withStatus(LEARNER, "c", { raftIndex: 300_000 }), "warning"],
  ["with most of a long log", withStatus(LEARNER, "c", { raftIndex: 570_000 }), "warning"],
  ["without a leader", withDown(LEARNER, "b"), "missing"],
]);

test("a member that answers, but is far behind, leaves no spare", () => {
  const behind = withStatus(healthy(), "c", { raftAppliedIndex: 1 });
  const still = withMetrics(behind, "c", { etcd_server_proposals_applied_total: 1 });
  assert.match(occurrencesOf("quorum.no-spare", still)[0]!.summary, /^2 of 3 members count/);
});

test("a degraded member is spared only while the others are a quorum", () => {
  const slow = withMetrics(healthy("cairn"), "b", { 'cairn_member_degraded{resource="disk"}': 1 });
  assert.match(occurrencesOf("member.degraded", slow)[0]!.summary, /does not wait for it/);
  assert.match(occurrencesOf("member.degraded", withDown(slow, "c"))[0]!.summary, /the quorum needs it/);
});
