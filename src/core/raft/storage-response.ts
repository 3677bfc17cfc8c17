// Handles MsgStorageAppendResp and MsgStorageApplyResp: state was stored, or entries were applied. Used with
// asynchronous storage and by advance().
import { EMPTY } from "../../base/bytes.ts";
import { EntryType, type Message } from "./message.ts";
import { type Raft, StateType } from "./raft.ts";
import { entriesSize } from "./sizes.ts";
import { proposeOne } from "./step-leader/propose.ts";
import { describeConfig } from "./tracker/tracker.ts";

/**
 * An acknowledgement of stored entries is valid only in the term in which the write started, because a later leader may
 * be about to overwrite the entries. Ignoring it is safe: every term change writes a hard state, and the
 * acknowledgement of that write covers the entries. A snapshot is committed and never overwritten, so its
 * acknowledgement is valid in any term.
 */
export function handleStorageAppendResponse(raft: Raft, message: Message): void {
  const isOutdated = message.term !== 0 && message.term < raft.term;
  const hasEntries = message.index !== 0 && !isOutdated;
  if (hasEntries) raft.log.stableTo(message.index, message.logTerm);
  else if (message.index !== 0) {
    raft.logger.info(
      `${raft.name} [term: ${raft.term}] ignored entry appends from a MsgStorageAppendResp message with lower term [term: ${message.term}]`,
    );
  }
  if (message.snapshot !== undefined) {
    const { index } = message.snapshot.metadata;
    raft.log.unstable.stableSnapshotTo(index);
    raft.log.appliedTo(index, 0);
  }
  // Until the snapshot is stable too, the log seems to end with it.
  if (hasEntries) raft.earlyCommit.entriesFlushed(message);
}

export function handleStorageApplyResponse(raft: Raft, { entries }: Message): void {
  const { log, tracker } = raft;
  log.appliedTo(entries.at(-1)?.index ?? 0, entriesSize(entries));
  if (raft.state !== StateType.Leader) return;
  // Entries from earlier terms were never added to uncommittedSize.
  for (let i = entries.length - 1; i >= 0 && entries[i]!.index >= raft.termStart; i--)
    raft.uncommittedSize -= entries[i]!.data.length;
  // Propose exiting the joint configuration (section 6). A rejected proposal is retried after the next applied entry.
  const isDue = tracker.config.autoLeave && log.applied >= raft.pendingConfIndex;
  if (!isDue) return;
  const refusal = proposeOne(raft, EntryType.ConfChangeV2, EMPTY);
  const what = `initiating automatic transition out of joint configuration ${describeConfig(tracker.config)}`;
  if (refusal === undefined) raft.logger.info(what);
  else raft.logger.debug(`not ${what}: ${refusal.message}`);
}
