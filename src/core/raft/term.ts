// Terms as a logical clock (Raft, section 5.1): a member with a lower term adopts the sender's term, and a message with
// a lower term is ignored. Each exception to these two rules is a function in this file.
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
  if (!isAhead && mustNotifyStaleLeader(raft, message)) {
    send(raft, newMessage(MessageType.MsgAppResp, message.from));
    return false;
  }
  const [verb, relation] = isAhead ? ["received", "higher"] : ["ignored", "lower"];
  raft.logger.info(
    `${raft.name} [term: ${raft.term}] ${verb} a ${describeMessageType(message.type)} message with ${relation} term from ${message.from.toString(16)} [term: ${message.term}]`,
  );
  // The leader is set to unknown here. If the sender is the leader, the message's handler records it.
  if (isAhead) becomeFollower(raft, message.term, NONE);
  return isAhead;
}

/**
 * Vote requests are ignored while the leader is active, unless they are part of a leadership transfer (thesis 4.2.3).
 */
function disturbsLeader(raft: Raft, message: Message): boolean {
  if (!raft.checkQuorum || raft.lead === NONE || raft.electionElapsed >= raft.electionTimeout) return false;
  return (
    (message.type === MessageType.MsgVote || message.type === MessageType.MsgPreVote) &&
    !isTransferRequest(message)
  );
}

/**
 * Whether a message is exempt from the term rules. A pre-vote carries a future term (thesis 9.6), and a storage write
 * may complete after its term has ended.
 */
function isExempt({ type, reject }: Message, isAhead: boolean): boolean {
  if (type === MessageType.MsgPreVoteResp) return isAhead && !reject;
  return type === MessageType.MsgPreVote || (type === MessageType.MsgStorageAppendResp && !isAhead);
}

/**
 * Whether a message from a stale leader needs a response. With checkQuorum or preVote, that leader does not learn the
 * new term from vote requests, so only a response can report it.
 */
function mustNotifyStaleLeader(raft: Raft, { type }: Message): boolean {
  return (
    (raft.checkQuorum || raft.preVote) && (type === MessageType.MsgApp || type === MessageType.MsgHeartbeat)
  );
}
