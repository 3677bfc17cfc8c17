// Finds the keys whose last write in a part of etcd's WAL is not what a store has. It replays nothing, because the state
// that those entries met may be unknown. So a write that depends on a condition is never reported as certain.
import { latin1FromBytes, latin1ToBytes } from "../../../../base/bytes.ts";
import { IdMap } from "../../../../base/client-maps.ts";
import { crc32c } from "../../../../base/crc32c.ts";
import { ZERO_BYTE } from "../../../../base/key-range.ts";
import { lowerBound } from "../../../../base/lower-bound.ts";
import { NO_SLOT, type Slot } from "../../../../core/mvcc/contract.ts";
import { CHUNK_BITS, CHUNK_MASK, CHUNK_ROWS } from "../../../../core/mvcc/row-table.ts";
import { newSlotList } from "../../../../core/mvcc/slot-list.ts";
import type { Store } from "../../../../core/mvcc/store.ts";
import { requestOf, type Write, writesOf } from "../../../../storage/etcdfile/logged-writes.ts";
import { CompareResult, CompareTarget, type TxnRequest } from "../../../../wire/generated/etcdserverpb.ts";
import type { Entry } from "../../../../wire/generated/raftpb.ts";

export type LastWrite = {
  /** In latin1. */
  readonly key: string;
  readonly index: number;
  readonly isPut: boolean;
  /** Undefined for a deletion, and for a put that keeps the previous value. It is a view of the WAL. */
  readonly value?: Uint8Array | undefined;
  readonly lease?: bigint | undefined;
  /** True if a compare, a lease or the previous row decided whether the write took place. */
  readonly isConditional: boolean;
};
type Deletion = Pick<LastWrite, "index" | "isConditional">;
type Range = Deletion & { readonly first: string; readonly end: string };

/** The result is in the order of keys. The memory grows with it, and not with the writes that the store has. */
export function differingKeys(entries: Iterable<Entry>, store: Store): LastWrite[] {
  const writes = new LastWrites(store);
  for (const entry of entries) writes.add(entry);
  return writes.finish().sort((a, b) => (a.key < b.key ? -1 : 1));
}

class LastWrites {
  readonly #store: Store;
  readonly #differing = new Map<string, LastWrite>();
  /** The last entry that puts what a row of the store has, by chunk and row. */
  readonly #agreeing: Float64Array[] = [];
  readonly #ranges: Range[] = [];
  readonly #revoked = new IdMap<bigint, number>();
  /** The revision that the last update of a key has read. */
  readonly #replaced = new Map<string, number>();

  constructor(store: Store) {
    this.#store = store;
  }

  add(entry: Entry): void {
    const [{ index }, request] = [entry, requestOf(entry)];
    if (request.leaseRevoke?.id) this.#revoked.set(request.leaseRevoke.id, index);
    const writes = writesOf(request);
    const read = revisionRead(request.txn, writes);
    for (const write of writes) {
      const key = latin1FromBytes(write.key);
      // Of the updates that have read the same revision, only the first succeeds.
      if (read === 0) this.#replaced.delete(key);
      else if (read <= (this.#replaced.get(key) ?? 0)) return;
      else this.#replaced.set(key, read);
      const { isPut, value, lease, sum, rangeEnd } = write;
      const isConditional = request.txn !== undefined || (isPut && (lease !== 0n || sum === undefined));
      if (rangeEnd.length > 0)
        this.#ranges.push({ first: key, end: latin1FromBytes(rangeEnd), index, isConditional });
      else this.#addWrite(write, { key, index, isPut, value, lease, isConditional });
    }
  }

  #addWrite({ key, sum }: Write, write: LastWrite): void {
    const slot = this.#slotOf(key);
    if (write.isPut ? sum === undefined || !this.#hasValue(slot, write) : slot !== NO_SLOT) {
      this.#differing.set(write.key, write);
      return;
    }
    if (write.isPut) {
      this.#agreeing[slot >>> CHUNK_BITS] ??= new Float64Array(CHUNK_ROWS);
      this.#agreeing[slot >>> CHUNK_BITS]![slot & CHUNK_MASK] = write.index;
    }
    // If this write has failed, a certain one before it is the last.
    const earlier = write.isConditional ? this.#differing.get(write.key) : undefined;
    if (earlier?.isConditional === false)
      this.#differing.set(write.key, { ...earlier, index: write.index, isConditional: true });
    else this.#differing.delete(write.key);
  }

  #slotOf(key: Uint8Array): Slot {
    return this.#store.find(key, this.#store.currentRevision);
  }

