// Handles MsgSnap on a follower: adopts the snapshot's log position and configuration unless the log already
// has them (Raft, section 7). The snapshot's data passes through Ready; this code never reads it.
import type { MemberId } from "../../base/brand.ts";
import { describeConfStateProto } from "./describe.ts";
import { restoreConfState } from "./membership.ts";
import {
  type ConfState,
  EMPTY_SNAPSHOT,
  type Message,
  MessageType,
  newMessage,
  type Snapshot,
} from "./message.ts";
import type { Raft } from "./raft.ts";
import { send } from "./send.ts";

export function handleSnapshot(raft: Raft, message: Message): void {
  const { log, logger, name } = raft;
  const snapshot = message.snapshot ?? EMPTY_SNAPSHOT;
  const { index, term } = snapshot.metadata;
  const response = newMessage(MessageType.MsgAppResp, message.from);
  const restored = restore(raft, snapshot);
  logger.info(
    `${name} [commit: ${log.committed}] ${restored ? "restored" : "ignored"} snapshot [index: ${index}, term: ${term}]`,
  );
  response.index = restored ? log.lastIndex() : log.committed;
  send(raft, response);
}

/** Returns false when the snapshot is not needed or not meant for this member. */
function restore(raft: Raft, snapshot: Snapshot): boolean {
  const { log, logger, name } = raft;
  const { index, term, confState } = snapshot.metadata;
  if (index <= log.committed) return false;
  if (!isMember(confState, raft.id)) {
    logger.warn(
      `${name} attempted to restore snapshot but it is not in the ConfState ${describeConfStateProto(confState)}; should never happen`,
    );
    return false;
  }
  if (log.matches(index, term)) {
    // The log already contains everything up to the snapshot; only the commit index was behind.
    logger.info(
      `${describeRestored(raft)} fast-forwarded commit to snapshot [index: ${index}, term: ${term}]`,
    );
    log.commitTo(index);
    return false;
  }
  log.restore(snapshot);
  restoreConfState(raft, confState);
  logger.info(`${describeRestored(raft)} restored snapshot [index: ${index}, term: ${term}]`);
  return true;
}

function describeRestored(raft: Raft): string {
  const { log, name } = raft;
  return `${name} [commit: ${log.committed}, lastindex: ${log.lastIndex()}, lastterm: ${log.lastTerm()}]`;
}

/** learnersNext needs no check: its members are also outgoing voters. */
function isMember(state: ConfState, id: MemberId): boolean {
  return state.voters.includes(id) || state.learners.includes(id) || state.votersOutgoing.includes(id);
}
