// A map in the order of insertion that finds its first entry in constant time. V8's Map and Set first skip the slots of all
// deleted entries, so using one as a queue takes quadratic time. As with a Map, an iteration visits the entries that are
// added meanwhile, and skips those that are deleted.

type Link<K, V> = {
  readonly key: K;
  readonly value: V;
  /** A deleted link keeps this field, so that an iteration finds its way back into the list. */
  older: Link<K, V> | undefined;
  newer: Link<K, V> | undefined;
  isDeleted: boolean;
};

export class LinkedMap<K, V> {
  readonly #links = new Map<K, Link<K, V>>();
  #oldest: Link<K, V> | undefined = undefined;
  #newest: Link<K, V> | undefined = undefined;

  get size(): number {
    return this.#links.size;
  }

  get first(): { readonly key: K; readonly value: V } | undefined {
    return this.#oldest;
  }

  has(key: K): boolean {
    return this.#links.has(key);
  }

  get(key: K): V | undefined {
    return this.#links.get(key)?.value;
  }

  /** Makes this the last entry, also if the key is already present. */
  append(key: K, value: V): void {
    this.delete(key);
    const older = this.#newest;
    const link: Link<K, V> = { key, value, older, newer: undefined, isDeleted: false };
    if (older === undefined) this.#oldest = link;
    else older.newer = link;
    this.#newest = link;
    this.#links.set(key, link);
  }

  delete(key: K): boolean {
    const link = this.#links.get(key);
    if (link === undefined) return false;
    this.#links.delete(key);
    const { older, newer } = link;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    link.newer = undefined;
    link.isDeleted = true;
    return true;
  }

  /** Iterates over the keys. */
  *[Symbol.iterator](): Generator<K, void, undefined> {
    let link = this.#oldest;
    while (link !== undefined) {
      yield link.key;
      while (link?.isDeleted === true) link = link.older;
      link = link === undefined ? this.#oldest : link.newer;
    }
  }
}
