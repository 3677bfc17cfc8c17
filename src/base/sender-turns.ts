// A queue in which owners take turns, and so do the connections of each owner. More connections must never give an owner
// more turns, and a program must not wait for the whole backlog of another one with the same host and certificate.
import { LinkedMap } from "./linked-map.ts";
import { RoundRobin } from "./round-robin.ts";

/** A connection, which is compared by identity. */
export type Sender = { readonly owner: string };

export class SenderTurns<T extends { readonly sender: Sender }> {
  /** In the order in which the owners are served. No queue is empty. */
  readonly #owners = new LinkedMap<string, RoundRobin<T, Sender>>();

  get isEmpty(): boolean {
    return this.#owners.size === 0;
  }

  /** The item that `shift` would return. */
  get first(): T | undefined {
    return this.#owners.first?.value.first;
  }

  add(item: T): void {
    const { sender } = item;
    if (!this.#owners.has(sender.owner)) this.#owners.append(sender.owner, new RoundRobin());
    this.#owners.get(sender.owner)!.add(sender, item);
  }

  delete(item: T): void {
    const queue = this.#owners.get(item.sender.owner);
    if (queue?.delete(item.sender, item) && queue.isEmpty) this.#owners.delete(item.sender.owner);
  }

  /** Removes the first item, and moves its connection and its owner to the end. */
  shift(): T | undefined {
    const next = this.#owners.first;
    if (next === undefined) return undefined;
    const item = next.value.shift();
    if (next.value.isEmpty) this.#owners.delete(next.key);
    else this.#owners.append(next.key, next.value);
    return item;
  }
}
