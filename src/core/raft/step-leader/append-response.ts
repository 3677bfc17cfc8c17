// Handles MsgAppResp on the leader: a member, or the leader's own disk, has stored or rejected entries.
// Advances the commit index and continues replication to that member. A hot path: it runs once per
// acknowledgement.

import { reportsLostLog } from "../lost-log.ts";
import type { Message } from "../message.ts";
import type { Raft } from "../raft.ts";
import { resumeReads } from "../read-index.ts";
import { broadcastProgress, hasBacklog, maybeCommit, sendAppend, sendTimeoutNow } from "../replication.ts";
import { type Progress, ProgressState } from "../tracker/progress.ts";

export function handleAppendResponse(raft: Raft, message: Message, progress: Progress): void {
  progress.recentActive = true;
  if (message.reject) handleRejection(raft, message, progress);
  else handleAcknowledgement(raft, message, progress);
}

function handleRejection(raft: Raft, message: Message, progress: Progress): void {
  const { logger, name } = raft;
  const from = message.from.toString(16);
  if (logger.debugEnabled) {
    logger.debug(
      `${name} received MsgAppResp(rejected, hint: (index ${message.rejectHint}, term ${message.logTerm})) from ${from} for index ${message.index}`,
    );
  }
  if (reportsLostLog(message) && message.rejectHint < progress.match) {
    // A lower match is always safe, so a delayed report only costs a probe.
    logger.info(`${name} resets the progress of ${from}, which has lost its log`);
    progress.match = 0;
    if (progress.state !== ProgressState.Snapshot) progress.probeAt(message.rejectHint);
    sendAppend(raft, progress);
    return;
  }
  if (!progress.awaitsResponseAt(message.index)) return;
  // In state Replicate, a rejection means that a message was lost, not that the logs diverge. But a member that was ahead
  // of its disk may have restarted, and its `match` may be long compacted.
  const isLost = progress.state === ProgressState.Replicate && progress.received <= progress.match;
  progress.probeAt(isLost ? progress.match : nextGuess(raft, message));
  if (logger.debugEnabled) {
    logger.debug(`${name} decreased progress of ${from} to [${progress.describe()}]`);
  }
  sendAppend(raft, progress);
}

/**
 * Returns the next index to probe. The rejection's hint identifies an entry in the follower's log. No earlier entry in
 * that log has a higher term, so the leader's entries with higher terms cannot match and are skipped.
 */
function nextGuess({ log }: Raft, { index, rejectHint, logTerm }: Message): number {
  return Math.min(index - 1, logTerm > 0 ? log.findConflictByTerm(rejectHint, logTerm) : rejectHint);
}

function handleAcknowledgement(raft: Raft, message: Message, progress: Progress): void {
  const isNew = progress.maybeUpdate(message.index);
  // Even an old acknowledgement shows that a probed member responds and that its log matches at this index.
  const endsProbe = progress.match === message.index && progress.state === ProgressState.Probe;
  if (!isNew && !endsProbe) return;
  advanceState(raft, message, progress);
  const isOther = message.from !== raft.id;
  const isFirst = raft.log.committed < raft.termStart;
  if (maybeCommit(raft)) {
    if (isFirst) resumeReads(raft);
    broadcastProgress(raft, true);
  } else if (!isOther) {
    broadcastProgress(raft, false);
  } else if (progress.canBumpCommit(raft.log.committed) && !raft.earlyCommit.knowsCommit(progress)) {
    sendAppend(raft, progress);
  }
  if (isOther) {
    // The response may have freed space in the in-flight window or ended probing, so several messages may be ready to
    // send.
    while (hasBacklog(raft, progress) && sendAppend(raft, progress));
  }
  if (message.from === raft.leadTransferee && progress.match === raft.log.lastIndex()) {
    raft.logger.info(
      `${raft.name} sent MsgTimeoutNow to ${message.from.toString(16)} after received MsgAppResp`,
    );
    sendTimeoutNow(raft, message.from);
  }
}

function advanceState(raft: Raft, message: Message, progress: Progress): void {
  if (progress.state === ProgressState.Replicate) {
    progress.inflights.freeTo(message.index);
  } else if (progress.state === ProgressState.Probe) {
    progress.becomeReplicate();
  } else if (progress.match + 1 >= raft.log.firstIndex()) {
    // The leader's log still has the entries after the member's last index, so replication can resume regardless of
    // which snapshot the member received.
    if (raft.logger.debugEnabled) {
      raft.logger.debug(
        `${raft.name} recovered from needing snapshot, resumed sending replication messages to ${message.from.toString(16)} [${progress.describe()}]`,
      );
    }
    progress.becomeReplicate();
  }
}
