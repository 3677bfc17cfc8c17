// Handles MsgSnapStatus and MsgUnreachable on the leader: the transport's reports about sent messages.
import type { Message } from "../message.ts";
import type { Raft } from "../raft.ts";
import { type Progress, ProgressState } from "../tracker/progress.ts";

/**
 * Handles the report that a snapshot was delivered or failed. In both cases nothing more is sent to the member until it
 * responds to the snapshot or to the next heartbeat.
 */
export function handleSnapshotStatus(raft: Raft, message: Message, progress: Progress): void {
  if (progress.state !== ProgressState.Snapshot) return;
  progress.probeAt(message.reject ? progress.match : Math.max(progress.pendingSnapshot, message.index));
  raft.logger.debug(
    `${raft.name} snapshot ${message.reject ? "failed" : "succeeded"}, resumed sending replication messages to ${message.from.toString(16)} [${progress.describe()}]`,
  );
  progress.msgAppFlowPaused = true;
}

/** Messages in flight are probably lost, so return to probing. */
export function handleUnreachable(raft: Raft, message: Message, progress: Progress): void {
  if (progress.state === ProgressState.Replicate) progress.probeAt(progress.received);
  if (raft.logger.debugEnabled) {
    raft.logger.debug(
      `${raft.name} failed to send message to ${message.from.toString(16)} because it is unreachable [${progress.describe()}]`,
    );
  }
}
