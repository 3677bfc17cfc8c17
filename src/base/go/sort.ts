// Adapted from Go's sort.Sort (Copyright The Go Authors, BSD-3-Clause, see NOTICE). It must leave equal elements in
// Go's order, because the replicated permissions of a role depend on that order. Long inputs are sorted in steps, see
// pace.ts.
import { finish, type Pace, type Steps, UNPACED } from "../pace.ts";

/** The elements to sort, by position from 0. */
export interface Sortable {
  less(i: number, j: number): boolean;
  swap(i: number, j: number): void;
}

/** Up to this length insertion sort is fastest. */
const INSERTION_MAX = 12;
/** Average number of comparisons per element in an insertion sort of up to INSERTION_MAX elements. */
const INSERTION_COST = 3;
/**
 * From this length on, the pivot is a median of medians, and a few misplaced elements are shifted into place.
 */
const LONG = 50;
/** If more elements than this are misplaced, the range is partitioned instead of shifting them into place. */
const SHIFTS_MAX = 5;
/** The number of swaps that choosing a pivot takes if the range is in descending order. */
const PIVOT_SWAPS_MAX = 12;

/** The elements of a partition between two looks at the pace. */
const SCAN_STEPS = 256;

/** Sorts positions 0 to `length` of `data` in ascending order. Not stable; O(n log n) comparisons. */
export function goSort(data: Sortable, length: number): void {
  finish(goSortSteps(data, length, UNPACED));
}

/** Like goSort, but yields periodically (see pace.ts). `data` must not change between steps. */
export function* goSortSteps(data: Sortable, length: number, pace: Pace): Steps<void> {
  if (length > 1) yield* sortRange(data, 0, length, bitLength(length), pace);
}

/** Sorts positions `from` up to `to`. Switches to heapsort after `badPivots` uneven partitions. */
function* sortRange(data: Sortable, from: number, to: number, badPivots: number, pace: Pace): Steps<void> {
  let start = from;
  let end = to;
  let balanced = true;
  let partitioned = true;
  for (;;) {
    const length = end - start;
    if (length <= INSERTION_MAX) {
      insertionSort(data, start, end);
      pace.left -= length * INSERTION_COST;
      if (pace.left <= 0) yield;
      return;
    }
    if (badPivots === 0) {
      yield* heapSort(data, start, end, pace);
      return;
    }
    if (!balanced) {
      breakPatterns(data, start, end);
      badPivots--;
    }
    const choice = yield* choosePivot(data, start, end, pace);
    if (balanced && partitioned && choice.ascending && (yield* shiftStrays(data, start, end, pace))) return;
    // The element before this range is an earlier pivot. If it equals the new pivot, no element in the range is
    // smaller.
    if (start > 0 && !data.less(start - 1, choice.pivot)) {
      start = yield* passEqual(data, start, end, choice.pivot, pace);
      continue;
    }
    const { middle, untouched } = yield* partition(data, start, end, choice.pivot, pace);
    partitioned = untouched;
    const left = middle - start;
    const right = end - middle;
    balanced = Math.min(left, right) >= Math.floor(length / 8);
    if (left < right) {
      yield* sortRange(data, start, middle, badPivots, pace);
      start = middle + 1;
    } else {
      yield* sortRange(data, middle + 1, end, badPivots, pace);
      end = middle;
    }
  }
}

function insertionSort(data: Sortable, start: number, end: number): void {
  for (let i = start + 1; i < end; i++) {
    for (let j = i; j > start && data.less(j, j - 1); j--) data.swap(j, j - 1);
  }
}

function* heapSort(data: Sortable, start: number, end: number, pace: Pace): Steps<void> {
  const length = end - start;
  const levels = bitLength(length);
  for (let i = (length - 1) >> 1; i >= 0; i--) {
    siftDown(data, start, i, length);
    pace.left -= levels;
    if (pace.left <= 0) yield;
  }
  for (let i = length - 1; i >= 0; i--) {
    data.swap(start, start + i);
    siftDown(data, start, 0, i);
    pace.left -= levels;
    if (pace.left <= 0) yield;
  }
}

function siftDown(data: Sortable, start: number, top: number, length: number): void {
  let root = top;
  for (let child = 2 * root + 1; child < length; child = 2 * root + 1) {
    if (child + 1 < length && data.less(start + child, start + child + 1)) child++;
    if (!data.less(start + root, start + child)) return;
    data.swap(start + root, start + child);
    root = child;
  }
}

/** Moves smaller elements before the pivot. `untouched` is true if no element had to move. */
function* partition(
  data: Sortable,
  start: number,
  end: number,
  pivot: number,
  pace: Pace,
): Steps<{ middle: number; untouched: boolean }> {
  data.swap(start, pivot);
  const scan: Scan = { i: start + 1, j: end - 1, untouched: true };
  while (scan.i <= scan.j) {
    const before = scan.j - scan.i;
    advance(data, start, scan);
    pace.left -= before - (scan.j - scan.i);
    if (pace.left <= 0) yield;
  }
  data.swap(scan.j, start);
  return { middle: scan.j, untouched: scan.untouched };
}

