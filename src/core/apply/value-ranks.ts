// Ranks values by byte order, for ranges sorted by value; equal values get equal ranks. Values are never copied whole.
// For each group of rows, the common prefix is skipped, and the values are then compared in place, six bytes at a time.
import { compareBytes, copyBytes } from "../../base/bytes.ts";
import { goSortSteps, type Sortable } from "../../base/go/sort.ts";
import type { Pace, Steps } from "../../base/pace.ts";

/**
 * Reads up to `bytesMax` bytes of a row's value, starting at `from`. The result is a view, valid until the
 * next call. Undefined means that the caller must yield, and then ask again.
 */
export type ReadPart = (row: number, from: number, bytesMax: number) => Uint8Array | undefined;

/**
 * This many bytes are packed into one number: six digits of base 257 are exact in a double. Digit 0 marks the end of
 * the value.
 */
const HEAD_BYTES = 6;
const BASE = 257;
/**
 * Bytes compared at a time to find the common prefix of a group of values. The number doubles whenever all compared
 * bytes are equal.
 */
const COMMON_BYTES = 64;
const COMMON_BYTES_MAX = 16 << 10;
/**
 * Costs, in units of one numeric comparison: the cost of one read from a value, and the number of bytes compared per
 * unit.
 */
const READ_COST = 8;
const BYTES_PER_COST = 32;
const PLACE_COST = 3;
/** Rows that are ranked between two looks at the pace. */
const RANKED_ROWS = 256;
/** The values of fewer rows are seldom neighbours in the log. */
const PLACED_ROWS_MIN = 1024;

/** Numbers and their rows, sorted together. */
export class Column implements Sortable {
  readonly #numbers: Float64Array;
  readonly #rows: Int32Array;
  readonly #from: number;

  constructor(numbers: Float64Array, rows: Int32Array, from = 0) {
    this.#numbers = numbers;
    this.#rows = rows;
    this.#from = from;
  }

  less(i: number, j: number): boolean {
    return this.#numbers[this.#from + i]! < this.#numbers[this.#from + j]!;
  }

  swap(i: number, j: number): void {
    const numbers = this.#numbers;
    const rows = this.#rows;
    const a = this.#from + i;
    const b = this.#from + j;
    const number = numbers[a]!;
    numbers[a] = numbers[b]!;
    numbers[b] = number;
    const row = rows[a]!;
    rows[a] = rows[b]!;
    rows[b] = row;
  }
}

/** Ranks the values of rows 0 to `length`. `placeOf` numbers the page of the log that holds a row's value. */
export function* rankValues(
  length: number,
  read: ReadPart,
  placeOf: (row: number) => number,
  pace: Pace,
): Steps<Float64Array> {
  const ranks = new Float64Array(length);
  const heads = new Float64Array(length);
  const rows = new Int32Array(length).map((_, i) => i);
  // Groups of rows with equal bytes so far: start, end, and the number of bytes known to be equal.
  const groups = length > 0 ? [0, length, 0] : [];
  while (groups.length > 0) {
    const known = groups.pop()!;
    const end = groups.pop()!;
    const begin = groups.pop()!;
    const group = { rows, heads, begin, end };
    if (end - begin >= PLACED_ROWS_MIN) yield* sortByPlace(group, placeOf, pace);
    const from = yield* readHeads(group, known, read, pace);
    yield* goSortSteps(new Column(heads, rows, begin), end - begin, pace);
    const tied = (first: number, last: number): void => void groups.push(first, last, from + HEAD_BYTES);
    for (let at = begin; at < end; at += RANKED_ROWS) {
      pace.left -= rankHeads(group, at, ranks, tied);
      if (pace.left <= 0) yield;
    }
  }
  return ranks;
}

/**
 * Ranks some sorted rows by their heads, and reports each run of equal heads whose values go on. Returns the number of
 * rows. This is no generator, for the reason given in go/sort.ts.
 */
