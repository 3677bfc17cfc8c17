// An in-memory copy of the keys with a prefix. A reader must never see a partial transaction, a partial listing, or
// data from an informer that has stopped.

import { copyBytes, equalBytes, latin1FromBytes } from "../../base/bytes.ts";
import { knownOptions } from "../arguments.ts";
import { notify } from "../background.ts";
import { deleteEvent, Entry, type Listing, listingOf, putEvent, type WatchEvent } from "../entry.ts";
import { fingerprint } from "../history.ts";
import { type Bytes, toBytes } from "../keys.ts";
import type { KeyServices } from "../services/key-services.ts";
import { Follower, type FollowOptions } from "./follower.ts";
import type { Update } from "./list-watch.ts";

/**
 * An in-memory copy of all keys with a prefix, always consistent as of `revision`. The copy may lag behind the cluster;
 * `sync` waits until it is current. After a compaction or a restore, the informer lists the keys again and reports the
 * differences as events.
 */
export class Informer {
  /** Resolves after `close`. Rejects if the informer cannot continue, for example without permission. */
  readonly done: Promise<void>;
  readonly #follower: Follower;
  /** Indexed by the key in latin1. */
  readonly #entries = new Map<string, Entry>();
  readonly #listeners = new Set<(event: WatchEvent) => void>();
  /** The last event of each key, held back until the whole revision or listing has arrived. */
  readonly #staged = new Map<string, WatchEvent>();
  #revision = 0;

  /** @internal */
  constructor(services: KeyServices, prefix: Bytes, options: FollowOptions) {
    const copy = { name: "informer", apply: (update: Update) => this.#apply(update) };
    this.#follower = new Follower(services, prefix, copy, options);
    this.done = this.#follower.done;
  }

  /** @internal */
  async started(): Promise<this> {
    await this.#follower.listed();
    return this;
  }

  /** The revision that the copy shows. */
  get revision(): number {
    return this.#revision;
  }

  /** The number of keys. */
  get size(): number {
    return this.#entries.size;
  }

  /** False while the watch is disconnected. */
  get connected(): boolean {
    return this.#follower.connected;
  }

  /** Returns one entry by its full key. Throws if the informer has stopped. */
  get(key: Bytes): Entry | undefined {
    this.#follower.check();
    return this.#entries.get(latin1FromBytes(toBytes(key)));
  }

  /**
   * Returns all keys, or only those with the given prefix, in the server's order. Throws if the informer has stopped.
   */
  list(prefix: Bytes = ""): Listing {
    this.#follower.check();
    const start = latin1FromBytes(toBytes(prefix));
    const keys = [...this.#entries.keys()].filter((key) => key.startsWith(start)).sort();
    return listingOf(
      keys.map((key) => this.#entries.get(key)!),
      this.#revision,
    );
  }

  /**
   * Calls `listener` for each later change, once the change's whole revision is applied. Events have `previous`.
   *
   * @returns The function that removes the listener.
   */
  on<T extends "put" | "delete" | "change">(
    type: T,
    listener: (event: T extends "change" ? WatchEvent : WatchEvent & { type: T }) => void,
  ): () => void {
    if (!["put", "delete", "change"].includes(type))
      throw new TypeError(`an informer has the events "put", "delete" and "change", not "${type}"`);
    const isWanted = (event: WatchEvent): event is Parameters<typeof listener>[0] =>
      type === "change" || type === event.type;
    const filtered = (event: WatchEvent): void => {
      if (isWanted(event)) listener(event);
    };
    this.#listeners.add(filtered);
    return () => void this.#listeners.delete(filtered);
  }

  /**
   * Resolves when the copy has every change that was made before the call. Costs the server one pass over the
   * prefix. Rejects with an RpcError after `timeoutMillis` (10,000).
   */
  async sync(options?: { readonly timeoutMillis?: number }): Promise<void> {
    await this.#follower.sync(knownOptions("sync", options, { timeoutMillis: true })?.timeoutMillis);
  }

  close(): Promise<void> {
    return this.#follower.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #apply({ events, revision }: Update): void {
    for (const event of events) this.#staged.set(latin1FromBytes(event.keyBytes), event);
    if (revision === undefined) return;
    const changes = [...this.#staged].flatMap(([key, event]) => this.#change(key, event) ?? []);
    this.#staged.clear();
    this.#revision = revision;
    const listeners = [...this.#listeners];
    for (const event of changes)
      for (const listener of listeners) if (this.#listeners.has(listener)) notify(listener, event);
  }

  /** Returns the event for listeners, or undefined if the copy is unchanged. */
  #change(key: string, { entry, keyBytes, revision }: WatchEvent): WatchEvent | undefined {
    const previous = this.#entries.get(key);
    if (entry === undefined)
      return this.#entries.delete(key) ? deleteEvent(keyBytes, revision, previous) : undefined;
    const hasSameValue = previous?.modRevision === revision && equalBytes(previous.value, entry.value);
    if (hasSameValue && fingerprint(previous) === fingerprint(entry)) return undefined;
    // Copy the bytes, because a view would keep the whole response in memory.
    const kept = new Entry({ ...entry, key: copyBytes(keyBytes), value: copyBytes(entry.value) });
    this.#entries.set(key, kept);
    return putEvent(kept, previous);
  }
}
