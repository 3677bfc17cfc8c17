// Goal: findings about quorum and membership report their faults, and nothing else. Method: a table of small
// observations.

import type { Listed } from "../../../host/cluster/peer.ts";
import type { Observation } from "../../observation.ts";
import { type FindingCase, testFindings } from "../../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  withDown,
  withLog,
  withMember,
  withMetrics,
  withNode,
  withStatus,
} from "../../testing/observe.ts";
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
const LEARNER = withList(cAs({ isLearner: true }));
const young = (observation: Observation): Observation =>
  withMetrics(observation, "all", {
    process_start_time_seconds: Date.parse(observation.takenAt) / 1000 - 120,
  });
const changes = (count: number): Observation =>
  withMetrics(young(WELL), "all", { etcd_server_leader_changes_seen_total: count });
const NO_LEADER = withStatus(WELL, "all", { leader: "0" });

/** Members that are down, on machines that were looked at and have no data. */
function withoutData(...names: readonly ("b" | "c")[]): Observation {
  const observation = withNode(names.reduce<Observation>((down, name) => withDown(down, name), WELL));
  return {
    ...observation,
    otherNodes: names.map((name) => ({
      ...observation.node!,
      memberName: name,
      hasData: false,
      snapshots: [],
    })),
  };
}

const QUORUM: readonly FindingCase[] = [
  {
    finding: "quorum.lost",
    when: "with one member left",
    observation: withDown(withDown(WELL, "b"), "c"),
    says: "critical",
  },
  {
    finding: "quorum.lost",
    when: "when a majority has lost its data",
    observation: withoutData("b", "c"),
    says: "critical",
    text: "cairn restore --from-member --apply",
  },
  {
    finding: "quorum.lost",
    when: "when only c has lost its data",
    observation: withoutData("c"),
    says: "fine",
  },
  {
    finding: "quorum.lost",
    when: "with three members and no leader",
    observation: withMetrics(NO_LEADER, "all", { etcd_server_has_leader: 0 }),
    says: "critical",
  },
  { finding: "quorum.lost", when: "during an election", observation: NO_LEADER, says: "fine" },
  { finding: "quorum.lost", when: "when all refuse", observation: NOBODY, says: "critical" },
  { finding: "quorum.lost", when: "when nobody can be reached", observation: TIMED_OUT, says: "missing" },
  {
    finding: "quorum.no-spare",
    when: "with two of three",
    observation: withDown(WELL, "a"),
    says: "warning",
  },
  { finding: "quorum.no-spare", when: "without a list", observation: TIMED_OUT, says: "missing" },
  { finding: leaderFlapping, when: "after the first election", observation: changes(1), says: "fine" },
  { finding: leaderFlapping, when: "after one more", observation: changes(2), says: "info" },
  { finding: leaderFlapping, when: "after three more", observation: changes(4), says: "warning" },
  { finding: leaderFlapping, when: "after five more", observation: changes(6), says: "critical" },
  {
    finding: leaderFlapping,
    when: "when old members count two between the readings",
    observation: withMetrics(WELL, "all", { etcd_server_leader_changes_seen_total: [40, 42] }),
    says: "warning",
  },
];

