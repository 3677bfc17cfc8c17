// Membership changes for the tests of raft. A member proposes its own as encoded entries, among its other proposals.
import { EMPTY } from "../../../base/bytes.ts";
import type { ConfChange, ConfChangeV2 } from "../conf-change.ts";
import { encodeConfChange } from "../conf-change-codec.ts";
import { type Entry, EntryType, newEntry } from "../message.ts";

/** The entries for `proposeAll`. Pass `undefined` to exit the joint configuration. */
export function proposedChange(change: ConfChange | ConfChangeV2 | undefined): Entry[] {
  const type = change?.version === 1 ? EntryType.ConfChange : EntryType.ConfChangeV2;
  return [newEntry(0, 0, type, change === undefined ? EMPTY : encodeConfChange(change))];
}
