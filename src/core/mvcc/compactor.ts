// Runs compactions in slices, one at a time in request order. The compacted revision changes immediately; the rows are
// removed later, a few per call, between writes. The compactor keeps pinned rows, computes etcd's compaction hash,
// merges sparse chunks, and then packs the keys. It pauses while a hash, a checkpoint or a hold is active.
import { assert } from "../../base/assert.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { Slot, SlotView, ValueReader } from "./contract.ts";
import type { KeyId } from "./key-entry.ts";
import { KeyPacker } from "./key-packer.ts";
import { CompactionHashes, KeyValueHasher } from "./key-value-hash.ts";
import { Pins } from "./pins.ts";
import { MEMORY_BYTES } from "./prefix-sizes.ts";
import { CHUNK_BITS, CHUNK_MASK, KEY, NEXT, PREVIOUS, ROW_WORDS } from "./row-table.ts";
import type { Tables } from "./tables.ts";

/** etcd's value for "never compacted". */
const NEVER = -1;

/** Removing a key from the tree, the hash table and the key arena costs about as much as reading this many rows. */
const KEY_COST = 5;

type Job = {
  readonly revision: number;
  /** False if the pass only removes rows that an earlier pass kept because of a pin. */
  readonly compacts: boolean;
  /** Undefined if this pass computes no hash. */
  readonly hasher: KeyValueHasher | undefined;
};

/** The tombstones of the compacted revision itself, which a watch from that revision still gets. */
export type KeptTombstones = {
  readonly count: number;
  /** Their estimated share of the index, if there was no later revision at which to compact again. Otherwise 0. */
  readonly share: number;
};

export class Compactor {
  readonly pins = new Pins();
  readonly hashes = new CompactionHashes();
  /** etcd's compactMainRev. Reads below this revision fail. */
  compacted = NEVER;
  scheduled = NEVER;
  finished = NEVER;
  /** Number of active hashes, checkpoints and holds, during which no row may be removed. */
  holds = 0;
  /** Number of active checkpoints, during which no value may be relocated either. */
  checkpoints = 0;
  /** The rows that the newest pass has kept because of pins, and the bytes of their keys and values. */
  pinnedRows = 0;
  pinnedBytes = 0;
  /** As of the last complete pass. */
  kept: KeptTombstones = { count: 0, share: 0 };
  /** The tombstones that the current pass has kept. */
  #tombstonesSeen = 0;
  /** The estimated memory of the rows that the current pass has kept, and of the tombstones among them. */
  #bytesSeen = 0;
  #tombstoneBytesSeen = 0;
  readonly #tables: Tables;
  readonly #view: SlotView;
  readonly #packer: KeyPacker;
  readonly #queue: Job[] = [];
  readonly #moved: (key: KeyId, to: Slot) => void;
  #job: Job | undefined = undefined;
  /** Position of the current pass: the index of the chunk in revision order, and the row within that chunk. */
  #index = 0;
  #row = 0;
  /** True if the last pass had to keep pinned rows. */
  #leftover = false;
  /** The number of pins that had been released when that pass ran. */
  #releasesSeen = 0;

  constructor(tables: Tables, view: SlotView) {
    this.#tables = tables;
    this.#view = view;
    this.#packer = new KeyPacker(tables);
    this.#moved = (key, to) => tables.arena.setNewest(key, to);
  }

