// Handles the messages between a follower and its leader (Raft, section 5.3). Entries are never acknowledged before
// they are stable: send() holds the response back until then.

import { ReadOnlyOption } from "./config.ts";
import { LOST_LOG_CONTEXT } from "./lost-log.ts";
import { type Entry, type Message, MessageType, NONE, newMessage } from "./message.ts";
import type { Raft } from "./raft.ts";
import { send } from "./send.ts";

export function handleAppendEntries(raft: Raft, message: Message): void {
  if (!isLogSlice(message)) {
    raft.logger.error(
      `${raft.name} ignored a MsgApp with inconsistent entries from ${message.from.toString(16)}`,
    );
    return;
  }
  append(raft, message);
  if (message.leaderFlushed > 0) raft.earlyCommit.announcementReceived(message);
}

function append(raft: Raft, message: Message): void {
  const { log } = raft;
  const response = newMessage(MessageType.MsgAppResp, message.from);
  if (message.index < log.committed) {
    response.index = log.committed;
    send(raft, response);
    return;
  }
  const last = log.maybeAppend(message.index, message.logTerm, message.entries, message.commit);
  if (last >= 0) {
    raft.received = Math.max(raft.received, last);
    response.index = last;
    send(raft, response);
    return;
  }
  if (raft.logger.debugEnabled) {
    raft.logger.debug(
      `${raft.name} [logterm: ${log.termOrZero(message.index)}, index: ${message.index}] rejected MsgApp [logterm: ${message.logTerm}, index: ${message.index}] from ${message.from.toString(16)}`,
    );
  }
  // The hint lets the leader skip all of this follower's entries whose term is higher than the leader's term at the
  // rejected index.
  const hint = log.findConflictByTerm(Math.min(message.index, log.lastIndex()), message.logTerm);
  reject(raft, message, message.index, hint);
}

function reject(raft: Raft, { from }: Message, index: number, hint: number): void {
  const response = newMessage(MessageType.MsgAppResp, from);
  response.index = index;
  response.reject = true;
  response.rejectHint = hint;
  response.logTerm = raft.log.termOrZero(hint);
  if (raft.lostLog() !== undefined) response.context = LOST_LOG_CONTEXT;
  send(raft, response);
}

/**
 * Whether the entries can come from a leader's log: indexes without gaps, and terms that never decrease and
 * never exceed the leader's.
 */
function isLogSlice(message: Message): boolean {
  const entries: readonly Entry[] = message.entries;
  let term = message.logTerm;
  for (let i = 0; i < entries.length; i++) {
    const entry = entries[i]!;
    if (entry.index !== message.index + 1 + i || entry.term < term) return false;
    term = entry.term;
  }
  return term <= message.term;
}

export function handleHeartbeat(raft: Raft, message: Message): void {
  const { log } = raft;
  if (raft.lostLog() !== undefined && message.commit > log.lastIndex())
    reject(raft, message, message.commit, log.lastIndex());
  else log.commitTo(message.commit);
  const response = newMessage(MessageType.MsgHeartbeatResp, message.from);
  response.context = message.context;
  response.earlyCommitVersion = raft.earlyCommit.offer();
  // This is no acknowledgement. It only lets the leader go on sending while the disk is busy, and etcd ignores it.
  if (log.ahead === "within bound") response.receivedIndex = Math.max(raft.received, log.committed);
  send(raft, response);
}

/** Forwards a request to the leader, which responds to the original sender. Returns false if the request is dropped. */
export function forward(raft: Raft, message: Message, what: string): boolean {
  const { lead } = raft;
  if (lead === NONE) raft.logger.info(`${raft.name} no leader at term ${raft.term}; dropping ${what}`);
  else send(raft, { ...message, to: lead });
  return lead !== NONE;
}

/** Forgets the leader before the election timeout, so that this member may vote for another candidate. */
export function forgetLeader(raft: Raft): void {
  if (raft.readOnlyOption === ReadOnlyOption.LeaseBased) {
    raft.logger.error("ignoring MsgForgetLeader due to ReadOnlyLeaseBased");
    return;
  }
  if (raft.lead === NONE) return;
  raft.logger.info(`${raft.name} forgetting leader ${raft.lead.toString(16)} at term ${raft.term}`);
  raft.lead = NONE;
}
