// Finds the rows of a range request, in response order. Some ranges must read all rows before sending any: those that
// are sorted, filtered, or counted at an old revision. Such ranges run in steps, so that a million keys do not block
// the event loop. They keep a few bytes per row: the row's KeyName and its sort key.

import type { Revision } from "../../base/brand.ts";
import { asCold } from "../../base/cold-data.ts";
import { goSortSteps } from "../../base/go/sort.ts";
import type { RangeEnd } from "../../base/key.ts";
import { finish, type Pace, type Steps, UNPACED } from "../../base/pace.ts";
import { type RangeRequest, SortOrder, SortTarget } from "../../wire/generated/etcdserverpb.ts";
import type { KeyName, ReadView, Slot, SlotList, ValueReader } from "../mvcc/contract.ts";
import { newSlotList, pushSlot, reserveSlots } from "../mvcc/slot-list.ts";
import { hasRevisionFilters, isDefaultOrdering, isPlainRange, isWanted } from "./range.ts";
import { Column, type ReadPart, rankValues } from "./value-ranks.ts";

/** The view and revision to read from. `at` must stay pinned between the steps of a range. */
export type RowSource = {
  readonly view: ReadView;
  readonly reader: ValueReader;
  readonly at: Revision;
  /** See ReadView.cursor. Used only by orderRows and countRows. */
  readonly changes?: number | undefined;
};

/** The keys of the response, in order. `found` is the number of rows in the whole range, if all were read. */
export type OrderedRows = {
  readonly names: Int32Array;
  readonly more: boolean;
  readonly found: number | undefined;
};

/** Keys read per slice. This bounds the longest step. */
const KEYS_PER_SLICE = 512;
/** The room for the first rows. They are read before it is known whether the range has a place in a lane. */
const FIRST_ROWS = 4 * KEYS_PER_SLICE;
/** When a sort meets a cold value, the same part of this many rows is read with it. */
const ROWS_AHEAD = 4096;
/** The largest segment of the log, and its page. */
const [USUAL_FILE_BYTES, PLACE_BYTES] = [64 << 20, 4096];
const ALL = Number.MAX_SAFE_INTEGER;

/** Orders the rows of a request that has a sort or filters, and is not `countOnly`. */
export function* orderRows(source: RowSource, request: RangeRequest, pace: Pace): Steps<OrderedRows> {
  const { limit, sortTarget, sortOrder } = request;
  // With a sort target other than KEY but no sort order, etcd applies the limit first and then sorts the
  // result, including the one row beyond the limit.
  const limitsFirst = limit > 0 && isDefaultOrdering(request) && !hasRevisionFilters(request);
  const max = limitsFirst ? limit + 1 : ALL;
  const rows = new Rows(source, request, max);
  yield* rows.collect(max, pace);
  if (sortTarget !== SortTarget.KEY) yield* rows.sort(pace);
  else if (sortOrder === SortOrder.DESCEND) rows.names.subarray(0, rows.length).reverse();
  const more = limit > 0 && rows.length > limit;
  return { names: rows.names.slice(0, more ? limit : rows.length), more, found: rows.found };
}

/** Counts [key, end) at any revision. */
export function* countRows(
  { view, at, changes }: RowSource,
  key: Uint8Array,
  end: RangeEnd,
  pace: Pace,
): Steps<number> {
  const fast = changes === undefined ? view.countIfFast(key, end, at) : undefined;
  pace.left -= KEYS_PER_SLICE;
  if (pace.left <= 0) yield;
  if (fast !== undefined) return fast;
  const cursor = view.cursor(key, end, at, changes);
  const slice = newSlotList(KEYS_PER_SLICE);
  let count = 0;
  while (!cursor.done) {
    slice.length = 0;
    count += cursor.next(slice, KEYS_PER_SLICE, KEYS_PER_SLICE);
    pace.left -= KEYS_PER_SLICE;
    if (pace.left <= 0) yield;
  }
  return count;
}

/** Result of a range. `count` counts the whole range, regardless of limit and filters. */
export type Picked = { more: boolean; count: number };

/**
 * Appends the request's rows at revision `at` to `out` in response order, and counts the whole range. `out` must be
 * empty. Does not pause.
 */
export function pickRows(source: RowSource, request: RangeRequest, out: SlotList): Picked {
  const { view, at } = source;
  const { key, rangeEnd, countOnly } = request;
  if (countOnly) return { more: false, count: view.count(key, rangeEnd, at) };
  const { more, found } = pickUncounted(source, request, out);
  return { more, count: found ?? view.count(key, rangeEnd, at) };
}

/**
 * Like pickRows, but does not count the rows beyond the limit, because counting at an old revision would read all keys.
 * `found` is the count, if it is known.
 */
export function pickUncounted(
  source: RowSource,
  request: RangeRequest,
  out: SlotList,
): { more: boolean; found: number | undefined } {
  const { view, at } = source;
  if (isPlainRange(request)) {
    const { key, rangeEnd, limit } = request;
    const more = view.range(key, rangeEnd, at, limit > 0 ? limit : ALL, out);
    return { more, found: more ? undefined : out.length };
  }
  const { names, more, found } = finish(orderRows(source, request, UNPACED));
  reserveSlots(out, names.length);
  for (let i = 0; i < names.length; i++) pushSlot(out, view.slotOf(names[i]! as KeyName, at));
  return { more, found };
}

