// The rules for a member that has lost its log but kept its id, term and vote (decision 304). Leaders may have counted
// its acknowledgements, so it must never help to elect a leader that lacks the entries that it had.
import { equalBytes, utf8ToBytes } from "../../base/bytes.ts";
import type { Message } from "./message.ts";

/** The last entry of a log. For a lost log this is an upper bound. */
export type LogEnd = { readonly term: number; readonly index: number };

/** The index of a lost log whose length is unknown. Only a log with an entry of a later term covers it. */
export const UNKNOWN_INDEX: number = Number.MAX_SAFE_INTEGER;

/** The voting rule: whether a log is at least as up to date as the lost one (Raft, section 5.4.1). */
export function coversLostLog(log: LogEnd, lost: LogEnd): boolean {
  return log.term > lost.term || (log.term === lost.term && log.index >= lost.index);
}

/** The context of a rejection that withdraws the sender's earlier acknowledgements. etcd ignores it. */
export const LOST_LOG_CONTEXT: Uint8Array = utf8ToBytes("LostLog");

export function reportsLostLog({ context }: Message): boolean {
  return equalBytes(context, LOST_LOG_CONTEXT);
}
