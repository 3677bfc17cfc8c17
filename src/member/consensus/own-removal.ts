// Detects proposals that remove a given member, so that a leader can transfer leadership before its own removal.
// Otherwise the cluster would have no leader for an election timeout, because members ignore a removed leader.
import type { MemberId } from "../../base/brand.ts";
import { ConfChangeType } from "../../core/raft/conf-change.ts";
import { decodeConfChangeEntry } from "../../core/raft/conf-change-codec.ts";
import type { Entry } from "../../storage/log/contract.ts";

export function removes(id: MemberId, entries: readonly Pick<Entry, "type" | "data">[]): boolean {
  for (const { type, data } of entries) {
    const change = decodeConfChangeEntry(type, data);
    if (change === undefined) continue;
    const parts = "changes" in change ? change.changes : [change];
    if (parts.some((part) => part.type === ConfChangeType.RemoveNode && part.nodeId === id)) return true;
  }
  return false;
}
