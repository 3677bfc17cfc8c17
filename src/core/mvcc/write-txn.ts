// One atomic change of the key space: all puts and deletes have the same main revision and ascending sub
// revisions. The store reuses one object for all writes, to avoid an allocation per request. No method
// can fail: the caller must have checked the client's input.
//
// Generations are those of etcd's key_index. On one key, put(2) put(3) delete(4) put(5) delete(6) create:
//   main     2  3  4t 5  6t
//   create   2  2  –  5  –      a tombstone ends the generation, the next put starts one
//   version  1  2  –  1  –
// find at 3 returns 3, at 4 nothing, at 5 returns 5, at 6 nothing.
// compact(2) removes nothing   (2 is the newest at 2)
// compact(3) removes 2         compact(4) removes 2 3, keeps 4t, the tombstone at the compacted revision
// compact(5) removes 2 3 4t    compact(6) leaves 6t     compact(7) removes 6t, and with it the key
import { assert } from "../../base/assert.ts";
import { type LeaseId, NO_LEASE, type Revision } from "../../base/brand.ts";
import { compareBytes, EMPTY } from "../../base/bytes.ts";
import { isOpenEnd, isSingleKey, type RangeEnd } from "../../base/key.ts";
import type { FileNumber, Slot, SlotList, WriteTxn } from "./contract.ts";
import { DeletedKeys } from "./key-arena.ts";
import { type KeyId, NO_KEY } from "./key-entry.ts";
import { LEAF_KEYS, NO_LEAF } from "./key-tree.ts";
import { LEASE } from "./row-table.ts";
import { pushSlot, pushSlots } from "./slot-list.ts";
import type { Tables } from "./tables.ts";

const NO_FILE = 0 as FileNumber;
const ANY_LEASE = -1;
const OPEN_END = Uint8Array.of(0);

