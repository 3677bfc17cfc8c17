// The public types of mvcc. The store holds keys and revisions, never values: a value stays where it was written in the
// log, and the store records its location. The store is independent of time, disks and lease expiry.

import type { Brand, LeaseId, Revision } from "../../base/brand.ts";
import type { RangeEnd } from "../../base/key.ts";
import type { Pin } from "./pins.ts";

/**
 * Identifies a row of the revision table: one put or tombstone of one key. Rows are in revision order. A Slot is valid
 * until the next write, compaction slice or relocation. Do not keep a Slot across turns, unless compaction is on hold
 * (ReadView.hold) or Store.slotEpoch has not changed.
 */
export type Slot = Brand<number, "Slot">;
export const NO_SLOT: Slot = -1 as Slot;

/** The number of a log file (segment or run). Numbers are never reused. An empty value has file number 0. */
export type FileNumber = Brand<number, "FileNumber">;

/** Reads the columns of a row. A row contains only the location of its value; ValueReader reads the value itself. */
export interface SlotView {
  /** A view of the key's bytes. Do not change or keep it. */
  keyOf(slot: Slot): Uint8Array;
  keyLengthOf(slot: Slot): number;
  /** Copies the key's bytes to `into` at `at`, and returns their number. Cheaper than a view. */
  copyKeyOf(slot: Slot, into: Uint8Array, at: number): number;
  mainOf(slot: Slot): Revision;
  subOf(slot: Slot): number;
  isTombstone(slot: Slot): boolean;
  createRevisionOf(slot: Slot): Revision;
  /** Number of puts since the key was created, starting at 1. */
  versionOf(slot: Slot): number;
  leaseOf(slot: Slot): LeaseId;
  fileOf(slot: Slot): FileNumber;
  offsetOf(slot: Slot): number;
  valueLengthOf(slot: Slot): number;
  /** The CRC-32C of the value as a signed word, or NO_CHECKSUM. */
  checksumOf(slot: Slot): number;
}

/** A growable list of slots. Reuse it, so that ranges create no garbage. */
export type SlotList = { slots: Int32Array | Float64Array; length: number };

/**
 * Iterates over the keys that exist at one revision, in key order and in slices. Writes between slices are allowed
 * while the revision is pinned.
 */
export interface RangeCursor {
  /** Whether all slots have been returned. */
  readonly done: boolean;
  /**
   * Appends up to `max` more slots to `out` and returns how many, or 0 at the end. With `keysMax` it reads at most that
   * many keys and may return 0 before the end, so check `done`.
   */
  next(out: SlotList, max: number, keysMax?: number): number;
  /**
   * Moves the cursor back to just after `slot`, so that later slots are returned again. `slot` must have been returned
   * in this turn.
   */
  goBackTo(slot: Slot): void;
  /** The same, but the row itself is also returned again. */
  goBackBefore(slot: Slot): void;
}

/** Identifies a key across turns, unlike a Slot. Valid as long as the key exists at some pinned revision. */
export type KeyName = Brand<number, "KeyName">;

