// Builds a store from the rows of an etcd database, at start or when a snapshot arrives. Rows come in revision order
// with all columns. The key tree is built at the end from the sorted keys, which is several times as fast as inserting
// each. The rows come from a file, so invalid rows must give an error message, never a failed assertion.
import type { LeaseId } from "../../base/brand.ts";
import { finish, type Pace, type Steps, UNPACED } from "../../base/pace.ts";
import type { FileNumber, Slot } from "./contract.ts";
import { type KeyId, NO_KEY } from "./key-entry.ts";
import { KeySort } from "./key-sort.ts";
import type { TreeBuild } from "./key-tree.ts";
import { CHUNK_BITS, fitsRow, KEY, PREVIOUS, SUB_MASK } from "./row-table.ts";
import { type Compactions, Store, type StoreOptions } from "./store.ts";
import { Tables } from "./tables.ts";

/** The revision of an empty store. */
const FIRST_REVISION = 1;
/** What a key will take in the tree. */
const TREE_KEY_BYTES = 10;

export type ImportRow = {
  readonly main: number;
  readonly sub: number;
  readonly tombstone: boolean;
  /** May be empty: `etcdutl snapshot restore --bump-revision` leaves such a row. */
  readonly key: Uint8Array;
  /** 0 for a tombstone, as are the version, lease and value location. */
  readonly create: number;
  readonly version: number;
  readonly lease: LeaseId;
  readonly file: FileNumber;
  readonly offset: number;
  readonly length: number;
  /** The CRC-32C of the value. */
  readonly checksum?: number;
};

export class Importer {
  readonly #options: StoreOptions;
  readonly #tables: Tables;
  readonly compacted: number;
  #main = 0;
  #sub = 0;
  #keys = 0;

  /**
   * `keysExpected` presizes the hash table; pass 0 if unknown. If `compacted` is given, the rows after that revision
   * must form a history without gaps.
   */
  constructor(options: StoreOptions, keysExpected = 0, compacted: number = Number.POSITIVE_INFINITY) {
    this.#options = options;
    this.compacted = compacted;
    this.#tables = new Tables(options.seed, keysExpected);
  }

  get memoryBytes(): number {
    return this.#tables.memoryBytes + this.#tables.leases.heapBytes + this.#keys * TREE_KEY_BYTES;
  }

  /** Adds the next row and copies its key. Returns an error message when the row is invalid. */
  add(row: ImportRow): string | undefined {
    const tables = this.#tables;
    const { arena, hash } = tables;
    const code = arena.probe(row.key);
    let id = hash.find(code);
    const problem = this.#check(row) ?? (row.main > this.compacted ? this.#checkHistory(row, id) : undefined);
    if (problem !== undefined) return `revision ${row.main}.${row.sub}: ${problem}`;
    this.#main = row.main;
    this.#sub = row.sub;
    if (id === NO_KEY) {
      id = arena.addProbe();
      hash.add(code, id);
      this.#keys++;
    }
    arena.setAlive(id, !row.tombstone);
    const slot = tables.addRow(id, row.main, row.sub, row.tombstone);
    tables.rows.setCreateAndVersion(
      slot,
      row.tombstone ? row.main : row.create,
      row.tombstone ? 0 : row.version,
    );
    tables.setValue(slot, row.lease, row.file, row.offset, row.length);
    if (row.checksum !== undefined) tables.checksums.set(slot, row.checksum);
    return undefined;
  }

  /** Returns the store. As in etcd, the current revision is that of the last row or of a later compaction. */
  finish(compactions: Compactions): Store {
    return finish(this.finishInSteps(compactions, UNPACED));
  }

  *finishInSteps(compactions: Compactions, pace: Pace): Steps<Store> {
    const tables = this.#tables;
    const { arena, rows, tree } = tables;
    const ids = new Int32Array(this.#keys);
    let found = 0;
    for (const chunk of rows.order) {
      found = this.#addFirstRows(chunk, ids, found);
      pace.left -= rows.used[chunk]!;
      if (pace.left <= 0) yield;
    }
    const build: TreeBuild = { nodes: [], firsts: [], alive: [] };
    yield* new KeySort(arena, ids, this.#options.seed).run(
      (id) => tree.append(build, id, arena.isAlive(id)),
      pace,
    );
    tree.seal(build);
    tables.current = Math.max(1, this.#main, compactions.finished, compactions.scheduled);
    tables.tip = tables.current;
    return new Store(this.#options, tables, compactions);
  }

  /** Stores the keys whose first row is in `chunk` from `ids[at]` on. Returns where they end. */
  #addFirstRows(chunk: number, ids: Int32Array, at: number): number {
    const { rows } = this.#tables;
    let end = at;
    for (let row = 0; row < rows.used[chunk]!; row++) {
      const slot = ((chunk << CHUNK_BITS) | row) as Slot;
      if (rows.word(slot, PREVIOUS) === -1) ids[end++] = rows.word(slot, KEY);
    }
    return end;
  }

  #check(row: ImportRow): string | undefined {
    if (!Number.isSafeInteger(row.main) || row.main < 1) return "the revision is out of range";
    if (!Number.isSafeInteger(row.sub) || row.sub < 0 || row.sub > SUB_MASK)
      return "the sub revision is out of range";
    if (row.main < this.#main || (row.main === this.#main && row.sub <= this.#sub && this.#main > 0))
      return `it is not later than the preceding revision ${this.#main}.${this.#sub}`;
    if (!(row.create >= 0 && row.version >= 0)) return "its create revision or version is negative";
    if (!fitsRow(row.create, row.version)) return "its create revision or version is out of range";
    return undefined;
  }

  /**
   * After the compacted revision every change has a row, and compaction keeps the newest row of each live key. A gap in
   * revisions or versions therefore means that a row is damaged or missing.
   */
  #checkHistory(row: ImportRow, id: KeyId | typeof NO_KEY): string | undefined {
    const { arena, rows } = this.#tables;
    const last = Math.max(this.#main, this.compacted, FIRST_REVISION);
    const [main, sub] = row.main === this.#main ? [last, this.#sub + 1] : [last + 1, 0];
    if (row.main !== main || row.sub !== sub) return `the preceding revision ${main}.${sub} is missing`;
    const newest = id === NO_KEY || !arena.isAlive(id) ? undefined : (arena.newestOf(id) as Slot);
    if (row.tombstone) return newest === undefined ? "it deletes a key that does not exist" : undefined;
    const create = newest === undefined ? row.main : rows.createOf(newest);
    const version = newest === undefined ? 1 : rows.versionOf(newest) + 1;
    if (row.create === create && row.version === version) return undefined;
    return `it has version ${row.version} and create revision ${row.create}, expected ${version} and ${create}`;
  }
}
