// Elections: campaigning, requesting votes, voting and counting (Raft, section 5.2; pre-vote: thesis 9.6).
import { EMPTY, equalBytes, utf8ToBytes } from "../../base/bytes.ts";
import { describeMessageType } from "./describe.ts";
import { coversLostLog } from "./lost-log.ts";
import { type Message, MessageType, NONE, newMessage } from "./message.ts";
import { isQuorum } from "./quorum/joint.ts";
import { VoteResult } from "./quorum/majority.ts";
import { type Raft, StateType } from "./raft.ts";
import { broadcastAppend } from "./replication.ts";
import {
  becomeCandidate,
  becomeFollower,
  becomeLeader,
  becomePreCandidate,
  retryElectionSoon,
} from "./role.ts";
import { send } from "./send.ts";

/** One round of vote requests. The requests carry the member's term after `enter`, plus `termsAhead`. */
type Round = {
  readonly enter: (raft: Raft) => void;
  readonly request: MessageType;
  readonly termsAhead: number;
  readonly context: Uint8Array;
};

const PRE_VOTE: Round = {
  enter: becomePreCandidate,
  request: MessageType.MsgPreVote,
  termsAhead: 1,
  context: EMPTY,
};
const VOTE: Round = { enter: becomeCandidate, request: MessageType.MsgVote, termsAhead: 0, context: EMPTY };
/** The request's context tells voters that the current leader requested this election (thesis 3.10). */
const TRANSFER: Round = { ...VOTE, context: utf8ToBytes("CampaignTransfer") };

export function isTransferRequest(message: Message): boolean {
  return equalBytes(message.context, TRANSFER.context);
}

/** Whether this member may become leader: it is a voter that has its log, and no snapshot is waiting to be stored. */
export function promotable(raft: Raft): boolean {
  if (raft.lostLog() !== undefined) return false;
  const own = raft.tracker.progress.get(raft.id);
  return own !== undefined && !own.isLearner && raft.log.unstable.snapshot === undefined;
}

/** Tries to become the leader. */
export function campaign(raft: Raft, round = raft.preVote ? PRE_VOTE : VOTE): void {
  if (raft.state === StateType.Leader) return;
  const obstacle = campaignProblem(raft);
  if (obstacle === undefined) {
    raft.logger.info(`${raft.name} is starting a new election at term ${raft.term}`);
    ask(raft, round);
  } else raft.logger.warn(`${raft.name} ${obstacle}`);
}

/**
 * Returns the reason why the member cannot campaign, or undefined. To campaign, it must be a voter and its membership
 * must be up to date.
 */
function campaignProblem(raft: Raft): string | undefined {
  if (!promotable(raft)) return "is unpromotable and can not campaign";
  if (!raft.log.hasUnappliedConfChange()) return undefined;
  return `cannot campaign at term ${raft.term} since there are still pending configuration changes to apply`;
}

export function handleTimeoutNow(raft: Raft, { from }: Message): void {
  raft.logger.info(
    `${raft.name} [term ${raft.term}] received MsgTimeoutNow from ${from.toString(16)} and starts an election to get leadership.`,
  );
  campaign(raft, TRANSFER);
}

function ask(raft: Raft, round: Round): void {
  round.enter(raft);
  const request = newMessage(round.request, NONE);
  request.from = raft.id;
  request.term = raft.term + round.termsAhead;
  request.index = raft.log.lastIndex();
  request.logTerm = raft.log.lastTerm();
  request.context = round.context;
  const voters = raft.tracker.voterIds();
  // The candidate sends its own vote as a response message, so that the vote counts only once it is on disk.
  if (voters.includes(raft.id)) respondToVote(raft, request, true);
  const sent = `${raft.name} ${raft.describeLastEntry()} sent ${describeMessageType(request.type)} request`;
  for (const to of voters.filter((id) => id !== raft.id)) {
    raft.logger.info(`${sent} to ${to.toString(16)} at term ${raft.term}`);
    send(raft, { ...request, to });
  }
}

/** A granted vote carries the requested term; a rejection carries the voter's own term. */
function respondToVote(raft: Raft, { type, from, term }: Message, grants: boolean): void {
  const response = newMessage(
    type === MessageType.MsgVote ? MessageType.MsgVoteResp : MessageType.MsgPreVoteResp,
    from,
  );
  response.term = grants ? term : raft.term;
  response.reject = !grants;
  send(raft, response);
}