  /** Validates in etcd's order: the "compacted" error takes precedence. */
  compact(revision: number): EtcdError | undefined {
    if (revision <= this.compacted) return errors.compacted;
    if (revision > this.#tables.current) return errors.futureRevision;
    const previousCompleted = this.scheduled === this.finished;
    const previous = this.compacted;
    this.compacted = revision;
    this.scheduled = revision;
    const hasher = previousCompleted
      ? new KeyValueHasher(this.#tables.checksums, this.#view, previous, revision)
      : undefined;
    this.#queue.push({ revision, compacts: true, hasher });
    return undefined;
  }

  /**
   * Restores the state after a restart, as in etcd: the finished compaction stays in effect, and an interrupted one
   * runs again without computing a hash.
   */
  restore(finished: number, scheduled: number): void {
    this.compacted = finished;
    this.finished = finished;
    this.scheduled = Math.max(finished, scheduled);
    // The checkpoint may contain compacted rows that were kept for pins. The pins no longer exist, so another pass must
    // remove those rows.
    this.#leftover = finished !== NEVER;
    this.#releasesSeen = -1;
    if (scheduled > finished)
      assert(this.compact(scheduled) === undefined, "a scheduled compaction is not in the future");
  }

  get hasWork(): boolean {
    const hasPass = this.#job !== undefined || this.#queue.length > 0 || this.#needsSweep();
    return hasPass || this.#packer.hasWork || this.#hasUnusedForwarding();
  }

  /**
   * Processes about `rowsMax` rows. Returns true when nothing is left to do. Without `values` no hash is
   * computed.
   */
  slice(rowsMax: number, values: ValueReader | undefined): boolean {
    if (this.holds > 0) return !this.hasWork;
    if (this.#hasUnusedForwarding()) {
      this.#tables.arena.drain.stopForwarding();
      this.#packer.begin();
    }
    let left = rowsMax;
    while (left > 0) {
      // Packing goes first, because on a busy member the passes may follow each other without a pause.
      if (this.#job === undefined && this.#packer.hasWork) {
        left -= this.#packer.step(this.pins.size > 0);
        continue;
      }
      if (this.#job === undefined && !this.#begin(values !== undefined)) return true;
      // Without `values` this slice's rows cannot be hashed, so abandon the hash.
      if (values === undefined && this.#job!.hasher !== undefined)
        this.#job = { ...this.#job!, hasher: undefined };
      left = this.#advance(this.#job!, left, values);
    }
    return !this.hasWork;
  }

  /** A reader may pass its KeyNames on to a later pin, so the old ids are needed until there is no pin at all. */
  #hasUnusedForwarding(): boolean {
    return this.#tables.arena.drain.isForwarding && this.pins.size === 0;
  }

  #needsSweep(): boolean {
    return this.#leftover && this.pins.releases !== this.#releasesSeen;
  }

  #begin(hashing: boolean): boolean {
    const queued = this.#queue.shift();
    if (queued !== undefined) this.#job = hashing ? queued : { ...queued, hasher: undefined };
    else if (this.#needsSweep()) this.#job = { revision: this.finished, compacts: false, hasher: undefined };
    else return false;
    this.#index = 0;
    this.#row = 0;
    this.#leftover = false;
    this.#tombstonesSeen = 0;
    this.#bytesSeen = 0;
    this.#tombstoneBytesSeen = 0;
    this.pinnedRows = 0;
    this.pinnedBytes = 0;
    this.#releasesSeen = this.pins.releases;
    return true;
  }

  /** Processes the current chunk, or a part of it. Returns the slice's remaining row budget. */
  #advance(job: Job, rowsMax: number, values: ValueReader | undefined): number {
    const { rows } = this.#tables;
    if (this.#index >= rows.order.length) {
      this.#finish(job);
      return rowsMax - 1;
    }
    const chunk = rows.order[this.#index]!;
    const words = rows.words[chunk]!;
    const used = rows.used[chunk]!;
    let left = rowsMax;
    while (this.#row < used && left > 0) {
      left--;
      const slot = ((chunk << CHUNK_BITS) | this.#row) as Slot;
      const main = rows.mainOf(slot);
      if (main > job.revision) {
        this.#finish(job);
        return left;
      }
      if (words[(slot & CHUNK_MASK) * ROW_WORDS + KEY] !== 0) left -= this.#visit(job, slot, main, values);
      // Advance only after the visit: if a value is unreadable, the slice fails, and the next slice retries this row
      // without hashing.
      this.#row++;
    }
    if (this.#row < used) return left;
    this.#row = 0;
    return left - this.#finishChunk();
  }

  /** Hashes a row and removes it if it is compacted. Returns the extra cost, in rows. */
  #visit(job: Job, slot: Slot, main: number, values: ValueReader | undefined): number {
    const { rows } = this.#tables;
    const { revision } = job;
    const next = rows.word(slot, NEXT) as Slot;
    const nextMain = next === -1 ? Number.POSITIVE_INFINITY : rows.mainOf(next);
    const tombstone = rows.isTombstone(slot);
    const superseded = nextMain <= revision;
    const gone = superseded || (tombstone && main < revision);
    let cost = 0;
    if (job.hasher !== undefined && values !== undefined) {
      // The hasher skips rows that survive only because of a pin, since etcd would have removed them.
      cost = job.hasher.write(slot, !gone, values);
    }
    if (!gone) {
      this.#countKept(job, slot, tombstone);
      return cost;
    }
    // A tombstone must stay as long as a pin holds older rows of its key, or the deleted key would reappear.
    const held = tombstone ? rows.word(slot, PREVIOUS) !== -1 : this.pins.covers(main, nextMain);
    if (!held) return cost + (this.#tables.dropRow(slot) ? KEY_COST : 1);
    this.#leftover = true;
    this.pinnedRows++;
    this.pinnedBytes += this.#view.keyLengthOf(slot) + rows.lengthOf(slot);
    return cost;
  }

  #countKept(job: Job, slot: Slot, tombstone: boolean): void {
    if (tombstone) this.#tombstonesSeen++;
    if (job.revision !== this.#tables.current) return;
    const bytes = MEMORY_BYTES.row + MEMORY_BYTES.key + this.#view.keyLengthOf(slot);
    this.#bytesSeen += bytes;
    if (tombstone) this.#tombstoneBytesSeen += bytes;
  }

  /**
   * Finishes the chunk at #index: frees the chunk, moves rows from it into the previous chunk, or leaves it. Returns
   * the number of rows moved.
   */
  #finishChunk(): number {
    const { rows } = this.#tables;
    const index = this.#index;
    const chunk = rows.order[index]!;
    if (rows.live[chunk] === 0 && index < rows.order.length - 1) {
      rows.remove(index);
      return 0;
    }
    if (!rows.canMerge(index)) {
      this.#index++;
      return 0;
    }
    const cost = rows.live[rows.order[index - 1]!]! + rows.live[chunk]!;
    if (!rows.merge(index, this.#moved)) this.#index++;
    return cost;
  }

  #finish(job: Job): void {
    this.#job = undefined;
    const isNewest = job.revision === this.#tables.current;
    const share = isNewest ? this.#tombstoneBytesSeen / (this.#bytesSeen || 1) : 0;
    this.kept = { count: this.#tombstonesSeen, share };
    this.#packer.begin();
    if (!job.compacts) return;
    this.finished = job.revision;
    if (job.hasher !== undefined) this.hashes.add(job.hasher.result());
  }
}
