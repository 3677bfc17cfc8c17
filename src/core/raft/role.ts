// The roles of figure 4 of the Raft paper, and the pre-candidate (thesis 9.6). As in figure 2, a leader's state
// is set up when it is elected and means nothing in other roles.
import { assert } from "../../base/assert.ts";
import type { MemberId } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { appendOwn, awaitOwnDisk } from "./append-entry.ts";
import { EntryType, NONE } from "./message.ts";
import { type Raft, StateType } from "./raft.ts";
import { ReadQueue } from "./read-queue.ts";
import { Inflights } from "./tracker/inflights.ts";

const { Follower, PreCandidate, Candidate, Leader } = StateType;

/** Each role's name in log lines, and the roles from which it can be entered. */
const ROLES: Record<StateType, { readonly name: string; readonly after: readonly StateType[] }> = {
  [Follower]: { name: "follower", after: [Follower, PreCandidate, Candidate, Leader] },
  [PreCandidate]: { name: "pre-candidate", after: [Follower, PreCandidate, Candidate] },
  [Candidate]: { name: "candidate", after: [Follower, PreCandidate, Candidate] },
  [Leader]: { name: "leader", after: [Candidate, PreCandidate] },
};

function enter(raft: Raft, role: StateType, term: number, lead: MemberId): void {
  const { name, after } = ROLES[role];
  assert(after.includes(raft.state), "the role transition is valid");
  if (raft.state === Leader) {
    abortLeaderTransfer(raft);
    raft.reads = new ReadQueue(raft.id);
  }
  if (term !== raft.term) {
    raft.vote = role === Candidate ? raft.id : NONE;
    raft.received = 0;
    raft.earlyCommit.termChanged();
  }
  const votes = raft.tracker.resetVotes();
  if (role !== PreCandidate) raft.tracker.lateVotes = undefined;
  else if (raft.state === Candidate) raft.tracker.lateVotes = votes;
  raft.term = term;
  raft.state = role;
  raft.lead = lead;
  // A pre-vote changes no state, so it does not reset the election timer.
  if (role !== PreCandidate) {
    raft.electionElapsed = 0;
    raft.randomizedElectionTimeout = raft.electionTimeout + drawDelay(raft);
  }
  raft.logger.info(`${raft.name} became ${name} at term ${term}`);
}

export function becomeFollower(raft: Raft, term: number, lead: MemberId): void {
  enter(raft, Follower, term, lead);
}

export function becomePreCandidate(raft: Raft): void {
  enter(raft, PreCandidate, raft.term, NONE);
}

export function becomeCandidate(raft: Raft): void {
  enter(raft, Candidate, raft.term + 1, NONE);
}

export function becomeLeader(raft: Raft): void {
  const { members, progress, inflightMessagesMax, inflightBytesMax } = raft.tracker;
  assert(progress.has(raft.id), "the leader is in the configuration");
  enter(raft, Leader, raft.term, raft.id);
  const inherited = raft.log.lastIndex();
  raft.termStart = inherited + 1;
  // Any entry from an earlier term could be an unapplied membership change, so allow no new change until all of them
  // are applied.
  raft.pendingConfIndex = inherited;
  raft.uncommittedSize = 0;
  raft.heartbeatElapsed = 0;
  for (const member of members) {
    const isSelf = member.id === raft.id;
    member.restart(
      isSelf ? inherited : 0,
      raft.termStart,
      new Inflights(inflightMessagesMax, inflightBytesMax),
    );
    member.recentActive = isSelf;
    if (isSelf) member.becomeReplicate();
  }
  // Append the no-op of section 8, which also commits the entries from earlier terms.
  appendOwn(raft, EntryType.Normal, EMPTY);
  awaitOwnDisk(raft);
}

export function abortLeaderTransfer(raft: Raft): void {
  raft.leadTransferee = NONE;
}

/**
 * Shortens the wait for the next campaign to electionDelay. The leader has already been silent for an
 * election timeout, so the candidate does not wait for another one.
 */
export function retryElectionSoon(raft: Raft): void {
  raft.randomizedElectionTimeout = raft.electionElapsed + drawDelay(raft);
}

function drawDelay({ electionDelay: { from, below }, random }: Raft): number {
  return from + random(below - from);
}