/** The elements before `i` are smaller than the pivot, and those after `j` are not. */
type Scan = { i: number; j: number; untouched: boolean };

/**
 * Goes on for about `SCAN_STEPS` elements. Inside the generator, V8 would compile this loop during the first long range,
 * and then leave that code with a deoptimization at the end of every later one.
 */
function advance(data: Sortable, pivot: number, scan: Scan): void {
  let { i, j } = scan;
  const rest = Math.max(0, j - i - SCAN_STEPS);
  while (j - i >= rest) {
    if (data.less(i, pivot)) i++;
    else {
      while (j - i >= rest && !data.less(j, pivot)) j--;
      if (j - i < rest) break;
      data.swap(i++, j--);
      scan.untouched = false;
    }
  }
  scan.i = i;
  scan.j = j;
}

/**
 * Moves elements equal to the pivot to the front; the pivot is the smallest element of the range. Returns the position
 * of the first larger element.
 */
function* passEqual(data: Sortable, start: number, end: number, pivot: number, pace: Pace): Steps<number> {
  data.swap(start, pivot);
  let i = start + 1;
  let j = end - 1;
  for (;;) {
    while (i <= j && !data.less(start, i)) {
      i++;
      if (--pace.left <= 0) yield;
    }
    while (i <= j && data.less(start, j)) {
      j--;
      if (--pace.left <= 0) yield;
    }
    if (i > j) return i;
    data.swap(i++, j--);
  }
}

/**
 * Shifts a few misplaced elements of a long range into place. Returns false when there are too many, or the
 * range is short.
 */
function* shiftStrays(data: Sortable, start: number, end: number, pace: Pace): Steps<boolean> {
  let i = start + 1;
  for (let shifted = 0; shifted < SHIFTS_MAX; shifted++) {
    while (i < end && !data.less(i, i - 1)) {
      i++;
      if (--pace.left <= 0) yield;
    }
    if (i === end) return true;
    if (end - start < LONG) return false;
    data.swap(i, i - 1);
    if (i - start >= 2) {
      for (let j = i - 1; j > 0 && data.less(j, j - 1); j--) {
        data.swap(j, j - 1);
        if (--pace.left <= 0) yield;
      }
    }
    for (let j = i + 1; j < end && data.less(j, j - 1); j++) {
      data.swap(j, j - 1);
      if (--pace.left <= 0) yield;
    }
  }
  return false;
}

/**
 * Breaks up patterns by swapping three elements near the middle with pseudo-random others, chosen from the range's
 * length alone.
 */
function breakPatterns(data: Sortable, start: number, end: number): void {
  const length = end - start;
  const middle = start + Math.floor(length / 4) * 2;
  const mask = BigInt(2 ** bitLength(length) - 1);
  let random = BigInt(length);
  for (let i = middle - 1; i <= middle + 1; i++) {
    random = xorshift(random);
    const other = Number(random & mask);
    data.swap(i, start + (other >= length ? other - length : other));
  }
}

/** Marsaglia's generator with the shifts 13, 7, 17. */
function xorshift(state: bigint): bigint {
  let x = BigInt.asUintN(64, state ^ (state << 13n));
  x ^= x >> 7n;
  return BigInt.asUintN(64, x ^ (x << 17n));
}

/**
 * Chooses a median as pivot, and reverses a range that seems to be descending. `ascending` is true if the range seems
 * to be sorted.
 */
function* choosePivot(
  data: Sortable,
  start: number,
  end: number,
  pace: Pace,
): Steps<{ pivot: number; ascending: boolean }> {
  const length = end - start;
  const quarter = Math.floor(length / 4);
  const medians = new Medians(data);
  const around = (i: number) => (length >= LONG ? medians.of(i - 1, i, i + 1) : i);
  const pivot = medians.of(around(start + quarter), around(start + quarter * 2), around(start + quarter * 3));
  if (medians.swaps < PIVOT_SWAPS_MAX) return { pivot, ascending: medians.swaps === 0 };
  for (let i = start, j = end - 1; i < j; i++, j--) {
    data.swap(i, j);
    if (--pace.left <= 0) yield;
  }
  return { pivot: end - 1 - (pivot - start), ascending: true };
}

class Medians {
  /** Number of pairs that were out of order. */
  swaps = 0;
  readonly #data: Sortable;

  constructor(data: Sortable) {
    this.#data = data;
  }

  /** Returns which of three positions has the middle element. */
  of(a: number, b: number, c: number): number {
    let low = a;
    let middle = b;
    if (this.#descend(low, middle)) [low, middle] = [middle, low];
    if (this.#descend(middle, c)) middle = c;
    return this.#descend(low, middle) ? low : middle;
  }

  #descend(first: number, second: number): boolean {
    const descend = this.#data.less(second, first);
    if (descend) this.swaps++;
    return descend;
  }
}

function bitLength(n: number): number {
  return 32 - Math.clz32(n);
}
