// Frees the memory of removed keys. They leave holes in the arena's slabs, which only keys of the same size could use,
// so the packer moves the remaining keys out of the emptiest slabs. Each move fills a hole, which limits the work to
// about one move per removed key. The leaves of the key tree are packed likewise. It must not run during a txn, a hash,
// a checkpoint or a hold.
import { type KeyId, NO_KEY } from "./key-entry.ts";
import type { Tables } from "./tables.ts";

/** Moving a key costs about as much as a compaction spends on this many rows. */
const MOVE_COST = 8;
/** The same for choosing a slab, or for moving a chunk of leaves. */
const CHUNK_COST = 1024;
/**
 * All rows of a key are changed in one step, so a key with more rows waits for a later compaction. The slab that it
 * keeps is about as large as those rows.
 */
export const MOVED_ROWS_MAX = 8192;

export class KeyPacker {
  readonly #tables: Tables;
  /** The position of the next entry to examine in each slab that is being emptied. */
  #positions: KeyId[] = [];
  #hasSparseLeaves = false;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get hasWork(): boolean {
    return this.#hasSparseLeaves || this.#positions.length > 0;
  }

  /** Call after keys or rows were removed. */
  begin(): void {
    this.#hasSparseLeaves = this.#tables.tree.hasSparseLeaves;
    this.#positions = this.#tables.arena.drain.drainingSlabs();
    if (this.#positions.length === 0) this.#chooseSlab();
  }

  /** Does one step, and returns its cost in rows. `keepsNames` is true if a reader may have a KeyName. */
  step(keepsNames: boolean): number {
    const { arena, rows, tree } = this.#tables;
    if (this.#hasSparseLeaves) {
      if (tree.hasSparseLeaves) tree.packLeaves();
      else this.#hasSparseLeaves = false;
      return CHUNK_COST;
    }
    const key = arena.drain.nextToMove(this.#positions.pop()!);
    if (key === NO_KEY) {
      if (!this.hasWork) this.#chooseSlab();
      return CHUNK_COST;
    }
    this.#positions.push(key + 1);
    const length = rows.historyLength(arena.newestOf(key), MOVED_ROWS_MAX + 1);
    if (length <= MOVED_ROWS_MAX) this.#tables.moveKey(key, keepsNames);
    return MOVE_COST + length;
  }

  #chooseSlab(): void {
    const start = this.#tables.arena.drain.drainSparseSlab();
    if (start !== NO_KEY) this.#positions.push(start);
  }
}