/** Handles MsgVote and MsgPreVote. The candidate's configuration determines whether this member's vote counts. */
export function handleVoteRequest(raft: Raft, message: Message): void {
  // No candidate campaigns for term 0, so a request without a term is ignored.
  if (message.term === 0) return;
  const grants = hasVoteFor(raft, message) && hasAllEntries(raft, message);
  raft.logger.info(
    describeVoteDecision(raft, message, grants ? "cast" : "rejected", grants ? "for" : "from"),
  );
  if (grants && message.type === MessageType.MsgVote) {
    raft.vote = message.from;
    raft.electionElapsed = 0;
  }
  respondToVote(raft, message, grants);
}

function hasAllEntries(raft: Raft, { index, logTerm: term }: Message): boolean {
  const { log } = raft;
  const lostLog = raft.lostLog();
  return log.isUpToDate(index, term) && (lostLog === undefined || coversLostLog({ term, index }, lostLog));
}

/** A member votes once per term, and never in a past term or a term that already has a leader. */
function hasVoteFor(raft: Raft, { term, from }: Message): boolean {
  if (term !== raft.term) return term > raft.term;
  return raft.vote === NONE ? raft.lead === NONE : raft.vote === from;
}

/** Example: "1 [logterm: 1, index: 4, vote: 0] cast MsgVote for 4 [logterm: 1, index: 4] at term 2". */
export function describeVoteDecision(
  raft: Raft,
  message: Message,
  verb: "cast" | "rejected" | "ignored",
  preposition: "for" | "from",
): string {
  return (
    `${raft.name} [logterm: ${raft.log.lastTerm()}, index: ${raft.log.lastIndex()}, vote: ${raft.vote.toString(16)}] ` +
    `${verb} ${describeMessageType(message.type)} ${preposition} ${message.from.toString(16)} ` +
    `[logterm: ${message.logTerm}, index: ${message.index}] at term ${raft.term}`
  );
}

/** Counts a response of the current round, and ends the round when it is decided. */
export function handleVoteResponse(raft: Raft, { type, from, reject }: Message): void {
  const { tracker, logger, name, term } = raft;
  tracker.recordVote(from, !reject);
  const { granted, rejected, result } = tracker.tallyVotes();
  const kind = describeMessageType(type);
  logger.info(
    `${name} received ${kind}${reject ? " rejection" : ""} from ${from.toString(16)} at term ${term}`,
  );
  logger.info(`${name} has received ${granted} ${kind} votes and ${rejected} vote rejections`);
  if (result === VoteResult.Lost) becomeFollower(raft, term, NONE);
  else if (result === VoteResult.Won) win(raft);
  // This is probably a split vote, and the deciding vote may belong to the failed leader.
  else if (reject && raft.retriesSplitElectionSoon && raft.state === StateType.Candidate)
    retryElectionSoon(raft);
}

/**
 * Counts a vote that arrives after its election has timed out. A pre-vote changes neither the term nor the log, so the
 * member can still win. etcd ignores such a vote, and elects nobody while an fsync takes longer than the timeout.
 */
export function handleLateVote(raft: Raft, { from, reject }: Message): void {
  const { lateVotes, config } = raft.tracker;
  if (lateVotes === undefined || reject) return;
  lateVotes.set(from, true);
  raft.logger.info(`${raft.name} received a late MsgVoteResp from ${from.toString(16)} at term ${raft.term}`);
  const isWon = lateVotes.has(raft.id) && isQuorum(config.voters, (id) => lateVotes.get(id) === true);
  if (isWon && promotable(raft)) lead(raft);
}

/**
 * A candidate becomes leader only once its own term and vote are on disk, even if the other votes form a majority
 * earlier. Otherwise a crash could make the new leader forget the term. It could win the same term again with the same
 * votes, and write different entries with the same term and index. (With asynchronous storage writes, etcd's raft does
 * not wait.)
 */
function win(raft: Raft): void {
  if (raft.state === StateType.PreCandidate) ask(raft, VOTE);
  else if (raft.tracker.hasVoted(raft.id)) lead(raft);
}

function lead(raft: Raft): void {
  becomeLeader(raft);
  broadcastAppend(raft);
}
