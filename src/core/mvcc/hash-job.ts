// Computes HashKV at one revision in slices, like etcd's hashByRev. While a job is active no row is removed or moved,
// so the hash covers the state at its start; writes continue. The caller must run a job to completion or cancel it.
import { assert } from "../../base/assert.ts";
import type { Compactor } from "./compactor.ts";
import type { Slot, SlotView, ValueReader } from "./contract.ts";
import { type KeyValueHash, KeyValueHasher } from "./key-value-hash.ts";
import { CHUNK_BITS, CHUNK_MASK, KEY, NEXT, PREVIOUS, ROW_WORDS } from "./row-table.ts";
import type { Tables } from "./tables.ts";

const PREFETCHED_ROWS = 64;

export interface HashJob {
  /** Processes about `rowsMax` rows. Returns true when `result` is set. */
  step(rowsMax: number, values: ValueReader): boolean;
  readonly result: KeyValueHash | undefined;
  /** Stops the job. No effect on a finished one. */
  cancel(): void;
}

/** A hash that is already known from a compaction. */
export class KnownHash implements HashJob {
  readonly result: KeyValueHash;

  constructor(result: KeyValueHash) {
    this.result = result;
  }

  step(): boolean {
    return true;
  }

  cancel(): void {}
}

/** If a step throws because a value is unreadable, the next step continues with that value. */
export class RunningHash implements HashJob {
  result: KeyValueHash | undefined = undefined;
  readonly #tables: Tables;
  readonly #compactor: Compactor;
  readonly #hasher: KeyValueHasher;
  readonly #revision: number;
  readonly #compacted: number;
  #index = 0;
  #row = 0;
  #holding = true;

  constructor(tables: Tables, view: SlotView, compactor: Compactor, revision: number) {
    this.#tables = tables;
    this.#compactor = compactor;
    this.#revision = revision;
    this.#compacted = compactor.compacted;
    this.#hasher = new KeyValueHasher(tables.checksums, view, compactor.compacted, revision);
    compactor.holds++;
  }

  step(rowsMax: number, values: ValueReader): boolean {
    if (this.result !== undefined) return true;
    assert(this.#holding, "a cancelled hash job is not continued");
    const { rows } = this.#tables;
    let left = rowsMax;
    while (left > 0) {
      const chunk = rows.order[this.#index];
      if (chunk === undefined) return this.#finish();
      const words = rows.words[chunk]!;
      const used = rows.used[chunk]!;
      for (; this.#row < used && left > 0; this.#row++, left--) {
        if (this.#row % PREFETCHED_ROWS === 0)
          this.#prefetchKeys(words, Math.min(used, this.#row + PREFETCHED_ROWS));
        const slot = ((chunk << CHUNK_BITS) | this.#row) as Slot;
        const main = rows.mainOf(slot);
        if (main > this.#revision) return this.#finish();
        if (words[(slot & CHUNK_MASK) * ROW_WORDS + KEY] === 0) continue;
        left -= this.#visit(slot, main, values);
      }
      if (this.#row < used) return false;
      this.#index++;
      this.#row = 0;
    }
    return false;
  }

  cancel(): void {
    if (!this.#holding) return;
    this.#holding = false;
    this.#compactor.holds--;
  }

  /** The keys of consecutive rows lie all over the memory; see ReadView.prefetch. */
  #prefetchKeys(words: Int32Array, end: number): void {
    const { arena } = this.#tables;
    let sum = 0;
    for (let row = this.#row; row < end; row++) {
      const key = words[row * ROW_WORDS + KEY]!;
      if (key !== 0) sum ^= arena.lengthOf(key);
    }
    this.#tables.prefetched = sum & 1;
  }

  /** Returns the extra cost, in rows. */
  #visit(slot: Slot, main: number, values: ValueReader): number {
    const { rows } = this.#tables;
    const next = rows.word(slot, NEXT) as Slot;
    const nextMain = next === -1 ? Number.POSITIVE_INFINITY : rows.mainOf(next);
    const tombstone = rows.isTombstone(slot);
    const compacted = this.#compacted;
    // Skip rows that a running compaction will remove, or that are kept only because of a pin.
    if (nextMain <= compacted || (tombstone && main < compacted)) return 0;
    const kept = !tombstone && nextMain > this.#revision && !this.#isRecreated(slot, main);
    return this.#hasher.write(slot, kept, values);
  }

  /** If the hashed revision deletes a key and then puts it, etcd's keyIndex.keep sees only the tombstone. */
  #isRecreated(slot: Slot, main: number): boolean {
    if (main !== this.#revision || main === this.#compacted) return false;
    const { rows } = this.#tables;
    const previous = rows.word(slot, PREVIOUS) as Slot;
    return previous !== -1 && rows.mainOf(previous) === main && rows.isTombstone(previous);
  }

  #finish(): boolean {
    this.result = this.#hasher.result();
    this.cancel();
    return true;
  }
}
