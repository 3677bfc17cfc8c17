// Reads and counts the keys in [key, end), in key order, at the newest revision and at older ones. The end of the range
// is looked up once, so no keys are compared while iterating.

import { compareBytes, copyBytes } from "../../base/bytes.ts";
import { isOpenEnd, type RangeEnd } from "../../base/key.ts";
import type { RangeCursor, Slot, SlotList } from "./contract.ts";
import { type KeyId, NO_KEY } from "./key-entry.ts";
import { NO_LEAF } from "./key-tree.ts";
import { CHUNK_BITS, CHUNK_MASK, CHUNK_ROWS, KEY, MAIN, PREVIOUS, ROW_WORDS } from "./row-table.ts";
import { pushSlot } from "./slot-list.ts";
import type { Tables } from "./tables.ts";

/**
 * If fewer rows than this were written since an old revision, its key count is derived from the current count instead
 * of counting keys. Reading a row costs about as much as reading a key.
 */
const CORRECTED_ROWS_MIN = 64;
/** countRange returns this value if counting would read more keys or rows than allowed. */
export const TOO_LONG = -1;

/** A walk stops after finding `rows` slots or reading `keys` keys, including keys that are not visible. */
export type WalkLimit = {
  readonly rows: number;
  readonly keys: number;
  /** The number of changes of the revision that are visible, or undefined for all of them. */
  readonly changes: number | undefined;
};

/**
 * Appends the slots of [key, end) that are visible at `at`. Returns NO_KEY if the range is exhausted, otherwise the
 * last key read, so that the caller can continue after it. If `after` is set, `key` itself is skipped.
 */
export function walkRange(
  tables: Tables,
  key: Uint8Array,
  end: RangeEnd,
  after: boolean,
  at: number,
  limit: WalkLimit,
  out: SlotList,
): KeyId {
  const { arena, tree, rows } = tables;
  const open = isOpenEnd(end);
  if (!open && compareBytes(key, end) >= 0) return NO_KEY;
  let lastLeaf = NO_LEAF;
  let lastIndex = 0;
  if (!open) {
    arena.probe(end);
    tree.seek();
    lastLeaf = tree.leaf;
    lastIndex = tree.index;
  }
  arena.probe(key);
  tree.seek();
  let { leaf, index } = tree;
  let skip = after;
  let left = limit.rows;
  let keysLeft = limit.keys;
  let previous: KeyId = NO_KEY;
  const { changes } = limit;
  const newest = at >= tables.tip && changes === undefined;
  // A walk that cannot pause must not take time for deleted keys.
  const skipsDeleted = newest && keysLeft === Number.MAX_SAFE_INTEGER;
  while (leaf !== NO_LEAF) {
    const found = out.length;
    const words = tree.leafWords(leaf);
    const start = tree.leafStart(leaf);
    const stop = leaf === lastLeaf ? lastIndex : tree.leafCount(leaf);
    if (!newest) prefetchNewest(tables, words, start + index, start + Math.min(stop, index + left + 1));
    for (; index < stop; index++) {
      const id = words[start + index]!;
      if (skip) {
        skip = false;
        if (arena.equalsProbe(id)) continue;
      }
      if (keysLeft-- <= 0) return previous;
      const slot = newest ? arena.newestAlive(id) : rows.visible(arena.newestOf(id), at, changes);
      if (slot !== -1) {
        if (left-- <= 0) return previous === NO_KEY ? id : previous;
        pushSlot(out, slot as Slot);
      }
      previous = id;
    }
    if (leaf === lastLeaf) break;
    const skips = skipsDeleted && out.length === found;
    leaf = skips ? tree.nextAliveLeaf(leaf, open ? undefined : end) : tree.nextLeaf(leaf);
    index = 0;
  }
  return NO_KEY;
}

/**
 * Number of keys in [key, end) that are visible at `at`, or TOO_LONG when it would read more than `lookMax`
 * keys or rows.
 */
export function countRange(
  tables: Tables,
  key: Uint8Array,
  end: RangeEnd,
  at: number,
  lookMax: number,
): number {
  const { arena, tree, rows } = tables;
  const open = isOpenEnd(end);
  if (!open && compareBytes(key, end) >= 0) return 0;
  let upper = tree.alive;
  if (!open) {
    arena.probe(end);
    upper = tree.rank();
  }
  arena.probe(key);
  const alive = upper - tree.rank();
  if (at >= tables.tip) return alive;
  const from = rows.seek(at + 1, 0);
  const newer = rows.order.length * CHUNK_ROWS - from;
  if (newer <= Math.max(CORRECTED_ROWS_MIN, alive)) {
    if (newer > lookMax) return TOO_LONG;
    return alive + correction(tables, key, end, open, at, from);
  }
  return walkCount(tables, key, end, at, lookMax);
}

/**
 * Returns the difference between the key count at `at` and the current count. Visits each key that has changed since
 * `at` once.
 */
