// Maps for keys that a client chooses. V8 hashes a bigint without a seed, and a string of more than 16,383
// characters by its length alone, so a client could make all keys of a plain Map collide. These maps give V8 only
// strings that it hashes with its random seed.

/** V8 hashes the content of strings up to this length. */
const HASHED_LENGTH_MAX = 16_383;

/** V8 throws when a Map needs room for more than 2^24 entries, and deleted entries can take up half of that room. */
const MAP_ENTRIES_MAX = 1 << 23;

/** A Map without V8's limit on entries. The order of insertion is kept only up to `entriesMax` entries. */
export class LargeMap<K, V> {
  readonly #first = new Map<K, V>();
  readonly #entriesMax: number;
  #rest: LargeMap<K, V> | undefined = undefined;

  constructor(entriesMax = MAP_ENTRIES_MAX) {
    this.#entriesMax = entriesMax;
  }

  get size(): number {
    return this.#first.size + (this.#rest?.size ?? 0);
  }

  get(key: K): V | undefined {
    return this.#first.get(key) ?? this.#rest?.get(key);
  }

  has(key: K): boolean {
    return this.#first.has(key) || this.#rest?.has(key) === true;
  }

  set(key: K, value: V): void {
    const hasRoom = this.#first.size < this.#entriesMax;
    if (hasRoom ? this.#rest?.has(key) !== true : this.#first.has(key)) this.#first.set(key, value);
    else {
      this.#rest ??= new LargeMap(this.#entriesMax);
      this.#rest.set(key, value);
    }
  }

  delete(key: K): boolean {
    return this.#first.delete(key) || this.#rest?.delete(key) === true;
  }

  clear(): void {
    this.#first.clear();
    this.#rest = undefined;
  }

  values(): IterableIterator<V> {
    return this.#rest === undefined ? this.#first.values() : this.#allValues();
  }

  *#allValues(): IterableIterator<V> {
    yield* this.#first.values();
    yield* this.#rest?.values() ?? [];
  }
}

/** A map from strings of any length. Long keys are iterated after the others. */
export class TextMap<V> {
  readonly #short = new LargeMap<string, V>();
  /** Maps the prefix of long keys to a map of their remainders. */
  #long: Map<string, TextMap<V>> | undefined = undefined;
  #longSize = 0;

  get size(): number {
    return this.#short.size + this.#longSize;
  }

  get(key: string): V | undefined {
    if (key.length <= HASHED_LENGTH_MAX) return this.#short.get(key);
    return this.#long?.get(key.slice(0, HASHED_LENGTH_MAX))?.get(key.slice(HASHED_LENGTH_MAX));
  }

  has(key: string): boolean {
    return this.get(key) !== undefined;
  }

  set(key: string, value: V): void {
    if (key.length <= HASHED_LENGTH_MAX) {
      this.#short.set(key, value);
      return;
    }
    this.#long ??= new Map();
    const start = key.slice(0, HASHED_LENGTH_MAX);
    let rest = this.#long.get(start);
    if (rest === undefined) {
      rest = new TextMap();
      // Copy the prefix. A substring would keep the whole original key in memory for as long as other keys share the
      // prefix.
      this.#long.set(` ${start}`.slice(1), rest);
    }
    const before = rest.size;
    rest.set(key.slice(HASHED_LENGTH_MAX), value);
    this.#longSize += rest.size - before;
  }

  delete(key: string): boolean {
    if (key.length <= HASHED_LENGTH_MAX) return this.#short.delete(key);
    const start = key.slice(0, HASHED_LENGTH_MAX);
    const rest = this.#long?.get(start);
    if (rest?.delete(key.slice(HASHED_LENGTH_MAX)) !== true) return false;
    if (rest.size === 0) this.#long!.delete(start);
    this.#longSize--;
    return true;
  }

  clear(): void {
    this.#short.clear();
    this.#long = undefined;
    this.#longSize = 0;
  }

  values(): IterableIterator<V> {
    return this.#longSize === 0 ? this.#short.values() : this.#allValues();
  }

  *#allValues(): IterableIterator<V> {
    yield* this.#short.values();
    for (const rest of this.#long?.values() ?? []) yield* rest.values();
  }
}

const ID = new BigInt64Array(1);
const ID_PARTS = new Uint16Array(ID.buffer);

/**
 * Converts an id to a Map key. The key does not start with a digit, because V8 may use the value of a decimal string as
 * its hash.
 */
function textOf(id: bigint): string {
  ID[0] = id;
  return String.fromCharCode(0x23, ID_PARTS[0]!, ID_PARTS[1]!, ID_PARTS[2]!, ID_PARTS[3]!);
}

/** A map from 64-bit ids, in the order of insertion. */
export class IdMap<Id extends bigint, V> {
  readonly #values = new LargeMap<string, V>();

  get size(): number {
    return this.#values.size;
  }

  get(id: Id): V | undefined {
    return this.#values.get(textOf(id));
  }

  has(id: Id): boolean {
    return this.#values.has(textOf(id));
  }

  set(id: Id, value: V): void {
    this.#values.set(textOf(id), value);
  }

  delete(id: Id): boolean {
    return this.#values.delete(textOf(id));
  }

  clear(): void {
    this.#values.clear();
  }

  values(): IterableIterator<V> {
    return this.#values.values();
  }
}