function rankHeads(
  { rows, heads, begin, end }: Group,
  at: number,
  ranks: Float64Array,
  tied: (begin: number, end: number) => void,
): number {
  const to = Math.min(end, at + RANKED_ROWS);
  for (let i = at; i < to; i++) {
    const head = heads[i]!;
    const first = i > begin && heads[i - 1] === head ? ranks[rows[i - 1]!]! : i;
    ranks[rows[i]!] = first;
    if (first < i && (i + 1 === end || heads[i + 1] !== head) && head % BASE !== 0) tied(first | 0, i + 1);
  }
  return to - at;
}

type Group = {
  readonly rows: Int32Array;
  readonly heads: Float64Array;
  readonly begin: number;
  readonly end: number;
};

/**
 * In the order of the log, one read serves many values. This is a counting sort with as many buckets as rows, so distant
 * places may share a bucket. Few do if the values are close enough to gain.
 */
function* sortByPlace(
  { rows, heads, begin, end }: Group,
  placeOf: (row: number) => number,
  pace: Pace,
): Steps<void> {
  const count = end - begin;
  const starts = new Int32Array(count + 1);
  for (let i = begin; i < end; i++) {
    heads[i] = rows[i]!;
    starts[(placeOf(rows[i]!) % count) + 1]!++;
    pace.left -= PLACE_COST;
    if (pace.left <= 0) yield;
  }
  for (let bucket = 1; bucket < count; bucket++) {
    starts[bucket]! += starts[bucket - 1]!;
    if (--pace.left <= 0) yield;
  }
  for (let i = begin; i < end; i++) {
    rows[begin + starts[placeOf(heads[i]!) % count]!++] = heads[i]!;
    pace.left -= PLACE_COST;
    if (pace.left <= 0) yield;
  }
}

/**
 * Finds the first offset, at or after `known`, at which the values of a group may differ, and sets their heads from there.
 * Reading a value is the main cost, so one read serves both, except for the rows before the one that decides the offset.
 */
function* readHeads(
  { rows, heads, begin, end }: Group,
  known: number,
  read: ReadPart,
  pace: Pace,
): Steps<number> {
  let from = known;
  let staleEnd = begin + 1;
  for (let bytes = COMMON_BYTES; ; bytes = Math.min(2 * bytes, COMMON_BYTES_MAX)) {
    const first = copyBytes(
      read(rows[begin]!, from, bytes) ?? (yield* readLater(read, rows[begin]!, from, bytes)),
    );
    let common = first.length;
    for (let i = begin + 1; i < end; i++) {
      const wanted = common + HEAD_BYTES;
      const other = read(rows[i]!, from, wanted) ?? (yield* readLater(read, rows[i]!, from, wanted));
      const equal = commonLength(first, other, Math.min(common, other.length));
      if (equal < common) staleEnd = i;
      common = equal;
      heads[i] = headOf(other, common);
      pace.left -= READ_COST + equal / BYTES_PER_COST;
      if (pace.left <= 0) yield;
    }
    from += common;
    if (common < bytes) break;
  }
  for (let i = begin; i < staleEnd; i++) {
    const part = read(rows[i]!, from, HEAD_BYTES) ?? (yield* readLater(read, rows[i]!, from, HEAD_BYTES));
    heads[i] = headOf(part, 0);
    pace.left -= READ_COST;
    if (pace.left <= 0) yield;
  }
  return from;
}

function commonLength(a: Uint8Array, b: Uint8Array, max: number): number {
  // The native comparison is much faster for long byte ranges, but does not report where they differ.
  if (max > COMMON_BYTES && compareBytes(a.subarray(0, max), b.subarray(0, max)) === 0) return max;
  let equal = 0;
  while (equal < max && a[equal] === b[equal]) equal++;
  return equal;
}

function* readLater(read: ReadPart, row: number, from: number, bytesMax: number): Steps<Uint8Array> {
  for (;;) {
    yield;
    const part = read(row, from, bytesMax);
    if (part !== undefined) return part;
  }
}

function headOf(bytes: Uint8Array, from: number): number {
  let head = 0;
  for (let i = from; i < from + HEAD_BYTES; i++) head = head * BASE + (i < bytes.length ? bytes[i]! + 1 : 0);
  return head;
}
