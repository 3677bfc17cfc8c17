// A map in the order of insertion that finds its first entry in constant time. V8's Map and Set first skip the slots of all
// deleted entries, so using one as a queue takes quadratic time. As with a Map, an iteration visits the entries that are
// added meanwhile, and skips those that are deleted.
import { type Linked, LinkedList } from "./linked-list.ts";

interface Link<K, V> extends Linked<Link<K, V>> {
  readonly key: K;
  readonly value: V;
}

export class LinkedMap<K, V> {
  readonly #links = new Map<K, Link<K, V>>();
  readonly #list = new LinkedList<Link<K, V>>();

  get size(): number {
    return this.#links.size;
  }

  get first(): { readonly key: K; readonly value: V } | undefined {
    return this.#list.first;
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
    const link: Link<K, V> = { key, value, older: undefined, newer: undefined, isRemoved: false };
    this.#list.push(link);
    this.#links.set(key, link);
  }

  delete(key: K): boolean {
    const link = this.#links.get(key);
    if (link === undefined) return false;
    this.#links.delete(key);
    this.#list.remove(link);
    return true;
  }

  /** Iterates over the keys. */
  *[Symbol.iterator](): Generator<K, void, undefined> {
    for (let link = this.#list.first; link !== undefined; link = this.#list.after(link)) yield link.key;
  }
}
