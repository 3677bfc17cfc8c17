// Copies a prefix to another cluster or namespace, and keeps it current. It must never delete a key that it has not
// written.

import type { RequestOp } from "../../wire/generated/etcdserverpb.ts";
import { knownOptions } from "../arguments.ts";
import { notify, retrying } from "../background.ts";
import type { WatchEvent } from "../entry.ts";
import { RpcError } from "../errors.ts";
import type { Bytes } from "../keys.ts";
import type { KeyServices } from "../services/key-services.ts";
import { op } from "../services/kv.ts";
import { Follower, type FollowOptions } from "./follower.ts";
import type { Update } from "./list-watch.ts";

/** etcd's default --max-txn-ops. */
const TXN_OPS_MAX = 128;
/** Below etcd's default --max-request-bytes. */
const TXN_BYTES_MAX = 1 << 20;

/**
 * A running copy of a prefix. Each revision of the source becomes one transaction in the destination, or several if it
 * has more than 128 keys or 1 MiB. Leases are not copied, but an expiry is mirrored as a deletion.
 */
export class Mirror {
  /** Resolves after `close`. Rejects if the mirror cannot continue, for example without permission. */
  readonly done: Promise<void>;
  readonly #follower: Follower;
  readonly #destination: KeyServices;
  readonly #options: FollowOptions;

  /** @internal */
  constructor(source: KeyServices, prefix: Bytes, destination: KeyServices, options: FollowOptions) {
    this.#destination = destination;
    this.#options = options;
    const apply = (update: Update, signal: AbortSignal): Promise<void> => this.#apply(update, signal);
    this.#follower = new Follower(source, prefix, { name: "mirror", apply }, options);
    this.done = this.#follower.done;
  }

  /** @internal */
  async started(): Promise<this> {
    await this.#follower.listed();
    return this;
  }

  /** The last revision of the source that is in the destination. */
  get revision(): number {
    return this.#follower.revision;
  }

  /**
   * Resolves when the destination has every change that was made before the call. Rejects with an RpcError after
   * `timeoutMillis` (10,000).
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

  async #apply({ events }: Update, signal: AbortSignal): Promise<void> {
    const { kv, clock } = this.#destination;
    const report = (error: unknown): never => {
      if (error instanceof RpcError && error.temporary) notify(this.#options.onInterrupted, error);
      throw error;
    };
    for (const success of transactions(events)) {
      const write = (): Promise<unknown> => kv.txn({ success }, { signal });
      // Do not retry during the initial copy: the caller is waiting for it, and must learn of an unreachable
      // destination.
      await (this.revision === 0 ? write() : retrying(clock, signal, () => write().catch(report)));
    }
  }
}

function* transactions(events: readonly WatchEvent[]): Generator<RequestOp[]> {
  let operations: RequestOp[] = [];
  let bytes = 0;
  for (const { keyBytes, entry } of events) {
    const size = keyBytes.length + (entry?.value.length ?? 0);
    if (operations.length === TXN_OPS_MAX || (operations.length > 0 && bytes + size > TXN_BYTES_MAX)) {
      yield operations;
      operations = [];
      bytes = 0;
    }
    operations.push(entry === undefined ? op.delete(keyBytes) : op.put(keyBytes, entry.value));
    bytes += size;
  }
  if (operations.length > 0) yield operations;
}