export interface ReadView extends SlotView {
  readonly currentRevision: Revision;
  /** 0 before the first compaction. */
  readonly compactedRevision: Revision;
  /**
   * The slot of `key` at revision `at`, or NO_SLOT when the key does not exist there. `at` must be between
   * the compacted and the current revision.
   */
  find(key: Uint8Array, at: Revision): Slot;
  /**
   * Appends up to `max` slots of the keys in [key, end) that exist at `at`, in key order. Returns true when
   * there are more. With `keysMax` it reads at most that many keys, including deleted ones, and returns true
   * when some are left.
   */
  range(key: Uint8Array, end: RangeEnd, at: Revision, max: number, out: SlotList, keysMax?: number): boolean;
  /**
   * Number of keys in [key, end) that exist at `at`. O(log n) at the current revision; otherwise it may read
   * every key, see countIfFast.
   */
  count(key: Uint8Array, end: RangeEnd, at: Revision): number;
  /** Like count(), but returns undefined if counting would be slow. */
  countIfFast(key: Uint8Array, end: RangeEnd, at: Revision): number | undefined;
  /**
   * Brings some hundred rows and their keys into the CPU's cache. In key order they lie all over the memory, and only a
   * very short loop lets the CPU wait for many of them at once.
   */
  prefetch(rows: SlotList): void;
  nameOf(slot: Slot): KeyName;
  /** The slot of a named key at the pinned revision `at`. */
  slotOf(name: KeyName, at: Revision, changes?: number): Slot;
  /** Replaces the content of `out` by the slots of the names. For a few hundred, it is faster than slotOf. */
  slotsOf(names: Int32Array, at: Revision, changes: number | undefined, out: SlotList): void;
  /**
   * If `changes` is set, the cursor and slotOf see the state in the middle of a txn, with only that many changes of
   * revision `at` applied. Both `at` and the preceding revision must then be pinned.
   */
  cursor(key: Uint8Array, end: RangeEnd, at: Revision, changes?: number): RangeCursor;
  /**
   * Appends the slots of up to `max` revisions from `from` on, in revision order, including tombstones. Never splits a
   * revision. Returns the first revision that is not included, which is current + 1 at the end. If `from` is at or
   * below the compacted revision, it appends the rows that survived compaction, like etcd's backend. A watch may start
   * at the compacted revision, and a backup needs all rows.
   */
  revisionsSince(from: Revision, max: number, out: SlotList): Revision;
  /**
   * Blocks compaction, so that no row is removed and no slot changes its meaning while rows are read in
   * slices. Release it as soon as possible.
   */
  hold(): Pin;
  /**
   * Returns the slot of the key's previous put, for prev_kv. Returns NO_SLOT if `slot` is the put that created the key.
   */
  previousOf(slot: Slot): Slot;
}

/**
 * One atomic change with the main revision current + 1. Reads at the current revision do not see it before
 * end().
 */
export interface WriteTxn {
  readonly mainRevision: Revision;
  /** Puts a key whose value is stored at (file, offset, length). Copies the key's bytes. Returns the slot. */
  put(key: Uint8Array, lease: LeaseId, file: FileNumber, offset: number, length: number): Slot;
  /** Records the CRC-32C of a value that was just put. Without it, the first hash reads the value. */
  setChecksum(slot: Slot, checksum: number): void;
  /**
   * Deletes the existing keys in [key, end), including those put by this txn, in ascending order. Appends the
   * tombstones' slots to `out` and returns their number.
   */
  delete(key: Uint8Array, end: RangeEnd, out: SlotList): number;
  /**
   * Deletes all keys whose newest put has `lease`, in order, in one pass over the store. Returns false without deleting
   * anything if the number of such keys is not `expected`. This can happen after importing an etcd snapshot, where a
   * key may name a lease without being attached to it, because the lease no longer existed when the key was put.
   */
  deleteLeased(lease: LeaseId, expected: number, out: SlotList): boolean;
  /** Revision for reads that see this txn's own changes. */
  readonly readRevision: Revision;
  /** Number of changes so far, which is the next sub revision. */
  readonly changes: number;
  /**
   * Makes the changes visible. Returns the current revision, which does not change when nothing was written.
   */
  end(): Revision;
}

/** Reads values from the log; implemented by src/storage/log. */
export interface ValueReader {
  /** True while a value that is not in memory throws a ColdDataError. */
  readonly isCold?: boolean;
  /**
   * Returns a view of the bytes, valid until the next call. Reads synchronously, from the block cache or with a pread
   * that the page cache has lately served. Throws a ColdDataError if the value must be read asynchronously, and a
   * CorruptionError on a checksum mismatch or a short read.
   */
  readValue(file: FileNumber, offset: number, length: number): Uint8Array;
  /**
   * Copies the bytes to `into` at `at`. Given the `checksum` of a whole value (SlotView.checksumOf), a reader may verify
   * the value by it, and need not read the pages around it.
   */
  copyValue(
    file: FileNumber,
    offset: number,
    length: number,
    into: Uint8Array,
    at: number,
    checksum?: number,
  ): void;
}