class Rows {
  names: Int32Array;
  length = 0;
  /** Number of rows in the whole range, if all were read. */
  found: number | undefined;
  /** The sort keys. Empty if the rows stay in the order of their keys. */
  #numbers: Float64Array;
  readonly #expected: number;
  readonly #source: RowSource;
  readonly #request: RangeRequest;
  readonly #sign: number;

  constructor(source: RowSource, request: RangeRequest, max: number) {
    const { view, at } = source;
    this.#expected = Math.min(max, view.countIfFast(request.key, request.rangeEnd, at) ?? KEYS_PER_SLICE);
    this.names = new Int32Array(Math.min(this.#expected, FIRST_ROWS));
    this.#numbers = new Float64Array(request.sortTarget === SortTarget.KEY ? 0 : this.names.length);
    this.#source = source;
    this.#request = request;
    // In descending order etcd's sort swaps the two sides of each comparison. Negated numbers give the same
    // result.
    this.#sign = request.sortOrder === SortOrder.DESCEND ? -1 : 1;
  }

  *collect(max: number, pace: Pace): Steps<void> {
    const { view, at, changes } = this.#source;
    const { key, rangeEnd } = this.#request;
    const cursor = view.cursor(key, rangeEnd, at, changes);
    const slice = newSlotList(KEYS_PER_SLICE);
    let found = 0;
    while (!cursor.done && found < max) {
      slice.length = 0;
      found += cursor.next(slice, Math.min(KEYS_PER_SLICE, max - found), KEYS_PER_SLICE);
      this.#add(slice);
      pace.left -= KEYS_PER_SLICE;
      if (pace.left <= 0) yield;
    }
    if (cursor.done) this.found = found;
  }

  /** Rows with equal sort keys end up in the same order as in etcd. */
  *sort(pace: Pace): Steps<void> {
    const { length, names } = this;
    if (this.#request.sortTarget === SortTarget.VALUE) {
      const ranks = yield* rankValues(
        length,
        this.#readPart(pace),
        (row) => this.#sign * this.#numbers[row]!,
        pace,
      );
      for (let i = 0; i < length; i++) this.#numbers[i] = this.#sign * ranks[i]!;
    }
    yield* goSortSteps(new Column(this.#numbers, names), length, pace);
  }

  #add(slice: SlotList): void {
    const { view } = this.#source;
    const { sortTarget } = this.#request;
    while (this.length + slice.length > this.names.length) this.#grow();
    view.prefetch(slice);
    for (let i = 0; i < slice.length; i++) {
      const slot = slice.slots[i]! as Slot;
      if (!isWanted(view, slot, this.#request)) continue;
      if (sortTarget !== SortTarget.KEY)
        this.#numbers[this.length] = this.#sign * numberOf(view, slot, sortTarget);
      this.names[this.length++] = view.nameOf(slot);
    }
  }

  #grow(): void {
    const { length } = this.names;
    const capacity = length < this.#expected ? this.#expected : 2 * length + KEYS_PER_SLICE;
    const names = new Int32Array(capacity);
    names.set(this.names);
    this.names = names;
    if (this.#request.sortTarget === SortTarget.KEY) return;
    const numbers = new Float64Array(capacity);
    numbers.set(this.#numbers);
    this.#numbers = numbers;
  }

  #readPart(pace: Pace): ReadPart {
    const { view, reader, at, changes } = this.#source;
    const { names } = this;
    const slotOf = (row: number): Slot => view.slotOf(names[row]! as KeyName, at, changes);
    const lengthOf = (slot: Slot, from: number, bytesMax: number): number =>
      Math.max(0, Math.min(bytesMax, view.valueLengthOf(slot) - from));
    return (row, from, bytesMax) => {
      const slot = slotOf(row);
      try {
        return reader.readValue(
          view.fileOf(slot),
          view.offsetOf(slot) + from,
          lengthOf(slot, from, bytesMax),
        );
      } catch (error) {
        const cold = asCold(error);
        for (let next = row + 1; next < Math.min(this.length, row + ROWS_AHEAD); next++) {
          const other = slotOf(next);
          if (!cold.add(view.fileOf(other), view.offsetOf(other) + from, lengthOf(other, from, bytesMax)))
            break;
        }
        if (pace === UNPACED) throw cold;
        pace.cold = cold;
        return undefined;
      }
    };
  }
}

function numberOf(view: ReadView, slot: Slot, target: number): number {
  switch (target) {
    case SortTarget.VERSION:
      return view.versionOf(slot);
    case SortTarget.CREATE:
      return view.createRevisionOf(slot);
    case SortTarget.MOD:
      return view.mainOf(slot);
    case SortTarget.VALUE:
      // The value's place, until it has a rank. Only the order of reads depends on it, so it need not be exact.
      return Math.floor((view.fileOf(slot) * USUAL_FILE_BYTES + view.offsetOf(slot)) / PLACE_BYTES);
    default:
      return 0;
  }
}
