// The tables of one store: keys (arena, hash, tree), rows, leases and files, with their totals. Private to this
// directory.
import { assert } from "../../base/assert.ts";
import type { LeaseId } from "../../base/brand.ts";
import type { FileNumber, Slot } from "./contract.ts";
import { FileTable } from "./file-table.ts";
import { type DeletedKeys, KeyArena } from "./key-arena.ts";
import type { KeyId } from "./key-entry.ts";
import { KeyHash } from "./key-hash.ts";
import { KeyTree } from "./key-tree.ts";
import { LeaseTable } from "./lease-table.ts";
import { PrefixSizes } from "./prefix-sizes.ts";
import {
  CHUNK_BITS,
  FILE,
  KEY,
  LEASE,
  LENGTH,
  NEXT,
  PREVIOUS,
  RowTable,
  SUB,
  TOMBSTONE,
} from "./row-table.ts";
import { NO_CHECKSUM, ValueChecksums } from "./value-checksums.ts";

export class Tables {
  readonly arena: KeyArena;
  readonly hash: KeyHash;
  readonly tree: KeyTree;
  readonly checksums: ValueChecksums = new ValueChecksums(CHUNK_BITS);
  readonly rows: RowTable = new RowTable(this.checksums);
  readonly leases = new LeaseTable();
  readonly files = new FileTable();
  readonly prefixes: PrefixSizes;
  /** The current revision; an empty store has revision 1. */
  current = 1;
  /** Revision of the newest row. It is current + 1 while a txn with changes is open. */
  tip = 1;
  /** Key and value bytes of all rows. */
  liveBytes = 0;
  /** Takes what a prefetch has read, because the compiler would remove reads whose results are unused. */
  prefetched = 0;

  constructor(seed: number, keysExpected = 0) {
    this.arena = new KeyArena(seed);
    this.hash = new KeyHash(this.arena, keysExpected);
    this.tree = new KeyTree(this.arena);
    this.prefixes = new PrefixSizes(this.rows, this.arena);
  }

  /** Finds a key, or returns NO_KEY. Also makes `key` the arena's probe. */
  findKey(key: Uint8Array): KeyId {
    return this.hash.find(this.arena.probe(key));
  }

  /**
   * Appends a row for `key`, links it to the key's other rows, and counts the key's bytes. The caller sets
   * create revision, version, lease and value.
   */
  addRow(key: KeyId, main: number, sub: number, tombstone: boolean): Slot {
    const { arena, rows } = this;
    const previous = arena.newestOf(key);
    const slot = rows.append(main, tombstone ? sub | TOMBSTONE : sub, key, previous);
    if (previous !== -1) rows.setWord(previous as Slot, NEXT, slot);
    arena.setNewest(key, slot);
    this.tip = main;
    this.liveBytes += arena.lengthOf(key);
    return slot;
  }

  /**
   * Appends a tombstone for each deleted key, and stores the tombstone's slot in `deletedKeys` in place of the key's
   * previous row.
   */
  addTombstones(deletedKeys: DeletedKeys, main: number, sub: number): void {
    if (deletedKeys.count === 0) return;
    this.rows.appendTombstones(main, sub, deletedKeys);
    this.arena.setNewestOf(deletedKeys);
    this.files.retainNone(deletedKeys.count);
    this.tip = main;
    this.liveBytes += deletedKeys.keyBytes;
  }

  setValue(slot: Slot, lease: LeaseId, file: FileNumber, offset: number, length: number): void {
    const { rows } = this;
    rows.setWord(slot, LEASE, this.leases.retain(lease));
    this.checksums.set(slot, NO_CHECKSUM);
    // An empty value refers to no file, so it does not prevent a file from being deleted.
    if (length === 0) rows.setLocation(slot, this.files.retain(this.files.numbers[0]!, 0), 0, 0);
    else rows.setLocation(slot, this.files.retain(file, length), offset, length);
    this.liveBytes += length;
  }

  /**
   * Removes a row from its key's chain and from all counts. If it was the key's last row, also removes the key and
   * returns true.
   */
  dropRow(slot: Slot): boolean {
    const { arena, rows } = this;
    this.prefixes.dropping(slot);
    const key = rows.word(slot, KEY);
    const previous = rows.word(slot, PREVIOUS);
    const next = rows.word(slot, NEXT);
    if (rows.isTombstone(slot)) assert(previous === -1, "a tombstone outlives the values that it hides");
    else assert(next !== -1, "compaction keeps the current value of a key");
    if (previous !== -1) rows.setWord(previous as Slot, NEXT, next);
    if (next !== -1) rows.setWord(next as Slot, PREVIOUS, previous);
    else arena.setNewest(key, previous);
    const length = rows.word(slot, LENGTH) >>> 0;
    this.liveBytes -= length + arena.lengthOf(key);
    this.leases.release(rows.word(slot, LEASE));
    this.files.release(rows.word(slot, FILE) & 0xffff, length);
    rows.drop(slot);
    const last = previous === -1 && next === -1;
    if (last) this.#removeKey(key);
    return last;
  }

  /** Moves a key to another slab of the arena. With `keepsName`, the arena still translates its old id. */
  moveKey(key: KeyId, keepsName: boolean): void {
    const { arena } = this;
    const hash = arena.probeEntry(key);
    const moved = arena.addCopy(key);
    this.tree.replace(key, moved);
    this.hash.remove(hash, key);
    this.hash.add(hash, moved);
    this.rows.setKey(arena.newestOf(key), moved);
    if (keepsName) arena.drain.forward(key, moved);
    arena.remove(key);
  }

  isTombstone(slot: Slot): boolean {
    return this.rows.word(slot, SUB) < 0;
  }

  get memoryBytes(): number {
    return this.arena.memoryBytes + this.hash.memoryBytes + this.tree.memoryBytes + this.rows.memoryBytes;
  }

  #removeKey(key: KeyId): void {
    const hash = this.arena.probeEntry(key);
    this.tree.remove(key);
    this.hash.remove(hash, key);
    this.arena.remove(key);
  }
}
