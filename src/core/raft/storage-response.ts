// Handles MsgStorageAppendResp and MsgStorageApplyResp: state was stored, or entries were applied. Used with
// asynchronous storage and by advance().
import { EMPTY } from "../../base/bytes.ts";
import { reduceUncommittedSize } from "./append-entry.ts";
import {
  EntryType,
  type Message,
  MessageType,
  NONE,
  newEntry,
  newMessage,
  type Snapshot,
} from "./message.ts";
import { type Raft, StateType } from "./raft.ts";
import { entriesSize, payloadsSize } from "./sizes.ts";
import { handlePropose } from "./step-leader/propose.ts";
import { describeConfig } from "./tracker/tracker.ts";

/**
 * A report about entries counts only in the term in which their write began: a later leader's write may be
 * about to overwrite them. Every change of term writes a hard state, whose report then covers them. A snapshot
 * is committed, so nothing overwrites it.
 */
export function handleStorageAppendResponse(raft: Raft, message: Message): void {
  const isOutdated = message.term !== 0 && message.term < raft.term;
  if (message.index !== 0 && !isOutdated) raft.log.stableTo(message.index, message.logTerm);
  else if (message.index !== 0) {
    raft.logger.info(
      `${raft.name} [term: ${raft.term}] ignored entry appends from a MsgStorageAppendResp message with lower term [term: ${message.term}]`,
    );
  }
  if (message.snapshot !== undefined) appliedSnapshot(raft, message.snapshot);
}

export function handleStorageApplyResponse(raft: Raft, message: Message): void {
  const last = message.entries.at(-1);
  if (last === undefined) return;
  appliedTo(raft, last.index, entriesSize(message.entries));
  reduceUncommittedSize(raft, payloadsSize(message.entries));
}

function appliedSnapshot(raft: Raft, snapshot: Snapshot): void {
  const index = snapshot.metadata.index;
  raft.log.unstable.stableSnapshotTo(index);
  appliedTo(raft, index, 0);
}

function appliedTo(raft: Raft, index: number, bytes: number): void {
  const applied = Math.max(index, raft.log.applied);
  raft.log.appliedTo(applied, bytes);
  if (raft.tracker.config.autoLeave && applied >= raft.pendingConfIndex && raft.state === StateType.Leader) {
    leaveJointAutomatically(raft);
  }
}

/**
 * Proposes to leave the joint configuration. During a leadership transfer the proposal is dropped, and
 * repeated when the next entries are applied.
 */
function leaveJointAutomatically(raft: Raft): void {
  const config = describeConfig(raft.tracker.config);
  const message = newMessage(MessageType.MsgProp, NONE);
  message.entries = [newEntry(0, 0, EntryType.ConfChangeV2, EMPTY)];
  const dropped = handlePropose(raft, message);
  if (dropped !== undefined) {
    raft.logger.debug(
      `not initiating automatic transition out of joint configuration ${config}: ${dropped.message}`,
    );
  } else {
    raft.logger.info(`initiating automatic transition out of joint configuration ${config}`);
  }
}