const MEMBERS: readonly FindingCase[] = [
  {
    finding: "member.down",
    when: "when c refuses",
    observation: withDown(WELL, "c"),
    says: "critical",
    subject: "c",
  },
  {
    finding: "member.down",
    when: "when c only serves its metrics",
    observation: withMember(WELL, "c", { reachable: false, error: "it did not answer in time" }),
    says: "warning",
    subject: "c",
  },
  {
    finding: "member.unstarted",
    when: "with one without a name",
    observation: withList(cAs({ name: "", clientUrls: [] })),
    says: "warning",
    text: `member remove ${IDS.c}`,
  },
  { finding: "member.even", when: "with two", observation: withList(LIST.slice(0, 2)), says: "warning" },
  {
    finding: "member.cluster-id",
    when: "when c has another",
    observation: withStatus(WELL, "c", { clusterId: "1234", revision: 1 }),
    says: "critical",
    subject: "c",
    text: "cairn member join --apply",
  },
  {
    finding: "member.cluster-id",
    when: "when the log names another",
    observation: withLog(WELL, { "cluster-id-mismatch": 3 }),
    says: "warning",
  },
  {
    finding: "member.cluster-id",
    when: "when separate servers have one member id",
    observation: { ...WELL, members: WELL.members.map((member) => ({ ...member, id: WELL.members[0]!.id })) },
    says: "critical",
    text: "are separate clusters",
  },
  {
    finding: "member.cluster-id",
    when: "when c was wiped, and leads a cluster of one with the same id",
    observation: {
      ...WELL,
      members: WELL.members.map((member) =>
        member.name === "c"
          ? {
              ...member,
              status: { ...member.status!, leader: member.id, revision: 1 },
              memberList: LIST.filter(({ id }) => id === member.id),
            }
          : member,
      ),
    },
    says: "critical",
    subject: "c",
    text: "cairn member join",
  },
  {
    finding: "member.removed-runs",
    when: "when c is not listed",
    observation: withList(LIST.slice(0, 2)),
    says: "warning",
    subject: "c",
  },
  { finding: "member.removed-runs", when: "without a log", observation: WELL, says: "missing" },
  {
    finding: "member.wiped",
    when: "when it runs again",
    observation: withLog(WELL, { "member-wiped": 2 }),
    says: "fine",
  },
  {
    finding: "member.wiped",
    when: "when a has lost its directory",
    observation: withLog(withDown(WELL, "a"), { "member-wiped": 2 }),
    says: "critical",
    subject: "a",
  },
  { finding: "member.wiped", when: "without a log", observation: WELL, says: "missing" },
];

const LISTS: readonly FindingCase[] = [
  {
    finding: "config.differs",
    when: "when a thinks that c is a learner",
    observation: withMember(WELL, "a", { memberList: cAs({ isLearner: true }) }),
    says: "critical",
  },
  {
    finding: "member.advertise",
    when: "when c says 127.0.0.1",
    observation: withList(cAs({ clientUrls: ["https://127.0.0.1:2379"] })),
    says: "warning",
    subject: "c",
  },
  {
    finding: "member.advertise",
    when: "when c names a's address",
    observation: withList(cAs({ clientUrls: ["https://10.0.0.1:2379"] })),
    says: "warning",
    subject: "c",
  },
  {
    finding: "member.advertise",
    when: "when c names its address for peers",
    observation: withList(cAs({ clientUrls: LIST.find(({ name }) => name === "c")!.peerUrls })),
    says: "warning",
    subject: "c",
  },
  {
    finding: "member.change-refused",
    when: "when refused",
    observation: withLog(WELL, { "change-refused": 1 }),
    says: "info",
  },
  { finding: "member.change-refused", when: "without a log", observation: WELL, says: "missing" },
  {
    finding: "learner.left",
    when: "after five days",
    observation: LEARNER,
    says: "warning",
    text: "cairn member join",
  },
  {
    finding: "learner.left",
    when: "when only its vote is missing",
    observation: young(LEARNER),
    says: "warning",
  },
  {
    finding: "learner.left",
    when: "after two minutes",
    observation: young(
      withList([...cAs({ isLearner: true }), { ...LIST[0]!, id: "ddddddddddddddd4", name: "d" }]),
    ),
    says: "info",
  },
  { finding: "learner.behind", when: "when it has caught up", observation: LEARNER, says: "fine" },
  {
    finding: "learner.behind",
    when: "with half of the log",
    observation: withStatus(LEARNER, "c", { raftIndex: 300_000 }),
    says: "warning",
  },
  {
    finding: "learner.behind",
    when: "with most of a long log",
    observation: withStatus(LEARNER, "c", { raftIndex: 570_000 }),
    says: "warning",
  },
  {
    finding: "learner.behind",
    when: "without a leader",
    observation: withDown(LEARNER, "b"),
    says: "missing",
  },
];

testFindings([...QUORUM, ...MEMBERS, ...LISTS]);
