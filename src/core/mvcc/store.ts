// The store: etcd's MVCC, without the values. It indexes every revision of every key since the last compaction, with
// the location of its value in the log. Reads work at any of these revisions. No call may block for long: work that
// grows with the store is done in slices.
import { assert } from "../../base/assert.ts";
import type { LeaseId, Revision } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { isSingleKey, type RangeEnd } from "../../base/key.ts";
import { type Checkpoint, RunningCheckpoint } from "./checkpoint.ts";
import { Compactor, type KeptTombstones } from "./compactor.ts";
import type {
  FileNumber,
  KeyName,
  RangeCursor,
  ReadView,
  Slot,
  SlotList,
  ValueReader,
  WriteTxn,
} from "./contract.ts";
import { NO_SLOT } from "./contract.ts";
import { describeTables } from "./describe.ts";
import { type HashJob, KnownHash, RunningHash } from "./hash-job.ts";
import { NO_KEY } from "./key-entry.ts";
import { NO_LEAF } from "./key-tree.ts";
import type { KeyValueHash } from "./key-value-hash.ts";
import type { Pin } from "./pins.ts";
import type { PrefixSizes } from "./prefix-sizes.ts";
import { countIndexed, countRange, KeyCursor, TOO_LONG, walkRange } from "./ranges.ts";
import { type Relocation, relocate, rowsInFiles } from "./reclaim.ts";
import {
  CHUNK_BITS,
  CHUNK_MASK,
  FILE,
  KEY,
  LEASE,
  LENGTH,
  PREVIOUS,
  ROW_WORDS,
  SUB,
  SUB_MASK,
} from "./row-table.ts";
import { pushSlot } from "./slot-list.ts";
import { StoredRows } from "./stored-rows.ts";
import { Tables } from "./tables.ts";
import { StoreTxn } from "./write-txn.ts";

/** The maximum number of keys or rows that countIfFast reads, which takes well under a millisecond. */
const FAST_COUNT_MAX = 8192;

export type StoreOptions = {
  /** Mixed into the hash of keys, so that clients cannot choose keys that collide. Use a random number. */
  readonly seed: number;
};

/** Revisions of the newest finished and the newest scheduled compaction; −1 if there is none. */
export type Compactions = { readonly finished: number; readonly scheduled: number };

export class Store implements ReadView {
  readonly #tables: Tables;
  readonly #txn: StoreTxn;
  readonly #compactor: Compactor;
  #retired = false;

  /** Pass only `options` for an empty store. `tables` and `compactions` are for restores and imports. */
  constructor(options: StoreOptions, tables: Tables = new Tables(options.seed), compactions?: Compactions) {
    this.#tables = tables;
    this.#txn = new StoreTxn(tables);
    this.#compactor = new Compactor(tables, this);
    if (compactions !== undefined) this.#compactor.restore(compactions.finished, compactions.scheduled);
  }

  get currentRevision(): Revision {
    return this.#tables.current as Revision;
  }

