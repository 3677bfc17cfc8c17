// A queue that serves its owners in turn, and the items of one owner in their order of arrival. An owner with many items
// must never delay another owner by more than one of them.

export class RoundRobin<T> {
  /** In the order in which the owners are served. No set is empty. */
  readonly #queues = new Map<unknown, Set<T>>();

  get isEmpty(): boolean {
    return this.#queues.size === 0;
  }

  /** The item that `shift` would return. */
  get first(): T | undefined {
    for (const queue of this.#queues.values()) for (const item of queue) return item;
    return undefined;
  }

  /** Owners are compared by identity. */
  add(owner: unknown, item: T): void {
    const queue = this.#queues.get(owner);
    if (queue === undefined) this.#queues.set(owner, new Set([item]));
    else queue.add(item);
  }

  delete(owner: unknown, item: T): void {
    const queue = this.#queues.get(owner);
    if (queue?.delete(item) && queue.size === 0) this.#queues.delete(owner);
  }

  /** Removes the first item, and moves its owner to the end. */
  shift(): T | undefined {
    for (const [owner, queue] of this.#queues)
      for (const item of queue) {
        queue.delete(item);
        this.#queues.delete(owner);
        if (queue.size > 0) this.#queues.set(owner, queue);
        return item;
      }
    return undefined;
  }
}