function correction(
  tables: Tables,
  key: Uint8Array,
  end: RangeEnd,
  open: boolean,
  at: number,
  from: number,
): number {
  const { arena, rows } = tables;
  let difference = 0;
  for (let chunkIndex = from >>> CHUNK_BITS; chunkIndex < rows.order.length; chunkIndex++) {
    const chunk = rows.order[chunkIndex]!;
    const words = rows.words[chunk]!;
    const first = chunkIndex === from >>> CHUNK_BITS ? from & CHUNK_MASK : 0;
    for (let row = first; row < rows.used[chunk]!; row++) {
      const id = words[row * ROW_WORDS + KEY]!;
      if (id === 0) continue;
      const previous = words[row * ROW_WORDS + PREVIOUS]! as Slot;
      // Each key is counted at its first row after `at`.
      if (previous !== -1 && rows.mainOf(previous) > at) continue;
      const then = previous !== -1 && !rows.isTombstone(previous);
      const now = arena.isAlive(id);
      if (then === now || !isWithin(tables, id, key, end, open)) continue;
      difference += then ? 1 : -1;
    }
  }
  return difference;
}

function isWithin(tables: Tables, id: number, key: Uint8Array, end: RangeEnd, open: boolean): boolean {
  const bytes = tables.arena.bytesOf(id);
  return compareBytes(bytes, key) >= 0 && (open || compareBytes(bytes, end) < 0);
}

function walkCount(tables: Tables, key: Uint8Array, end: RangeEnd, at: number, keysMax: number): number {
  const { arena, tree, rows } = tables;
  const open = isOpenEnd(end);
  let lastLeaf = NO_LEAF;
  let lastIndex = 0;
  if (!open) {
    arena.probe(end);
    tree.seek();
    lastLeaf = tree.leaf;
    lastIndex = tree.index;
  }
  arena.probe(key);
  tree.seek();
  let { leaf, index } = tree;
  let count = 0;
  let left = keysMax;
  while (leaf !== NO_LEAF) {
    const words = tree.leafWords(leaf);
    const start = tree.leafStart(leaf);
    const stop = leaf === lastLeaf ? lastIndex : tree.leafCount(leaf);
    left -= stop - index;
    if (left < 0) return TOO_LONG;
    for (; index < stop; index++) {
      if (rows.visible(arena.newestOf(words[start + index]!), at) !== -1) count++;
    }
    if (leaf === lastLeaf) break;
    leaf = tree.nextLeaf(leaf);
    index = 0;
  }
  return count;
}

/** Number of keys of the index in [key, end), including deleted ones. Stops counting soon after `max`. */
export function countIndexed(tables: Tables, key: Uint8Array, end: RangeEnd, max: number): number {
  const { arena, tree } = tables;
  let lastLeaf = NO_LEAF;
  let lastIndex = 0;
  if (!isOpenEnd(end)) {
    if (compareBytes(key, end) >= 0) return 0;
    arena.probe(end);
    tree.seek();
    lastLeaf = tree.leaf;
    lastIndex = tree.index;
  }
  arena.probe(key);
  tree.seek();
  let count = -tree.index;
  for (let { leaf } = tree; leaf !== NO_LEAF && count <= max; leaf = tree.nextLeaf(leaf)) {
    if (leaf === lastLeaf) return count + lastIndex;
    count += tree.leafCount(leaf);
  }
  return Math.max(0, count);
}

/** See RangeCursor. Stores the last key returned, so writes and compactions between slices are safe. */
export class KeyCursor implements RangeCursor {
  readonly #tables: Tables;
  readonly #end: RangeEnd;
  readonly #at: number;
  readonly #changes: number | undefined;
  #key: Uint8Array;
  #after = false;
  #done = false;

  constructor(tables: Tables, key: Uint8Array, end: RangeEnd, at: number, changes: number | undefined) {
    this.#tables = tables;
    this.#key = copyBytes(key);
    this.#end = copyBytes(end);
    this.#at = at;
    this.#changes = changes;
  }

  get done(): boolean {
    return this.#done;
  }

  next(out: SlotList, max: number, keysMax: number = Number.MAX_SAFE_INTEGER): number {
    if (this.#done) return 0;
    const before = out.length;
    const limit = { rows: max, keys: keysMax, changes: this.#changes };
    const last = walkRange(this.#tables, this.#key, this.#end, this.#after, this.#at, limit, out);
    this.#done = last === NO_KEY;
    if (!this.#done) this.#continueAfter(last);
    return out.length - before;
  }

  goBackTo(slot: Slot): void {
    this.#continueAfter(this.#tables.rows.word(slot, KEY));
    this.#done = false;
  }

  goBackBefore(slot: Slot): void {
    this.goBackTo(slot);
    this.#after = false;
  }

  #continueAfter(key: KeyId): void {
    this.#key = copyBytes(this.#tables.arena.bytesOf(key));
    this.#after = true;
  }
}

/** Brings the newest rows of some keys into the CPU's cache, like ReadView.prefetch. */
function prefetchNewest(tables: Tables, ids: Int32Array, from: number, to: number): void {
  const { arena, rows } = tables;
  let sum = 0;
  for (let at = from; at < to; at++) sum ^= arena.newestOf(ids[at]!);
  for (let at = from; at < to; at++) {
    const slot = arena.newestOf(ids[at]!);
    if (slot !== -1) sum ^= rows.word(slot as Slot, MAIN) ^ rows.word(slot as Slot, PREVIOUS);
  }
  tables.prefetched = sum & 1;
}
