// Decides when this member's disk, or the commits of its cluster, count as stalled, and how long a health check waits
// for them.
import type { Action, Decision } from "./actions.ts";

/** A write can wait for two fsyncs, so with longer ones it no longer fits into etcdctl's timeout of five seconds. */
const STALLED_MILLIS = 2500;

export type DiskFacts = {
  /** The age of the running flush, or 0 within an election timeout. */
  readonly stalledMillis: number;
  /** The duration of the flush that the running one has followed without a pause; otherwise 0. */
  readonly previousMillis: number;
  readonly wasStalled: boolean;
  readonly electionMillis: number;
};

export type CommitState = {
  readonly committed: number;
  /** For how long entries have waited while the commit index has not moved. */
  readonly uncommittedMillis: number;
  /** The earliest time of the next test entry. */
  readonly testAt: number;
};

export const FIRST_COMMIT_STATE: CommitState = { committed: 0, uncommittedMillis: 0, testAt: 0 };

/** What a Raft member observes once per heartbeat interval. */
export type CommitFacts = Pick<DiskFacts, "stalledMillis" | "electionMillis"> & {
  readonly now: number;
  readonly heartbeatMillis: number;
  readonly lastIndex: number;
  readonly committed: number;
  readonly isLeader: boolean;
  readonly hasLeader: boolean;
  readonly isFlushing: boolean;
  readonly refusesRequests: boolean;
  readonly hasLostFiles: boolean;
};

export type CheckFacts = {
  /** True if the member has stopped, or is in the condition that the check is about. */
  readonly hasFailed: boolean;
  /** True without a leader, and in any condition that has a check. */
  readonly hasOtherProblem: boolean;
  /** The last entry that is flushed, or committed; undefined on a journal. */
  readonly reached: number | undefined;
  /** The last entry that the check waits for. */
  readonly awaited: number;
  readonly isOverdue: boolean;
};

export type Verdict = "passed" | "failed" | "waiting";

function limitMillis(electionMillis: number): number {
  return Math.max(STALLED_MILLIS, electionMillis);
}

/** The message of the condition `diskStalled`, or false. It does not end between two fsyncs that both take too long. */
export function diskStall(facts: DiskFacts): string | false {
  const millis = Math.max(facts.stalledMillis, facts.wasStalled ? facts.previousMillis : 0);
  return (
    millis >= limitMillis(facts.electionMillis) &&
    `a disk write of this member has been stalled for ${Math.floor(millis / 1000)}s`
  );
}

export function decideCommits(before: CommitState, facts: CommitFacts): Decision<CommitState> {
  const { now, committed, isLeader, hasLeader } = facts;
  const limit = limitMillis(facts.electionMillis);
  const isPending = facts.lastIndex > committed;
  // A follower that stores nothing does not learn of commits either.
  const isInformed = isLeader || (hasLeader && !facts.isFlushing && !facts.refusesRequests);
  const isWaiting = isPending && isInformed && committed === before.committed;
  const uncommittedMillis = isWaiting ? before.uncommittedMillis + facts.heartbeatMillis : 0;
  const state = { ...before, committed, uncommittedMillis };
  const set: Action = { kind: "set", condition: "commitStalled", to: uncommittedMillis >= 2 * limit };
  // This member still responds to heartbeats, so an idle cluster would not notice that it has lost its quorum.
  const isUseless = facts.stalledMillis >= 2 * limit || facts.hasLostFiles;
  if (!isUseless || !hasLeader || now < state.testAt || (isPending && isLeader))
    return { state, actions: [set] };
  return { state: { ...state, testAt: now + limit }, actions: [set, { kind: "propose test entry" }] };
}

export function judgeCheck(facts: CheckFacts): Verdict {
  if (facts.hasFailed) return "failed";
  // Another check reports the other problem, and can be excluded.
  if (facts.hasOtherProblem || facts.reached === undefined || facts.reached >= facts.awaited) return "passed";
  return facts.isOverdue ? "failed" : "waiting";
}
