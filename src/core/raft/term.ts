// Terms as a logical clock (Raft, section 5.1): a member that is behind adopts the sender's term, and a message
// that is behind has no effect. Each exception to these two rules is a function here.
import { describeMessageType } from "./describe.ts";
import { describeVoteDecision, isTransferRequest } from "./election.ts";
import { type Message, MessageType, NONE, newMessage } from "./message.ts";
import type { Raft } from "./raft.ts";
import { becomeFollower } from "./role.ts";
import { send } from "./send.ts";

/** Returns whether the message is to be handled. */
export function reconcileTerms(raft: Raft, message: Message): boolean {
  if (message.term === raft.term || message.term === 0) return true;
  const isAhead = message.term > raft.term;
  if (isAhead && disturbsLeader(raft, message)) {
    const left = raft.electionTimeout - raft.electionElapsed;
    raft.logger.info(
      `${describeVoteDecision(raft, message, "ignored", "from")}: lease is not expired (remaining ticks: ${left})`,
    );
    return false;
  }
  if (isExempt(message, isAhead)) return true;
  if (!isAhead && mustDepose(raft, message)) {
    send(raft, newMessage(MessageType.MsgAppResp, message.from));
    return false;
  }
  const [verb, relation] = isAhead ? ["received", "higher"] : ["ignored", "lower"];
  raft.logger.info(
    `${raft.name} [term: ${raft.term}] ${verb} a ${describeMessageType(message.type)} message with ${relation} term from ${message.from.toString(16)} [term: ${message.term}]`,
  );
  // If the sender is the leader, the message's rule records that.
  if (isAhead) becomeFollower(raft, message.term, NONE);
  return isAhead;
}

/** Nobody may replace a leader that was just heard from, unless it has asked for that (thesis 4.2.3). */
function disturbsLeader(raft: Raft, message: Message): boolean {
  if (!raft.checkQuorum || raft.lead === NONE || raft.electionElapsed >= raft.electionTimeout) return false;
  return (
    (message.type === MessageType.MsgVote || message.type === MessageType.MsgPreVote) &&
    !isTransferRequest(message)
  );
}

/** The term of a pre-vote is only a plan (thesis 9.6), and a write may end after the term that began it. */
function isExempt({ type, reject }: Message, isAhead: boolean): boolean {
  if (type === MessageType.MsgPreVoteResp) return isAhead && !reject;
  return type === MessageType.MsgPreVote || (type === MessageType.MsgStorageAppendResp && !isAhead);
}

/** With either option our campaigns do not raise the term of an outdated leader, so a response has to. */
function mustDepose(raft: Raft, { type }: Message): boolean {
  return (
    (raft.checkQuorum || raft.preVote) && (type === MessageType.MsgApp || type === MessageType.MsgHeartbeat)
  );
}
