// A queue that serves its owners in turn, and the items of one owner in their order of arrival. An owner with many items
// must never delay another owner by more than one of them.
import { LinkedMap } from "./linked-map.ts";

/** The items of one owner, oldest first. */
export type Items<T> = Iterable<T> & { readonly size: number; has(item: T): boolean };

const NO_ITEMS: Items<never> = new Set();

export class RoundRobin<T, O = unknown> {
  /** In the order in which the owners are served. No queue is empty. */
  readonly #queues = new LinkedMap<O, LinkedMap<T, undefined>>();
  #size = 0;

  /** The number of items. */
  get size(): number {
    return this.#size;
  }

  get isEmpty(): boolean {
    return this.#queues.size === 0;
  }

  /** The item that `shift` would return. */
  get first(): T | undefined {
    return this.#queues.first?.value.first?.key;
  }

  /** The owners that have items, starting with the next to be served. */
  owners(): Iterable<O> {
    return this.#queues;
  }

  itemsOf(owner: O): Items<T> {
    return this.#queues.get(owner) ?? NO_ITEMS;
  }

  /** Returns up to `max` items without removing them, one of each ready owner in turn. */
  peek(max: number, isReady: (owner: O) => boolean): T[] {
    const turns: Iterator<T>[] = [];
    for (const owner of this.#queues)
      if (isReady(owner) && turns.push(this.itemsOf(owner)[Symbol.iterator]()) === max) break;
    const items: T[] = [];
    for (let at = 0; at < turns.length && items.length < max; at++) {
      const next = turns[at]!.next();
      if (next.done === true) continue;
      items.push(next.value);
      turns.push(turns[at]!);
    }
    return items;
  }

  /** Owners are compared by identity. */
  add(owner: O, item: T): void {
    const queue = this.#queues.get(owner) ?? new LinkedMap<T, undefined>();
    if (queue.has(item)) return;
    if (queue.size === 0) this.#queues.append(owner, queue);
    queue.append(item, undefined);
    this.#size++;
  }

  /** Returns false if the item was not queued. The owner keeps its place. */
  delete(owner: O, item: T): boolean {
    const queue = this.#queues.get(owner);
    if (!queue?.delete(item)) return false;
    if (queue.size === 0) this.#queues.delete(owner);
    this.#size--;
    return true;
  }

  /** Call when the owner has been served. */
  moveToEnd(owner: O): void {
    const queue = this.#queues.get(owner);
    if (queue !== undefined) this.#queues.append(owner, queue);
  }

  /** Removes the first item, and moves its owner to the end. */
  shift(): T | undefined {
    const next = this.#queues.first;
    if (next === undefined) return undefined;
    const item = next.value.first!.key;
    this.delete(next.key, item);
    this.moveToEnd(next.key);
    return item;
  }
}
