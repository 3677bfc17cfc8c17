// Queues outgoing messages: fills in sender and term, and decides by message type whether a message may be sent
// immediately or must wait for the disk.
import { assert } from "../../base/assert.ts";
import { type Message, MessageType, NONE } from "./message.ts";
import type { Raft } from "./raft.ts";

export function send(raft: Raft, message: Message): void {
  if (message.from === NONE) message.from = raft.id;
  if (message.term === 0 && !isClientRequest(message)) message.term = raft.term;
  const waits = needsDurableState(message) || advertisesUnstableLog(raft, message);
  assert(waits || message.to !== raft.id, "a message to the member itself is a vote or an append response");
  (waits ? raft.messagesAfterAppend : raft.messages).push(message);
}

/** Client requests carry no term, because the leader of any term may handle them. */
function isClientRequest({ type }: Message): boolean {
  return type === MessageType.MsgProp || type === MessageType.MsgReadIndex;
}

/**
 * Whether the receiver counts this message towards a quorum. If so, the state that the message confirms must be on disk
 * before it is sent (thesis 3.8).
 */
function needsDurableState({ type }: Message): boolean {
  return (
    type === MessageType.MsgAppResp || type === MessageType.MsgVoteResp || type === MessageType.MsgPreVoteResp
  );
}

/**
 * A candidate that crashes may forget its term and campaign for it again. A late vote must not then elect it for entries
 * that it had only in memory.
 */
function advertisesUnstableLog({ log }: Raft, { type }: Message): boolean {
  return type === MessageType.MsgVote && log.ahead !== "no";
}
