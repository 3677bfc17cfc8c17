// Appends entries with the current term to this member's own log. These functions cannot fail; callers validate first.
import { type EntryType, MessageType, newEntry, newMessage } from "./message.ts";
import type { Raft } from "./raft.ts";
import { send } from "./send.ts";

/** Returns the entry's index. */
export function appendOwn(raft: Raft, type: EntryType, data: Uint8Array): number {
  const index = raft.log.lastIndex() + 1;
  raft.log.push(newEntry(raft.term, index, type, data));
  raft.uncommittedSize += data.length;
  raft.earlyCommit.appended(index, data);
  return index;
}

/**
 * The leader treats its own disk like a follower: its own log counts towards the quorum only after the disk
 * acknowledges the write (thesis 10.2.1).
 */
export function awaitOwnDisk(raft: Raft): void {
  const message = newMessage(MessageType.MsgAppResp, raft.id);
  message.index = raft.log.lastIndex();
  send(raft, message);
}
