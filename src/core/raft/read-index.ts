// Linearizable reads without a log entry (thesis 6.4): the leader records its commit index, confirms that it is still
// the leader, and responds with that index.
import { ReadOnlyOption } from "./config.ts";
import { formsQuorumWith } from "./early-commit.ts";
import { PENDING_READS_MAX } from "./limits.ts";
import { type Message, MessageType, NONE, newMessage } from "./message.ts";
import type { Raft } from "./raft.ts";
import { broadcastHeartbeat } from "./replication.ts";
import { send } from "./send.ts";

/** Handles MsgReadIndex on the leader. */
export function handleReadIndexOnLeader(raft: Raft, message: Message): void {
  if (message.entries.length === 0) {
    raft.logger.error(
      `${raft.name} invalid format of MsgReadIndex from ${message.from.toString(16)}, entries count: 0`,
    );
    return;
  }
  // Check that the single voter is this member. A leader that was removed or demoted but has not stepped down must
  // still contact the remaining voter. etcd does not check this.
  if (raft.tracker.isSingleton && raft.tracker.config.voters.incoming[0] === raft.id) {
    respondToRead(raft, message, raft.log.committed);
    return;
  }
  // Everything that earlier leaders committed precedes the first entry of this term. A follower may have committed
  // what this leader has announced.
  const index = Math.max(raft.log.committed, raft.termStart, raft.earlyCommit.announced);
  const isCommitted = raft.log.committed >= raft.termStart;
  if (isCommitted && needsNoWitness(raft, message)) respondToRead(raft, message, index);
  else if (raft.reads.waiting.length < PENDING_READS_MAX) {
    raft.reads.add(message, index);
    if (isCommitted) broadcastHeartbeat(raft);
  } else raft.logger.warn(`${raft.name} too many reads are waiting for a quorum; dropping index reading msg`);
}

/**
 * If this leader and the requester form a quorum, the read needs no heartbeats. The requester still regarded this member
 * as leader when it sent the request, so it had not voted in a later term, and no newer leader could exist at that time.
 * This argument does not cover reads that began later, such as the leader's own, which need heartbeat responses.
 */
function needsNoWitness(raft: Raft, { from }: Message): boolean {
  return trustsLease(raft) || (raft.readIndexCountsAsAck && formsQuorumWith(raft, from));
}

function trustsLease(raft: Raft): boolean {
  return raft.readOnlyOption === ReadOnlyOption.LeaseBased;
}

/**
 * Called when the term's first entry is committed. One round of heartbeats confirms all reads that were waiting for it.
 */
export function resumeReads(raft: Raft): void {
  const { waiting } = raft.reads;
  if (trustsLease(raft))
    for (let read = waiting.shift(); read !== undefined; read = waiting.shift())
      respondToRead(raft, read.request, read.index);
  if (waiting.length > 0) broadcastHeartbeat(raft);
}

/** Records a heartbeat response, and responds to the reads that are now confirmed. */
export function confirmReads(raft: Raft, { from, context }: Message): void {
  const { reads } = raft;
  const { voters } = raft.tracker.config;
  reads.recordAck(from, context);
  for (let read = reads.takeConfirmed(voters); read !== undefined; read = reads.takeConfirmed(voters))
    respondToRead(raft, read.request, read.index);
}

/**
 * Responds to a confirmed read. A local request becomes a read state in the next Ready; another member gets a
 * MsgReadIndexResp.
 */
function respondToRead(raft: Raft, request: Message, index: number): void {
  if (request.from === NONE || request.from === raft.id) {
    raft.readStates.push({ index, requestContext: request.entries[0]!.data });
    return;
  }
  const response = newMessage(MessageType.MsgReadIndexResp, request.from);
  response.index = index;
  response.entries = request.entries;
  send(raft, response);
}

export function handleReadIndexResponse(raft: Raft, message: Message): void {
  const entry = message.entries[0];
  if (entry === undefined || message.entries.length !== 1) {
    raft.logger.error(
      `${raft.name} invalid format of MsgReadIndexResp from ${message.from.toString(16)}, entries count: ${message.entries.length}`,
    );
    return;
  }
  raft.readStates.push({ index: message.index, requestContext: entry.data });
}
