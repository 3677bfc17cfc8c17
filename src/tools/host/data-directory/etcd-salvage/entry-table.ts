// The positions of the readable entries of etcd's WAL. A WAL can have millions of entries, so it keeps twelve bytes for
// each, and reads an entry's data only when it is asked for.
import { lowerBound } from "../../../../base/lower-bound.ts";
import type { ByteSource } from "../../../../storage/bbolt/reader.ts";
import type { Entry } from "../../../../wire/generated/raftpb.ts";

/** `data` is at `offset` of the segment with this position in `ReadableLog.segments`. */
export type LoggedEntry = Entry & { readonly segment: number; readonly offset: number };

/** Consecutive entries of one term and segment. `row` is that of the first. */
type Run = { readonly row: number; readonly term: number; readonly segment: number; count: number };

/** A row has the offset and the length of the entry's data, and its type. */
const ROW_WORDS = 3;

export class EntryTable {
  readonly #segments: readonly ByteSource[];
  readonly #runs: Run[] = [];
  /** The first index of each run. */
  readonly #firsts: number[] = [];
  #words = new Uint32Array(1024 * ROW_WORDS);

  constructor(segments: readonly ByteSource[]) {
    this.#segments = segments;
  }

  /** The index must be above all others. */
  add({ index, term, type, data }: Entry, segment: number, offset: number): void {
    const run = this.#runs.at(-1);
    const row = run === undefined ? 0 : run.row + run.count;
    if (run?.term === term && run.segment === segment && this.#firsts.at(-1)! + run.count === index)
      run.count++;
    else {
      this.#runs.push({ row, term, segment, count: 1 });
      this.#firsts.push(index);
    }
    if (row * ROW_WORDS === this.#words.length) {
      const grown = new Uint32Array(2 * this.#words.length);
      grown.set(this.#words);
      this.#words = grown;
    }
    this.#words[row * ROW_WORDS] = offset;
    this.#words[row * ROW_WORDS + 1] = data.length;
    this.#words[row * ROW_WORDS + 2] = type;
  }

  dropFrom(index: number): void {
    this.#runs.length = this.#firsts.length = lowerBound(this.#firsts, index);
    const run = this.#runs.at(-1);
    if (run !== undefined) run.count = Math.min(run.count, index - this.#firsts.at(-1)!);
  }

  has(index: number): boolean {
    return this.#runOf(index) >= 0;
  }

  termOf(index: number): number | undefined {
    return this.#runs[this.#runOf(index)]?.term;
  }

  /** The entry must exist. */
  get(index: number): LoggedEntry {
    const at = this.#runOf(index);
    const { row, term, segment } = this.#runs[at]!;
    const word = (row + index - this.#firsts[at]!) * ROW_WORDS;
    const offset = this.#words[word]!;
    const data = this.#segments[segment]!.read(offset, this.#words[word + 1]!);
    return { index, term, type: this.#words[word + 2] as Entry["type"], data, segment, offset };
  }

  /** The first index above `index`. */
  after(index: number): number | undefined {
    return this.has(index + 1) ? index + 1 : this.#firsts[lowerBound(this.#firsts, index + 1)];
  }

  /** The last entry that follows `index` without a gap, or `index` itself. */
  endAfter(index: number): number {
    let end = index;
    for (let at = this.#runOf(index + 1); at >= 0 && this.#firsts[at]! <= end + 1; at++)
      end = this.#firsts[at]! + this.#runs[at]!.count - 1;
    return end;
  }

  /** The first entry that precedes `index` without a gap. The entry `index` must exist. */
  startBefore(index: number): number {
    let first = index;
    while (this.has(first - 1)) first = this.#firsts[this.#runOf(first - 1)]!;
    return first;
  }

  /** The entries above `after` up to `last`, also across gaps. */
  *between(after = 0, last: number = Number.POSITIVE_INFINITY): Generator<LoggedEntry> {
    for (let at = this.after(after); at !== undefined && at <= last; at = this.after(at)) yield this.get(at);
  }

  /** The position of the run with this entry, or -1. */
  #runOf(index: number): number {
    const at = lowerBound(this.#firsts, index + 1) - 1;
    return at >= 0 && index < this.#firsts[at]! + this.#runs[at]!.count ? at : -1;
  }
}
