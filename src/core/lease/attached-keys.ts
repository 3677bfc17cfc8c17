// The keys attached to one lease. Every keepalive, and every put with the lease, requires permission for all of these
// keys. The results of recent permission checks are therefore cached and updated incrementally.
import { TextMap } from "../../base/client-maps.ts";
import type { Key } from "../../base/key.ts";

/** Must always give the same result for the same key. */
export type KeyTest = (key: Key) => boolean;

/**
 * A cached result. `failing` is a key that failed the test (it may have been detached since), or undefined if all pass.
 */
type Verdict = { readonly test: KeyTest; failing: Key | undefined };

/** Results are not cached for leases with fewer keys than this. */
const REMEMBERED_KEYS_MIN = 16;
/**
 * The maximum number of cached results; the oldest is evicted. Each newly attached key must be tested once for every
 * cached result.
 */
const VERDICTS_MAX = 16;

/** Heap bytes of a key besides its characters, and of an empty map, for the memory quota. */
const KEY_HEAP_BYTES = 80;
const MAP_HEAP_BYTES = 280;

/** The heap bytes that attaching a key of this length adds. */
export function attachedKeyBytes(keyLength: number): number {
  return keyLength + KEY_HEAP_BYTES;
}

export class AttachedKeys {
  /** Most leases have one key or none, and a map would double their memory. */
  #keys: TextMap<Key> | Key | undefined = undefined;
  #keyBytes = 0;
  #verdicts: Verdict[] | undefined = undefined;

  get size(): number {
    const keys = this.#keys;
    return typeof keys === "string" ? 1 : (keys?.size ?? 0);
  }

  /** An estimate of the memory that the keys take on V8's heap. */
  get heapBytes(): number {
    return this.#keyBytes + this.size * KEY_HEAP_BYTES + (this.#keys instanceof TextMap ? MAP_HEAP_BYTES : 0);
  }

  [Symbol.iterator](): IterableIterator<Key> {
    const keys = this.#keys;
    return (typeof keys === "string" ? [keys] : (keys ?? [])).values();
  }

  add(key: Key): void {
    if (this.#has(key)) return;
    this.#keyBytes += key.length;
    if (typeof this.#keys === "string") {
      const only = this.#keys;
      this.#keys = new TextMap();
      this.#keys.set(only, only);
    }
    if (this.#keys === undefined) this.#keys = key;
    else this.#keys.set(key, key);
    if (this.#verdicts === undefined) return;
    for (const verdict of this.#verdicts)
      if (verdict.failing === undefined && !verdict.test(key)) verdict.failing = key;
  }

  delete(key: Key): void {
    if (!this.#has(key)) return;
    this.#keyBytes -= key.length;
    if (this.#keys instanceof TextMap) this.#keys.delete(key);
    if (this.#keys === key || this.size === 0) this.clear();
  }

  clear(): void {
    this.#keys = undefined;
    this.#keyBytes = 0;
    this.#verdicts = undefined;
  }

  every(test: KeyTest): boolean {
    if (this.size < REMEMBERED_KEYS_MIN) return this.#findFailing(test) === undefined;
    this.#verdicts ??= [];
    let verdict = this.#verdicts.find((each) => each.test === test);
    if (verdict === undefined) {
      verdict = { test, failing: this.#findFailing(test) };
      if (this.#verdicts.push(verdict) > VERDICTS_MAX) this.#verdicts.shift();
    } else if (verdict.failing !== undefined && !this.#has(verdict.failing)) {
      verdict.failing = this.#findFailing(test);
    }
    return verdict.failing === undefined;
  }

  #has(key: Key): boolean {
    return this.#keys instanceof TextMap ? this.#keys.has(key) : this.#keys === key;
  }

  #findFailing(test: KeyTest): Key | undefined {
    for (const key of this) if (!test(key)) return key;
    return undefined;
  }
}
