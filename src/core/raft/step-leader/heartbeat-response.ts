// Handles MsgHeartbeatResp on the leader: the member is alive. Resumes replication to it, and counts the
// response for waiting reads.
import type { Message } from "../message.ts";
import type { Raft } from "../raft.ts";
import { confirmReads } from "../read-index.ts";
import { hasBacklog, sendAppend } from "../replication.ts";
import { type Progress, ProgressState } from "../tracker/progress.ts";

export function handleHeartbeatResponse(raft: Raft, message: Message, progress: Progress): void {
  progress.recentActive = true;
  progress.msgAppFlowPaused = false;
  raft.earlyCommit.offerReceived(message);
  const hasReceived = message.receivedIndex > 0 && message.receivedIndex <= raft.log.lastIndex();
  if (hasReceived) progress.noteReceived(message.receivedIndex);
  // If the member is missing entries or is still being probed, send a MsgApp, so that its response restarts
  // replication. If the in-flight window is full, send an empty MsgApp anyway, because all in-flight messages may have
  // been lost.
  if (progress.match < raft.log.lastIndex() || progress.state === ProgressState.Probe) {
    sendAppend(raft, progress);
  }
  while (hasReceived && hasBacklog(raft, progress) && sendAppend(raft, progress));
  if (message.context.length > 0) {
    confirmReads(raft, message);
  }
}