export class StoreTxn implements WriteTxn {
  readonly #tables: Tables;
  readonly #deletedKeys = new DeletedKeys(LEAF_KEYS);
  readonly #leased = new Int32Array(LEAF_KEYS);
  #changes = 0;
  #main: Revision = 0 as Revision;
  #open = false;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  begin(): this {
    assert(!this.#open, "one write txn at a time");
    assert(this.#tables.tip <= this.#tables.current, "no revision is used twice");
    this.#open = true;
    this.#changes = 0;
    this.#main = (this.#tables.current + 1) as Revision;
    return this;
  }

  get isOpen(): boolean {
    return this.#open;
  }

  get mainRevision(): Revision {
    return this.#main;
  }

  get readRevision(): Revision {
    return (this.#changes === 0 ? this.#main - 1 : this.#main) as Revision;
  }

  get changes(): number {
    return this.#changes;
  }

  put(key: Uint8Array, lease: LeaseId, file: FileNumber, offset: number, length: number): Slot {
    assert(this.#open, "the txn is open");
    const { arena, hash, tree, rows } = this.#tables;
    const main = this.#main;
    const code = arena.probe(key);
    let id = hash.find(code);
    let create: number = main;
    let version = 1;
    if (id === NO_KEY) {
      id = arena.addProbe();
      hash.add(code, id);
      arena.setAlive(id, true);
      tree.add(id, true);
    } else {
      const newest = arena.newestAlive(id) as Slot;
      if (newest !== -1) {
        create = rows.createOf(newest);
        version = rows.versionOf(newest) + 1;
      } else {
        arena.setAlive(id, true);
        tree.adjust(1);
      }
    }
    const slot = this.#tables.addRow(id, main, this.#changes++, false);
    rows.setCreateAndVersion(slot, create, version);
    this.#tables.setValue(slot, lease, file, offset, length);
    return slot;
  }

  setChecksum(slot: Slot, checksum: number): void {
    this.#tables.checksums.set(slot, checksum);
  }

  delete(key: Uint8Array, end: RangeEnd, out: SlotList): number {
    assert(this.#open, "the txn is open");
    if (!isSingleKey(end)) return this.#deleteRange(key, end, ANY_LEASE, out);
    const { arena, tree } = this.#tables;
    const id = this.#tables.findKey(key);
    if (id === NO_KEY || !arena.isAlive(id)) return 0;
    tree.adjust(-1);
    this.#deleteKey(id, out);
    return 1;
  }

  deleteLeased(lease: LeaseId, expected: number, out: SlotList): boolean {
    assert(this.#open, "the txn is open");
    const { leases, tree } = this.#tables;
    const index = leases.indexOf(lease);
    if (index === 0) return expected === 0;
    tree.seekFirst();
    let found = 0;
    for (let leaf = tree.leaf; leaf !== NO_LEAF; leaf = tree.nextLeaf(leaf)) {
      const start = tree.leafStart(leaf);
      found += this.#findLeased(tree.leafWords(leaf), start, start + tree.leafCount(leaf), index);
    }
    if (found !== expected) return false;
    this.#deleteRange(EMPTY, OPEN_END, index, out);
    return true;
  }

  end(): Revision {
    assert(this.#open, "a txn is ended only once");
    this.#open = false;
    if (this.#changes > 0) this.#tables.current = this.#main;
    return this.#tables.current as Revision;
  }

  /**
   * Deletes the keys in [key, end) that have the lease with table index `lease`, or all keys in the range for
   * ANY_LEASE.
   */
  #deleteRange(key: Uint8Array, end: RangeEnd, lease: number, out: SlotList): number {
    const tables = this.#tables;
    const deletedKeys = this.#deletedKeys;
    const { arena, tree } = tables;
    const open = isOpenEnd(end);
    if (!open && compareBytes(key, end) >= 0) return 0;
    let lastLeaf = NO_LEAF;
    let lastIndex = 0;
    if (!open) {
      arena.probe(end);
      tree.seek();
      lastLeaf = tree.leaf;
      lastIndex = tree.index;
    }
    arena.probe(key);
    tree.seek();
    let deleted = 0;
    let { leaf, index } = tree;
    while (leaf !== NO_LEAF) {
      const words = tree.leafWords(leaf);
      const start = tree.leafStart(leaf);
      const stop = leaf === lastLeaf ? lastIndex : tree.leafCount(leaf);
      if (lease === ANY_LEASE) arena.deleteAlive(words, start + index, start + stop, deletedKeys);
      else
        arena.deleteAlive(
          this.#leased,
          0,
          this.#findLeased(words, start + index, start + stop, lease),
          deletedKeys,
        );
      const dead = deletedKeys.count;
      if (dead > 0) {
        tables.addTombstones(deletedKeys, this.#main, this.#changes);
        pushSlots(out, deletedKeys.rows, dead);
        this.#changes += dead;
        tree.addAliveOnPath(-dead);
      }
      deleted += dead;
      if (leaf === lastLeaf) break;
      // Deleted keys stay until a compaction, and a prefix that is emptied again and again has many.
      const skips = dead === 0 && index === 0 && lease === ANY_LEASE;
      leaf = skips ? tree.nextAliveLeaf(leaf, open ? undefined : end) : tree.nextOnPath();
      index = 0;
    }
    return deleted;
  }

  /** Collects into #leased the keys among ids[from, to) that have the given lease, and returns their number. */
  #findLeased(ids: Int32Array, from: number, to: number, lease: number): number {
    const { arena, rows } = this.#tables;
    let count = 0;
    for (let i = from; i < to; i++) {
      const newest = arena.newestAlive(ids[i]!);
      if (newest !== -1 && rows.word(newest as Slot, LEASE) === lease) this.#leased[count++] = ids[i]!;
    }
    return count;
  }

  /** Appends a tombstone for an existing key. The caller updates the tree's count. */
  #deleteKey(id: KeyId, out: SlotList): void {
    const tables = this.#tables;
    tables.arena.setAlive(id, false);
    const slot = tables.addRow(id, this.#main, this.#changes++, true);
    tables.rows.setCreateAndVersion(slot, this.#main, 0);
    tables.setValue(slot, NO_LEASE, NO_FILE, 0, 0);
    pushSlot(out, slot);
  }
}
