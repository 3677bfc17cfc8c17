// Applies the rule of health.ts to the status and the metrics of members, for the tools that make no test write. A
// status may need a login, so the metrics stand in for it.
import { failureOf } from "./failure.ts";
import { conditionsIn, countsForQuorum } from "./health.ts";

type Series = Readonly<Record<string, number>>;

export type Reading = {
  readonly id: string;
  readonly reachable: boolean;
  readonly status?: Readonly<{ leader: string; isLearner: boolean; raftAppliedIndex: number }>;
  /** Two readings of /metrics, and the time between them. */
  readonly metrics?: Readonly<{ first: Series; last: Series; seconds: number }>;
  readonly conditions?: readonly string[];
  /** The time of a linearizable read that has succeeded, and the error of one that has failed. */
  readonly readMillis?: number;
  readonly readError?: string;
};

const APPLIED = "etcd_server_proposals_applied_total";
/** etcd keeps this many entries for a slow follower, and rejects writes at a member that has more to apply. */
const LAG_ENTRIES_MAX = 5000;
/** A sound follower applies an entry much sooner than this after its leader. */
const CATCH_UP_SECONDS = 3;

export function countingMembers<T extends Reading>(members: readonly T[]): T[] {
  const leader = members.find((one) => roleOf(one) === "leader");
  return members.filter((member) => {
    const { metrics, conditions = conditionsIn(metrics?.last), readError = "" } = member;
    const role = roleOf(member);
    // A linearizable read needs a leader, too.
    const hasLeader =
      ["leader", "follower", "learner"].includes(role) ||
      (role === "unknown" && member.readMillis !== undefined);
    return countsForQuorum({
      state: hasLeader && failureOf(readError).kind !== "silent" ? "serving" : "waiting",
      isLearner: role === "learner",
      conditions,
      isBehind: leader && isBehind(member, leader),
    });
  });
}

export function roleOf({ id, reachable, status, metrics }: Reading) {
  if (!reachable) return "unreachable";
  if (status === undefined && metrics === undefined) return "unknown";
  const is = (name: string): boolean => metrics?.last[name] === 1;
  if (status === undefined ? !is("etcd_server_has_leader") : status.leader === "0") return "no leader";
  if (status === undefined ? is("etcd_server_is_leader") : status.leader === id) return "leader";
  return (status?.isLearner ?? is("etcd_server_is_learner")) ? "learner" : "follower";
}

export function appliedOf({ status, metrics }: Reading): number | undefined {
  return status?.raftAppliedIndex ?? metrics?.last[APPLIED];
}

/** True if the member lacks very many entries, or one that its leader had applied some seconds earlier. */
function isBehind(member: Reading, leader: Reading): boolean {
  // The last reading of the metrics may be newer than the status.
  const own = Math.max(appliedOf(member) ?? Infinity, member.metrics?.last[APPLIED] ?? 0);
  const span = Math.min(leader.metrics?.seconds ?? 0, member.metrics?.seconds ?? 0);
  const earlier = span >= CATCH_UP_SECONDS ? (leader.metrics!.first[APPLIED] ?? 0) : 0;
  return (appliedOf(leader) ?? 0) - own > LAG_ENTRIES_MAX || own < earlier;
}
