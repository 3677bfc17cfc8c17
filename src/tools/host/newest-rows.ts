// Finds the newest row of each key while a database file is read in revision order. It uses the tables of the index,
// because a file can have more keys than fit into a Map, or into V8's heap.
import { KeyArena } from "../../core/mvcc/key-arena.ts";
import { NO_KEY } from "../../core/mvcc/key-entry.ts";
import { KeyHash } from "../../core/mvcc/key-hash.ts";
import { nodeRandom } from "../../node/random.ts";

const PAGE_BITS = 16;
const PAGE_MASK = (1 << PAGE_BITS) - 1;
/** Markers that are stored for a key instead of the position of its newest row. */
const DELETED = -1;
const EXCLUDED = -2;
const BYTES_PER_KEY = 1024;
const KEYS_EXPECTED_MAX = 1 << 20;

export class NewestRows {
  /** The number of keys that exist. */
  size = 0;
  readonly #arena = new KeyArena(nodeRandom().below(2 ** 31));
  readonly #hash: KeyHash;
  /** One byte per row, which is 1 for the newest row of a key that exists. */
  readonly #pages: Uint8Array[] = [];
  #rows = 0;

  /** The table of keys is sized for a database file, because growing it costs more than filling it. */
  static forFile(fileBytes: number): NewestRows {
    return new NewestRows(Math.min(KEYS_EXPECTED_MAX, fileBytes / BYTES_PER_KEY));
  }

  constructor(keysExpected = 0) {
    this.#hash = new KeyHash(this.#arena, keysExpected);
  }

  /** Adds the next row. The first has position 0. */
  add(key: Uint8Array, tombstone: boolean): void {
    const position = this.#rows++;
    if ((position & PAGE_MASK) === 0) this.#pages.push(new Uint8Array(PAGE_MASK + 1));
    this.#set(key, tombstone ? DELETED : position);
  }

  /** Treats the key as deleted, even if further rows write it. */
  exclude(key: Uint8Array): void {
    this.#set(key, EXCLUDED);
  }

  has(position: number): boolean {
    return this.#pages[position >>> PAGE_BITS]?.[position & PAGE_MASK] === 1;
  }

  #set(key: Uint8Array, position: number): void {
    const arena = this.#arena;
    const code = arena.probe(key);
    let id = this.#hash.find(code);
    if (id === NO_KEY) {
      id = arena.addProbe();
      this.#hash.add(code, id);
    } else if (arena.newestOf(id) === EXCLUDED) return;
    else this.#count(arena.newestOf(id), -1);
    arena.setNewest(id, position);
    this.#count(position, 1);
  }

  #count(position: number, change: 1 | -1): void {
    if (position < 0) return;
    this.#pages[position >>> PAGE_BITS]![position & PAGE_MASK]! += change;
    this.size += change;
  }
}
