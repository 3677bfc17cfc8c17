// Replicates the leader's log and commit index to the other members: MsgApp, MsgSnap, MsgHeartbeat, and the
// calculation of the commit index. It never changes a term or a role.
import type { MemberId } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { panic } from "./errors.ts";
import { isEmptySnapshot, MessageType, NO_ENTRIES, newMessage } from "./message.ts";
import type { Raft } from "./raft.ts";
import { send } from "./send.ts";
import { payloadsSize } from "./sizes.ts";
import type { Progress } from "./tracker/progress.ts";
import { NO_TERM } from "./unstable.ts";

/** Whether the member is missing entries that can be sent now. */
export function hasBacklog(raft: Raft, to: Progress): boolean {
  return to.next <= raft.log.lastIndex() && !to.paused && !to.isSaturated;
}

/**
 * Sends the next MsgApp to the member, if flow control allows it. Without a backlog the MsgApp is empty: it carries the
 * commit index, and its response shows whether earlier messages were lost.
 */
export function sendAppend(raft: Raft, to: Progress): boolean {
  if (to.paused) return false;
  const { log } = raft;
  const logTerm = log.term(to.next - 1);
  const entries = hasBacklog(raft, to) ? log.entriesFrom(to.next, raft.messageBytesMax) : NO_ENTRIES;
  if (logTerm === NO_TERM || entries === "compacted") return maybeSendSnapshot(raft, to);
  // The next heartbeat response leads here again.
  if (entries === "unreadable") return false;
  const message = newMessage(MessageType.MsgApp, to.id);
  message.index = to.next - 1;
  message.logTerm = logTerm;
  message.entries = entries;
  message.commit = log.committed;
  message.leaderFlushed = raft.earlyCommit.announce(to);
  send(raft, message);
  to.sentEntries(entries.length, payloadsSize(entries));
  to.sentCommit(log.committed);
  return true;
}

/** Sends a snapshot to a recently active member that needs entries which the log no longer has. */
function maybeSendSnapshot(raft: Raft, to: Progress): boolean {
  const { log, logger, name } = raft;
  const target = to.id.toString(16);
  if (!to.recentActive) {
    logger.debug(`ignore sending snapshot to ${target} since it is not recently active`);
    return false;
  }
  const snapshot = log.snapshot();
  if (snapshot === "temporarilyUnavailable") {
    logger.debug(`${name} failed to send snapshot to ${target} because snapshot is temporarily unavailable`);
    return false;
  }
  if (isEmptySnapshot(snapshot)) panic(logger, "need non-empty snapshot");
  const { index, term } = snapshot.metadata;
  logger.debug(
    `${name} [firstindex: ${log.firstIndex()}, commit: ${log.committed}] sent snapshot[index: ${index}, term: ${term}] to ${target} [${to.describe()}]`,
  );
  to.becomeSnapshot(index);
  logger.debug(`${name} paused sending replication messages to ${target} [${to.describe()}]`);
  const message = newMessage(MessageType.MsgSnap, to.id);
  message.snapshot = snapshot;
  send(raft, message);
  return true;
}

export function broadcastAppend(raft: Raft): void {
  const members = raft.tracker.members;
  for (let i = 0; i < members.length; i++) {
    const member = members[i]!;
    if (member.id !== raft.id) sendAppend(raft, member);
  }
}

/** Tells the members of a new commit index, or of the leader's own flush, unless they have no use for it. */
export function broadcastProgress(raft: Raft, hasCommitted: boolean): void {
  const { earlyCommit, tracker } = raft;
  for (let i = 0; i < tracker.members.length; i++) {
    const member = tracker.members[i]!;
    if (member.id === raft.id) continue;
    if ((hasCommitted && !earlyCommit.knowsCommit(member)) || earlyCommit.due(member) > 0)
      sendAppend(raft, member);
  }
}

/**
 * Sends heartbeats to all members. They carry the sequence number of the newest waiting read, so that a quorum of
 * responses confirms that read.
 */
export function broadcastHeartbeat(raft: Raft): void {
  // Reads wait until the first entry of the term is committed.
  const context = raft.log.committed < raft.termStart ? EMPTY : raft.reads.heartbeatContext();
  for (const member of raft.tracker.members) {
    if (member.id !== raft.id) sendHeartbeat(raft, member, context);
  }
}

function sendHeartbeat(raft: Raft, to: Progress, context: Uint8Array): void {
  // Never send a commit index above `match`, because later entries in the member's log may differ from the leader's.
  const commit = Math.min(to.match, raft.log.committed);
  const message = newMessage(MessageType.MsgHeartbeat, to.id);
  message.commit = commit;
  message.context = context;
  send(raft, message);
  to.sentCommit(commit);
}

/**
 * Advances the commit index to what a quorum has stored. Returns true if it advanced, in which case the caller should
 * notify the followers.
 */
export function maybeCommit(raft: Raft): boolean {
  const stored = raft.tracker.committed();
  // Entries from earlier terms are never committed by counting replicas (section 5.4.2). An acknowledgement beyond the
  // leader's last index is invalid.
  const advances = stored >= raft.termStart && stored > raft.log.committed && stored <= raft.log.lastIndex();
  if (advances) raft.log.commitTo(stored);
  return advances;
}

export function sendTimeoutNow(raft: Raft, to: MemberId): void {
  send(raft, newMessage(MessageType.MsgTimeoutNow, to));
}
