// How a member adds entries of its own term to its log. Nothing here can refuse one.
import { type EntryType, MessageType, newEntry, newMessage } from "./message.ts";
import type { Raft } from "./raft.ts";
import { send } from "./send.ts";

/** Returns the entry's index. */
export function appendOwn(raft: Raft, type: EntryType, data: Uint8Array): number {
  const index = raft.log.lastIndex() + 1;
  raft.log.push(newEntry(raft.term, index, type, data));
  raft.uncommittedSize += data.length;
  return index;
}

/** The leader's disk is one more follower: its copy counts when it has answered (thesis 10.2.1). */
export function awaitOwnDisk(raft: Raft): void {
  const message = newMessage(MessageType.MsgAppResp, raft.id);
  message.index = raft.log.lastIndex();
  send(raft, message);
}
