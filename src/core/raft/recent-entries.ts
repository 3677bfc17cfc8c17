// A cache of the most recently stored entries, kept until they are applied. Entries are usually committed soon after
// they are stored, so the cache avoids reading them back from disk. Every cached entry is also in Storage, so
// raft-log.ts can safely clear the cache at any time.
import { type Entry, NO_ENTRIES } from "./message.ts";
import { countWithin, payloadsSize } from "./sizes.ts";

/**
 * Maximum number of cached entries. When a quorum is slow, entries beyond this are read from disk instead.
 */
const RECENT_MAX = 16_384;

export class RecentEntries {
  #entries: readonly Entry[] = NO_ENTRIES;
  /** entries[i] has index offset + i. */
  #offset = 0;
  #bytes = 0;
  readonly #bytesMax: number;

  constructor(bytesMax: number = Number.POSITIVE_INFINITY) {
    this.#bytesMax = bytesMax;
  }

  /**
   * Appends a batch to the cache if it directly follows the cached entries and there is space. Otherwise the batch
   * replaces the cached entries.
   */
  keep(entries: readonly Entry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    const kept = this.#entries;
    const follows = kept.length > 0 && this.#offset + kept.length === first.index;
    const bytes = payloadsSize(entries);
    if (follows && kept.length + entries.length <= RECENT_MAX && this.#bytes + bytes <= this.#bytesMax) {
      this.#bytes += bytes;
      this.#entries = kept.concat(entries);
      return;
    }
    this.#bytes = bytes;
    this.#entries = entries;
    this.#offset = first.index;
  }

  drop(): void {
    this.#entries = NO_ENTRIES;
  }

  dropApplied(applied: number): void {
    const done = applied + 1 - this.#offset;
    if (this.#entries.length === 0 || done <= 0) return;
    if (done >= this.#entries.length) this.drop();
    else {
      for (let i = 0; i < done; i++) this.#bytes -= this.#entries[i]!.data.length;
      this.#entries = this.#entries.slice(done);
      this.#offset += done;
    }
  }

  /** Returns what Storage.entries() would, or undefined if the range is not cached. */
  slice(low: number, high: number, bytesMax: number): readonly Entry[] | undefined {
    if (low < this.#offset || high > this.#offset + this.#entries.length) return undefined;
    const from = low - this.#offset;
    const count = countWithin(this.#entries, from, high - low, bytesMax);
    return count === this.#entries.length ? this.#entries : this.#entries.slice(from, from + count);
  }
}
