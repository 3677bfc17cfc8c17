// Accepts raft messages, snapshots and delivery reports from the network. Messages of removed members are rejected;
// raft checks the rest.
import { brokenInvariant, LostEntriesError } from "../../base/assert.ts";
import type { MemberId } from "../../base/brand.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { type Message, MessageType } from "../../core/raft/message.ts";
import {
  advice,
  CannotContinueError,
  joinStep,
  otherHistorySteps,
  rejoiningOf,
} from "../membership/advice.ts";
import type { LineageCheck, TransportReceiver } from "../network/transport.ts";
import type { Replica } from "../replica.ts";
import type { PeerSnapshots } from "../snapshot/peer-snapshots.ts";
import type { Fork } from "./history-guard.ts";
import type { Inbox } from "./inbox.ts";

type Host = Pick<Replica, "fatal" | "log" | "logger" | "membership" | "options">;

export function newReceiver(
  replica: Host,
  inbox: Inbox,
  snapshots: PeerSnapshots,
  { lineage, tailLost }: { readonly lineage: LineageCheck | undefined; readonly tailLost: () => void },
): TransportReceiver {
  const { membership } = replica;
  return {
    clusterId: membership.clusterId,
    localId: membership.localId,
    serverVersion: replica.options.serverVersion,
    lineage,
    isRemoved: (id) => membership.isRemoved(id),
    receive: (message: Message) => {
      if (membership.isRemoved(message.from)) return "removed";
      // A snapshot message without its body is useless.
      if (message.type !== MessageType.MsgSnap) receive(replica, inbox, message, tailLost);
      return undefined;
    },
    receiveSnapshot: (message, body) => snapshots.receive(message, body),
    reportConnected: (id) => report(() => inbox.reportConnected(id)),
    reportExited: (id) => report(() => inbox.reportExited(id)),
    reportUnreachable: (id) => report(() => inbox.reportUnreachable(id)),
    reportSnapshot: (id, failed) => report(() => snapshots.reported(id, failed)),
  };
}

/**
 * Runs a delivery report, which changes raft's state. The caller is a connection's event handler, which must not
 * swallow raft's exceptions.
 */
function report(deliver: () => void): void {
  try {
    deliver();
  } catch (error) {
    throw brokenInvariant(error);
  }
}

/**
 * If raft finds that acknowledged entries are missing locally, the process exits before anything is written, with
 * etcd's message and recovery steps. But if the start has cleared a torn write of the same term, that write was damage,
 * and the member takes a copy.
 */
function receive(replica: Host, inbox: Inbox, message: Message, tailLost: () => void): void {
  try {
    inbox.receive(message);
  } catch (error) {
    if (!(error instanceof LostEntriesError)) throw brokenInvariant(error);
    if (message.term === replica.log.damageAtOpen.tornInTerm) {
      tailLost();
      return;
    }
    const { dataDirectory } = replica.options;
    const why =
      `entries that this member acknowledged to the leader are missing from ${dataDirectory}: it was restored from an ` +
      "old copy, or its device lost writes that it had reported as durable";
    replica.fatal(new CannotContinueError(error.message, advice(why, [joinStep(rejoiningOf(replica))])));
  }
}

/** Returns the handler of forks. It stops the member, or logs each rejected member of the cluster once. */
export function forkReporter(replica: Host): (fork: Fork) => void {
  const logged = new Set<MemberId>();
  return ({ peer, index, committed, isFatal }) => {
    if (!isFatal && (logged.has(peer) || replica.membership.member(peer) === undefined)) return;
    logged.add(peer);
    const why =
      `the logs of this member and the peer differ at entry ${index}: a majority was rolled back or wiped, and has ` +
      "continued without writes that were acknowledged. Each side may have the only copy of some writes, so do not " +
      "delete this member's data";
    const fields = {
      "remote-peer-id": hexId(peer),
      "local-member-commit-index": committed,
      ...advice(why, otherHistorySteps(rejoiningOf(replica))),
    };
    if (!isFatal) {
      replica.logger.error("rejected a member with a different history", fields);
      return;
    }
    // The newest commit index is not on disk yet. Without it, the next start could overwrite the last writes.
    const { writer } = replica.log;
    const exit = (): void =>
      replica.fatal(new CannotContinueError("this member's history differs from that of the leader", fields));
    writer.flush(exit);
  };
}
