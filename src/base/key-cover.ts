// Counts how many intervals cover each key of a fixed set, in logarithmic time per update and query. It is used to find
// overlaps between the puts of a transaction and its other operations, which can number hundreds of thousands.
import { goSortSteps } from "./go/sort.ts";
import { isOpenEnd, isSingleKey, type Key, keyFromBytes, type RangeEnd } from "./key.ts";
import { lowerBound } from "./lower-bound.ts";
import type { Pace, Steps } from "./pace.ts";

/** The index range [from, to) in the sorted keys. */
export type KeyIndexRange = { readonly from: number; readonly to: number };

/**
 * The cost, in steps (see pace.ts), of one operation on a key: converting it, finding it, or counting the intervals
 * that cover it.
 */
export const COVER_STEPS = 8;

export function* newKeyCover(keys: readonly Uint8Array[], pace: Pace): Steps<KeyCover> {
  const sorted: Key[] = [];
  for (const key of keys) {
    sorted.push(keyFromBytes(key));
    pace.left -= COVER_STEPS;
    if (pace.left <= 0) yield;
  }
  const less = (i: number, j: number): boolean => sorted[i]! < sorted[j]!;
  const swap = (i: number, j: number): void => {
    const key = sorted[i]!;
    sorted[i] = sorted[j]!;
    sorted[j] = key;
  };
  yield* goSortSteps({ less, swap }, sorted.length, pace);
  return new KeyCover(sorted);
}

export class KeyCover {
  readonly #sorted: readonly Key[];
  /** A Fenwick tree of the differences between the counts of adjacent keys. */
  readonly #tree: number[];

  constructor(sorted: readonly Key[]) {
    this.#sorted = sorted;
    this.#tree = new Array<number>(sorted.length + 1).fill(0);
  }

  /** Returns the indexes of the keys in a request's range. A single key matches only the first of any duplicates. */
  indexesOf(key: Uint8Array, end: RangeEnd): KeyIndexRange {
    const start = keyFromBytes(key);
    const from = lowerBound(this.#sorted, start);
    if (isSingleKey(end)) return { from, to: this.#sorted[from] === start ? from + 1 : from };
    const to = isOpenEnd(end) ? this.#sorted.length : lowerBound(this.#sorted, keyFromBytes(end));
    return { from, to: Math.max(from, to) };
  }

  /** Adds an interval, or with a `count` of −1 removes it. */
  add({ from, to }: KeyIndexRange, count: 1 | -1): void {
    const tree = this.#tree;
    for (let i = from + 1; i < tree.length; i += i & -i) tree[i]! += count;
    for (let i = to + 1; i < tree.length; i += i & -i) tree[i]! -= count;
  }

  isCovered(keyIndex: number): boolean {
    let count = 0;
    for (let i = keyIndex + 1; i > 0; i -= i & -i) count += this.#tree[i]!;
    return count > 0;
  }
}
