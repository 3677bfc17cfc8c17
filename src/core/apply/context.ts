// The state that committed entries are applied to: store, leases, membership, alarms and users. One object,
// created once.
import { assert } from "../../base/assert.ts";
import type { Index, Term } from "../../base/brand.ts";
import type { AccessControl } from "../auth/access-control.ts";
import type { Alarms } from "../cluster/alarms.ts";
import type { Membership } from "../cluster/membership.ts";
import type { Lessor } from "../lease/lessor.ts";
import type { FileNumber, SlotList, ValueReader } from "../mvcc/contract.ts";
import type { Store } from "../mvcc/store.ts";
import type { OpCounts } from "./op-counts.ts";
import type { ResponseBudget } from "./response-budget.ts";
import type { TxnPlan } from "./txn-tree.ts";

export type ApplyContext = {
  /** Replaced when a snapshot from the leader is installed. */
  store: Store;
  readonly reader: ValueReader;
  readonly lessor: Lessor;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly access: AccessControl;
  /** Writes are rejected when the live data exceeds this many bytes. Infinity means no quota. */
  readonly quotaBytes: number;
  /**
   * Rows changed by the current entry. The applier clears it before each entry; the watch hub reads it
   * afterwards.
   */
  readonly changed: SlotList;
  /** Counts executed operations, for the metrics. */
  readonly counts: OpCounts;
  /** Limits the size of the response to the entry being applied. */
  readonly budget: ResponseBudget;
  /** Scratch list for rows read while applying an entry. */
  readonly scratch: SlotList;
  /** The entry being applied. The file offsets of its values are derived from its position in the log. */
  entry: CurrentEntry;
  /** How far the compares of an entry have come, while it waits for a value. The key space cannot change meanwhile. */
  compared?: Compared | undefined;
  /** What the most recently executed txn did, for the audit log. */
  lastTxn?: TxnPlan;
};

/** `rows` is the number of keys that satisfy the compare after those in `results`. */
export type Compared = { readonly entry: number | undefined; readonly results: boolean[]; rows: number };

export type CurrentEntry = {
  readonly term: Term;
  readonly index: Index;
  readonly data: Uint8Array;
  readonly file: FileNumber;
  readonly offset: number;
  /**
   * Monotonic time at which the entry is applied; lease TTLs start from it. This time differs between members, so it
   * must never affect the key space.
   */
  readonly now: number;
};

/** Returns the offset in the log file of `bytes`, which must be a view of the entry's data. */
export function offsetInFile(entry: CurrentEntry, bytes: Uint8Array): number {
  const start = bytes.byteOffset - entry.data.byteOffset;
  assert(start > 0 && start + bytes.length <= entry.data.length, "a value lies within its entry");
  return entry.offset + start;
}