  get compactedRevision(): Revision {
    return Math.max(0, this.#compactor.compacted) as Revision;
  }

  /** etcd's FirstRev: the compacted revision, or −1 before the first compaction. */
  get firstRevision(): number {
    return this.#compactor.compacted;
  }

  /** Revision of the newest compaction that has removed its rows; 0 if there is none. */
  get finishedCompaction(): Revision {
    return Math.max(0, this.#compactor.finished) as Revision;
  }

  /**
   * Sets the compacted revision immediately; compactSlice() removes the rows later, one compaction after the other. As
   * in etcd, a revision of 0 or less gives the error "compacted", except that a store without compactions accepts 0
   * once.
   */
  compact(revision: Revision): EtcdError | undefined {
    assert(!this.#txn.isOpen, "no txn is open while the store is compacted");
    return this.#compactor.compact(revision);
  }

  /** Continues at a higher revision, which counts as compacted, so that every watcher has to list again. */
  raise(revision: Revision): void {
    assert(revision > this.currentRevision, "a revision only rises");
    this.#tables.current = revision;
    this.#tables.tip = revision;
    this.compact(revision);
  }

  /**
   * Processes about `rowsMax` rows. Returns true when nothing is left to do for now. With `values` it also
   * computes etcd's compaction hash. Does nothing while a hash, a checkpoint or a hold is active.
   */
  compactSlice(rowsMax: number, values: ValueReader | undefined): boolean {
    assert(!this.#txn.isOpen, "no txn is open while the store is compacted");
    return this.#compactor.slice(rowsMax, values);
  }

  /**
   * Whether compactSlice() has work: a compaction (possibly interrupted by a restart), removing rows that were kept
   * for a pin that is now released, or freeing the memory of removed keys.
   */
  get compactionPending(): boolean {
    return this.#compactor.hasWork;
  }

  /** Whether a hash, a checkpoint or a hold blocks compactSlice() now. Try again later. */
  get compactionHeld(): boolean {
    return this.#compactor.holds > 0;
  }

  /** The share of the store that compaction has had to keep for pins: by rows or by bytes, whichever is larger. */
  get pinnedShare(): number {
    const { pinnedRows, pinnedBytes } = this.#compactor;
    return Math.max(pinnedRows / (this.rows || 1), pinnedBytes / (this.liveBytes || 1));
  }

  /**
   * The tombstones at the compacted revision. As in etcd, only a later compaction removes them, and that needs
   * another write. The quotas therefore discount them, or deleting and compacting could leave a full store full.
   */
  get keptTombstones(): KeptTombstones {
    return this.#compactor.kept;
  }

  /** Number of active long reads: pinned revisions and holds. */
  get readers(): number {
    return this.#compactor.pins.size + this.#compactor.holds;
  }

  /**
   * Whether a snapshot has replaced this store. Long reads should then stop, so that the old store's memory and files
   * can be freed.
   */
  get retired(): boolean {
    return this.#retired;
  }

  retire(): void {
    this.#retired = true;
  }

  /** Keeps the rows that are visible at `at` until the pin is released, even when they are compacted. */
  pin(at: Revision): Pin {
    assert(at >= this.#compactor.compacted, "a revision is pinned before it is compacted");
    return this.#compactor.pins.add(at);
  }

  /**
   * HashKV at `revision`, where 0 means the current revision. For a revision at which a compaction ran, returns that
   * compaction's hash.
   */
  hashKv(revision: Revision): HashJob | EtcdError {
    const compactor = this.#compactor;
    const known = compactor.hashes.find(revision);
    if (known !== undefined) return new KnownHash(known);
    const { current } = this.#tables;
    if (revision > 0 && revision < compactor.compacted) return errors.compacted;
    if (revision > 0 && revision > current) return errors.futureRevision;
    return new RunningHash(this.#tables, this, compactor, revision === 0 ? current : revision);
  }

  /** Hashes of the newest ten compactions, in ascending order. */
  get compactionHashes(): readonly KeyValueHash[] {
    return this.#compactor.hashes.list();
  }

  /** Starts a checkpoint of the current state. Restorer rebuilds a store from the checkpoint's blocks. */
  checkpoint(): Checkpoint {
    assert(!this.#txn.isOpen, "no txn is open when a checkpoint begins");
    return new RunningCheckpoint(this.#tables, this.#compactor);
  }

  /** Whether a checkpoint is active. relocate() must not be called during a checkpoint. */
  get checkpointing(): boolean {
    return this.#compactor.checkpoints > 0;
  }

  /**
   * Appends the revisions whose values are in `files`: keys ascending, the newest revision of each key first.
   * Reads about `rowsMax` revisions per call. Returns the `from` of the next call, or undefined at the end.
   */
  rowsInFiles(
    files: ReadonlySet<FileNumber>,
    from: Uint8Array | undefined,
    rowsMax: number,
    out: SlotList,
  ): Uint8Array | undefined {
    return rowsInFiles(this.#tables, files, from, rowsMax, out);
  }

  /**
   * Records that a revision's value was copied to another location. Returns false if the revision was removed or has
   * already moved; the new copy is then unused. Not allowed during a checkpoint, because the image would refer to both
   * the old and the new file.
   */
  relocate(relocation: Relocation): boolean {
    assert(!this.checkpointing, "nothing is relocated while a checkpoint is under way");
    return relocate(this.#tables, relocation);
  }

  /**
   * Calls back for each existing key that has a lease, in key order. Used at startup to reattach keys to their leases.
   * With `leavesMax`, reads only that many leaves of the key tree (a few dozen keys each) and returns the `from` of the
   * next call, or undefined at the end. The store must not change between calls.
   */
  forEachLeased(
    callback: (key: Uint8Array, lease: LeaseId) => void,
    from: number | undefined = undefined,
    leavesMax: number = Number.POSITIVE_INFINITY,
  ): number | undefined {
    const { arena, leases, rows, tree } = this.#tables;
    if (leases.size === 0) return undefined;
    if (from === undefined) tree.seekFirst();
    let left = leavesMax;
    for (let leaf = from ?? tree.leaf; leaf !== NO_LEAF; leaf = tree.nextLeaf(leaf)) {
      if (left-- <= 0) return leaf;
      const words = tree.leafWords(leaf);
      const start = tree.leafStart(leaf);
      for (let i = 0; i < tree.leafCount(leaf); i++) {
        const id = words[start + i]!;
        const newest = arena.newestAlive(id) as Slot;
        const lease = newest === -1 ? 0 : rows.word(newest, LEASE);
        if (lease !== 0) callback(arena.bytesOf(id), leases.ids[lease]!);
      }
    }
    return undefined;
  }

  /** Number of stored revisions, including tombstones. */
  get rows(): number {
    return this.#tables.rows.rows;
  }

  get keysAlive(): number {
    return this.#tables.tree.alive;
  }

  /**
   * Key and value bytes of all revisions. Corresponds to etcd's database size in use, without the backend's overhead.
   */
  get liveBytes(): number {
    return this.#tables.liveBytes;
  }

  get prefixes(): PrefixSizes {
    return this.#tables.prefixes;
  }

  /** Bytes of live values in a file of the log. */
  liveBytesOf(file: FileNumber): number {
    return this.#tables.files.bytesOf(file);
  }

  /** Files that contain live values, in ascending order. */
  get files(): FileNumber[] {
    return this.#tables.files.list();
  }

  /** An estimate of the memory that the lease ids of all rows take on V8's heap. */
  get heapBytes(): number {
    return this.#tables.leases.heapBytes;
  }

  /** Memory used by the tables outside V8's heap, in bytes. */
  get memoryBytes(): number {
    return this.#tables.memoryBytes;
  }

  /**
   * As long as this number is unchanged, a slot refers to the same row, or to a hole if the row was removed. Data read
   * from a row stays valid, because revisions are immutable.
   */
  get slotEpoch(): number {
    return this.#tables.rows.renumberings;
  }

  write(): WriteTxn {
    return this.#txn.begin();
  }

  find(key: Uint8Array, at: Revision): Slot {
    const tables = this.#tables;
    const id = tables.findKey(key);
    if (id === NO_KEY) return NO_SLOT;
    if (at >= tables.tip) return tables.arena.newestAlive(id) as Slot;
    return tables.rows.visible(tables.arena.newestOf(id), at) as Slot;
  }

  range(
    key: Uint8Array,
    end: RangeEnd,
    at: Revision,
    max: number,
    out: SlotList,
    keysMax: number = Number.MAX_SAFE_INTEGER,
  ): boolean {
    if (!isSingleKey(end)) {
      const limit = { rows: max, keys: keysMax, changes: undefined };
      return walkRange(this.#tables, key, end, false, at, limit, out) !== NO_KEY;
    }
    const slot = this.find(key, at);
    if (slot === NO_SLOT) return false;
    if (max <= 0) return true;
    pushSlot(out, slot);
    return false;
  }

  count(key: Uint8Array, end: RangeEnd, at: Revision): number {
    if (isSingleKey(end)) return this.find(key, at) === NO_SLOT ? 0 : 1;
    return countRange(this.#tables, key, end, at, Number.MAX_SAFE_INTEGER);
  }

  countIfFast(key: Uint8Array, end: RangeEnd, at: Revision): number | undefined {
    if (isSingleKey(end)) return this.count(key, end, at);
    const count = countRange(this.#tables, key, end, at, FAST_COUNT_MAX);
    return count === TOO_LONG ? undefined : count;
  }

  /**
   * Returns how many keys a scan of [key, end) visits, including deleted keys that are not compacted yet. Counts whole
   * leaves of the index, and stops soon after reaching `max`.
   */
  indexedKeysIn(key: Uint8Array, end: RangeEnd, max: number): number {
    return isSingleKey(end) ? 1 : countIndexed(this.#tables, key, end, max);
  }

  /** The row of this revision, or NO_SLOT. */
  slotAt(main: number, sub: number): Slot {
    return this.#tables.rows.slotAt(main, sub) as Slot;
  }

  nameOf(slot: Slot): KeyName {
    return this.#tables.rows.word(slot, KEY) as KeyName;
  }

  slotOf(name: KeyName, at: Revision, changes?: number): Slot {
    const { arena, rows } = this.#tables;
    return rows.visible(arena.newestOf(arena.drain.currentId(name)), at, changes) as Slot;
  }

  slotsOf(names: Int32Array, at: Revision, changes: number | undefined, out: SlotList): void {
    const { arena, rows } = this.#tables;
    out.length = 0;
    for (let i = 0; i < names.length; i++)
      pushSlot(out, arena.newestOf(arena.drain.currentId(names[i]! as KeyName)) as Slot);
    this.prefetch(out);
    for (let i = 0; i < names.length; i++) out.slots[i] = rows.visible(out.slots[i]!, at, changes);
  }

  cursor(key: Uint8Array, end: RangeEnd, at: Revision, changes?: number): RangeCursor {
    if (!isSingleKey(end)) return new KeyCursor(this.#tables, key, end, at, changes);
    const after = new Uint8Array(key.length + 1);
    after.set(key);
    return new KeyCursor(this.#tables, key, after, at, changes);
  }

  hold(): Pin {
    const compactor = this.#compactor;
    let held = true;
    compactor.holds++;
    return {
      release() {
        if (held) compactor.holds--;
        held = false;
      },
    };
  }

  /**
   * Iterates over all rows up to revision `until`, including those that survived compaction. The caller must have
   * called hold().
   */
  storedRows(until: Revision): StoredRows {
    assert(this.#compactor.holds > 0, "compaction is on hold");
    return new StoredRows(this.#tables, until);
  }

  revisionsSince(from: Revision, max: number, out: SlotList): Revision {
    const { rows, current } = this.#tables;
    let position = rows.seek(from, 0);
    // Return at least one revision, or the caller would loop forever.
    let left = Math.max(1, max);
    let main = -1;
    for (let index = position >>> CHUNK_BITS; index < rows.order.length; index++, position = 0) {
      const chunk = rows.order[index]!;
      const words = rows.words[chunk]!;
      for (let row = position & CHUNK_MASK; row < rows.used[chunk]!; row++) {
        if (words[row * ROW_WORDS + KEY] === 0) continue;
        const slot = ((chunk << CHUNK_BITS) | row) as Slot;
        const rowMain = rows.mainOf(slot);
        if (rowMain > current) return (current + 1) as Revision;
        if (rowMain !== main && left <= 0) return rowMain as Revision;
        main = rowMain;
        left--;
        pushSlot(out, slot);
      }
    }
    return (current + 1) as Revision;
  }

  previousOf(slot: Slot): Slot {
    const { rows } = this.#tables;
    const previous = rows.word(slot, PREVIOUS) as Slot;
    return previous === -1 || rows.isTombstone(previous) ? NO_SLOT : previous;
  }

  prefetch({ slots, length }: SlotList): void {
    const { rows, arena, checksums } = this.#tables;
    let sum = 0;
    for (let i = 0; i < length; i++) {
      const slot = slots[i]! as Slot;
      sum ^= rows.word(slot, SUB) ^ rows.word(slot, LENGTH) ^ checksums.get(slot);
    }
    for (let i = 0; i < length; i++) sum ^= arena.lengthOf(rows.word(slots[i]! as Slot, KEY));
    this.#tables.prefetched = sum & 1;
  }

  keyOf(slot: Slot): Uint8Array {
    return this.#tables.arena.bytesOf(this.#tables.rows.word(slot, KEY));
  }

  keyLengthOf(slot: Slot): number {
    return this.#tables.arena.lengthOf(this.#tables.rows.word(slot, KEY));
  }

  copyKeyOf(slot: Slot, into: Uint8Array, at: number): number {
    return this.#tables.arena.copyBytes(this.#tables.rows.word(slot, KEY), into, at);
  }

  mainOf(slot: Slot): Revision {
    return this.#tables.rows.mainOf(slot) as Revision;
  }

  subOf(slot: Slot): number {
    return this.#tables.rows.word(slot, SUB) & SUB_MASK;
  }

  isTombstone(slot: Slot): boolean {
    return this.#tables.rows.isTombstone(slot);
  }

  /** 0 for a tombstone, as in etcd's events. */
  createRevisionOf(slot: Slot): Revision {
    const { rows } = this.#tables;
    return (rows.isTombstone(slot) ? 0 : rows.createOf(slot)) as Revision;
  }

  versionOf(slot: Slot): number {
    return this.#tables.rows.versionOf(slot);
  }

  leaseOf(slot: Slot): LeaseId {
    return this.#tables.leases.ids[this.#tables.rows.word(slot, LEASE)]!;
  }

  fileOf(slot: Slot): FileNumber {
    return this.#tables.files.numbers[this.#tables.rows.word(slot, FILE) & 0xffff]!;
  }

  offsetOf(slot: Slot): number {
    return this.#tables.rows.offsetOf(slot);
  }

  valueLengthOf(slot: Slot): number {
    return this.#tables.rows.word(slot, LENGTH) >>> 0;
  }

  checksumOf(slot: Slot): number {
    return this.#tables.checksums.get(slot);
  }

  /** The store's state as text, for tests; see describe.ts. */
  describe(): string {
    return describeTables(
      this.#tables,
      `compacted ${this.compactedRevision}, finished ${this.finishedCompaction}`,
    );
  }
}
