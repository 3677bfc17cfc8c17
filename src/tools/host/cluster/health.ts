// What follows from the members' conditions, as pure functions. Their effects come from the member's own table. A member
// that could not be examined neither counts for the quorum nor is reported as broken.
import { countOf } from "../../../base/count-of.ts";
import { quorumOf } from "../../../core/cluster/quorum.ts";
import { rankSuccessors } from "../../../core/cluster/successor.ts";
import {
  type ConditionName,
  countsForQuorumWith,
  EFFECTS,
  leadershipWith,
} from "../../../member/health/conditions.ts";
import { nameOf, type Peer } from "./peer.ts";

/** The active conditions in a reading of /metrics, including those that only a newer release knows. */
export function conditionsIn(series: Readonly<Record<string, number>> = {}): string[] {
  return Object.keys(series).flatMap(
    (one) => (series[one] === 1 && /^cairn_member_condition\{name="(\w+)"\}$/.exec(one)?.[1]) || [],
  );
}

/** A clause that describes the condition of the member with this name. */
export function describeCondition(condition: string, member: string): string {
  const summary =
    EFFECTS[condition as ConditionName]?.summary ?? `this member reports the condition ${condition}`;
  return summary.replace("this member", () => member);
}

/** Says why a running member does not count for the quorum, if that was seen. */
export function impairmentOf(peer: Peer): string | undefined {
  const { conditions = [], flush, status, failure } = peer;
  const name = nameOf(peer);
  const condition = conditions.find((one) => !countsForQuorumWith([one]));
  if (condition !== undefined) return describeCondition(condition, name);
  if (flush?.failure !== undefined && flush.failure.kind !== "login")
    return `${name} did not complete a test write (${flush.failure.text})`;
  // This is how a stalled disk shows on etcd.
  if (status !== undefined && failure?.kind === "silent")
    return `${name} has a leader, but its reads time out`;
  return undefined;
}

/** What is known of a member. A tool that makes no test write compares its applied index with the leader's instead. */
export type Standing = Pick<Peer, "state" | "isLearner" | "flush" | "conditions"> & {
  readonly isBehind?: boolean | undefined;
};

/**
 * Whether another member may fail or be stopped in reliance on this one. This is the only rule for that: the member
 * commands, the doctor and the dashboard all ask here.
 */
export function countsForQuorum({ state, isLearner, flush, conditions = [], isBehind }: Standing): boolean {
  const canStore = flush?.failure === undefined && !isBehind && countsForQuorumWith(conditions);
  return state === "serving" && !isLearner && canStore;
}

/** A line for each member that an operator must know of before another one is stopped. */
export function healthWarnings(peers: readonly Peer[]): string[] {
  return peers.flatMap((peer) => {
    const [name, impairment] = [nameOf(peer), impairmentOf(peer)];
    if (impairment !== undefined) return `Warning: ${impairment}.`;
    if (peer.flush?.failure !== undefined)
      return `Warning: it is unknown whether ${name} can write (${peer.flush.failure.text}).`;
    const unfit = peer.conditions?.find((one) => leadershipWith([one]) !== "fit");
    if (unfit === undefined) return [];
    return `Warning: ${describeCondition(unfit, name)}. While another member is stopped, writes may wait for ${name}.`;
  });
}

/** How many more voters may fail. It is negative if too few count for a quorum. */
export function faultTolerance(counting: number, voters: number): number {
  return counting - quorumOf(voters);
}

export function describeTolerance(counting: number, voters: number): string {
  const spare = faultTolerance(counting, voters);
  const seen = `Voters that count for the quorum: ${counting} of ${voters}.`;
  if (spare < 0) return `${seen} Writes need ${quorumOf(voters)}.`;
  return `${seen} ${spare === 0 ? "No more members" : countOf(spare, "more member")} may fail.`;
}

/** The best new leader among `followers`. All that count have stored the test write, so none of them is behind. */
export function successorAmong(followers: readonly Peer[]): Peer | undefined {
  const candidates = followers.filter(countsForQuorum).map((peer) => ({
    peer,
    isFit: leadershipWith(peer.conditions ?? []) === "fit",
    match: 0,
    arrival: peer.flush?.millis ?? 0,
  }));
  return rankSuccessors(candidates)[0]?.peer;
}

/** Whether a member with a working disk was seen to have everything that `own` serves. */
export function isStoredElsewhere(own: Peer, peers: readonly Peer[]): boolean {
  return peers.some(
    ({ id, state, status, conditions = [] }) =>
      id !== own.id &&
      status !== undefined &&
      status.clusterId === own.status?.clusterId &&
      !mayBeAheadOfDisk(conditions) &&
      ((state === "serving" && !status.isLearner) || status.revision >= own.status.revision),
  );
}

/** A member that cannot flush still applies what the others commit. */
export function mayBeAheadOfDisk(conditions: readonly string[]): boolean {
  return conditions.some((name) => EFFECTS[name as ConditionName]?.canFlush === false);
}