  #hasValue(slot: Slot, { value, lease }: LastWrite): boolean {
    const store = this.#store;
    if (slot === NO_SLOT || store.valueLengthOf(slot) !== value!.length) return false;
    return store.leaseOf(slot) === lease && store.checksumOf(slot) === (crc32c(value!) | 0);
  }

  /** Lets the deletions of ranges and the revocations supersede the earlier writes. */
  finish(): LastWrite[] {
    const [store, differing] = [this.#store, this.#differing];
    if (this.#ranges.length + this.#revoked.size === 0) return [...differing.values()];
    const rangeOf = lastRanges(this.#ranges);
    const deletionOf = (key: string, lease: bigint, after: number): LastWrite | undefined => {
      const [range, revoked] = [rangeOf(key), this.#revoked.get(lease) ?? 0];
      const { index, isConditional } =
        range !== undefined && range.index > revoked ? range : { index: revoked, isConditional: true };
      return index > after ? { key, index, isPut: false, isConditional } : undefined;
    };
    const result: LastWrite[] = [];
    for (const write of differing.values()) {
      const deletion = deletionOf(write.key, write.lease ?? 0n, write.index);
      if (deletion === undefined || this.#slotOf(latin1ToBytes(write.key)) !== NO_SLOT)
        result.push(deletion ?? write);
    }
    const live = newSlotList();
    store.range(ZERO_BYTE, ZERO_BYTE, store.currentRevision, Number.MAX_SAFE_INTEGER, live);
    for (const slot of live.slots.subarray(0, live.length) as Iterable<number> as Iterable<Slot>) {
      const key = latin1FromBytes(store.keyOf(slot));
      const written = this.#agreeing[slot >>> CHUNK_BITS]?.[slot & CHUNK_MASK] ?? 0;
      const deletion = differing.has(key) ? undefined : deletionOf(key, store.leaseOf(slot), written);
      if (deletion !== undefined) result.push(deletion);
    }
    return result;
  }
}

/** Returns a function that finds the last of the ranges that contains a key. */
function lastRanges(ranges: readonly Range[]): (key: string) => Deletion | undefined {
  const bounds = [...new Set(ranges.flatMap(({ first, end }) => [first, end]))].sort();
  const owners = new Array<Deletion | undefined>(bounds.length);
  // `free` leads to the next interval between two bounds that has no owner yet, so that each is visited once.
  const free = Int32Array.from({ length: bounds.length + 1 }, (_, at) => at);
  const freeFrom = (from: number): number => {
    let at = from;
    for (; free[at] !== at; at = free[at]!) free[at] = free[free[at]!]!;
    return at;
  };
  for (const range of ranges.toReversed()) {
    const end = range.end === "\0" ? bounds.length : lowerBound(bounds, range.end);
    for (let at = freeFrom(lowerBound(bounds, range.first)); at < end; at = freeFrom(at)) {
      owners[at] = range;
      free[at] = at + 1;
    }
  }
  return (key) => owners[lowerBound(bounds, `${key}\0`) - 1];
}

/** For a transaction that only writes its one key if that still has the revision which the client has read. Otherwise 0. */
function revisionRead(txn: TxnRequest | undefined, writes: readonly Write[]): number {
  if (txn?.compare.length !== 1 || writes.length !== 1) return 0;
  const { key, target, result, targetUnion } = txn.compare[0]!;
  if (target !== CompareTarget.MOD || result !== CompareResult.EQUAL) return 0;
  const isOwnKey = writes[0]!.rangeEnd.length === 0 && Buffer.compare(key, writes[0]!.key) === 0;
  const isUpdate = isOwnKey && writesOf({ txn: { ...txn, success: [] } }).length === 0;
  return isUpdate && targetUnion?.case === "modRevision" ? Math.max(0, targetUnion.value) : 0;
}
