// Copies a prefix to another cluster or namespace, and keeps it current. It must never delete a key that it has not
// written, and a request that arrives late must never undo a later one.

import { latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import { Code } from "../../base/errors.ts";
import type { RangeResponse, RequestOp } from "../../wire/generated/etcdserverpb.ts";
import { knownOptions } from "../arguments.ts";
import { notify, retrying } from "../background.ts";
import type { WatchEvent } from "../entry.ts";
import { RpcError } from "../errors.ts";
import type { Bytes } from "../keys.ts";
import type { KeyServices } from "../services/key-services.ts";
import { compare, op } from "../services/kv.ts";
import { Follower, type FollowOptions } from "./follower.ts";
import type { Update } from "./list-watch.ts";

/** etcd's default --max-txn-ops. */
const TXN_OPS_MAX = 128;
/** Below etcd's default --max-request-bytes. */
const TXN_BYTES_MAX = 1 << 20;
/** The lease is never renewed, so none outlives its mirror for longer. */
const GUARD_TTL_SECONDS = 600;

export type MirrorOptions = FollowOptions & {
  /**
   * Continues after the source was restored or replaced, and so deletes or rolls back whatever the source has lost. By
   * default `done` rejects instead, and the copy stays as it is.
   */
  readonly followRestores?: boolean;
};

/**
 * A running copy of a prefix. Each revision of the source becomes one transaction in the destination, or several if it
 * has more than 128 keys or 1 MiB. Leases are not copied, but an expiry is mirrored as a deletion. The first keys
 * of an empty copy are written twice.
 */
export class Mirror {
  /** Resolves after `close`. Rejects if the mirror cannot continue, as without permission or after a restore of the source. */
  readonly done: Promise<void>;
  readonly #follower: Follower;
  readonly #destination: KeyServices;
  readonly #options: FollowOptions;
  /** The mod revision in the destination of each key that this mirror has written and not deleted, by its name in latin1. */
  readonly #written = new Map<string, number>();
  #lastWritten = "";
  /** Granted when the copy becomes empty, so that the next put need not wait for it. It may have expired. */
  #lease: bigint | undefined;

  /** @internal */
  constructor(source: KeyServices, prefix: Bytes, destination: KeyServices, options: MirrorOptions) {
    this.#destination = destination;
    this.#options = options;
    const apply = (update: Update, signal: AbortSignal): Promise<void> => this.#apply(update, signal);
    const onRestored = options.followRestores === true ? undefined : restoredError;
    this.#follower = new Follower(source, prefix, { name: "mirror", apply, onRestored }, options);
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
    for (const batch of transactions(events)) {
      const puts = batch.filter(({ entry }) => entry !== undefined);
      if (this.revision > 0 && this.#written.size === 0 && puts.length > 0)
        await this.#writeFirst(puts, signal);
      else await this.#repeat(signal, (isRetry) => this.#write(batch, isRetry, signal));
    }
    if (this.#written.size === 0) await this.#guardLease(signal);
  }

  #repeat<T>(signal: AbortSignal, attempt: (isRetry: boolean) => Promise<T>): Promise<T> {
    // Do not retry during the initial copy: the caller is waiting for it, and must learn of an unreachable destination.
    if (this.revision === 0) return attempt(false);
    const report = (error: unknown): never => {
      if (error instanceof RpcError && error.temporary) notify(this.#options.onInterrupted, error);
      throw error;
    };
    let attempts = 0;
    return retrying(this.#destination.clock, signal, () => attempt(attempts++ > 0).catch(report));
  }

  async #guardLease(signal: AbortSignal): Promise<bigint> {
    const grant = () => this.#destination.lease.grant(GUARD_TTL_SECONDS, { signal });
    this.#lease ??= (await this.#repeat(signal, grant)).id;
    return this.#lease;
  }

  /**
   * An empty copy has no key that could guard a write. So the puts name a lease, and are then repeated without it. An
   * earlier attempt that is still on its way fails once that lease is revoked. If the mirror ends between the two, the
   * copy returns to the last revision that it has reported.
   */
  async #writeFirst(puts: readonly WatchEvent[], signal: AbortSignal): Promise<void> {
    const id = await this.#guardLease(signal);
    let wasRetried = false;
    const isWritten = await this.#repeat(signal, (isRetry) => {
      wasRetried = isRetry;
      return this.#write(puts, isRetry, signal, id).then(() => true, unlessLeaseEnded);
    });
    if (isWritten) await this.#repeat(signal, (isRetry) => this.#write(puts, isRetry, signal));
    if (!isWritten || wasRetried) this.#lease = undefined;
    if (!isWritten) await this.#writeFirst(puts, signal);
    else if (wasRetried)
      await this.#repeat(signal, () =>
        this.#destination.lease.revoke(id, { signal }).catch(unlessLeaseEnded),
      );
  }

  /**
   * Each attempt applies only while one key, its guard, has a known mod revision. A retry changes that key, so an
   * earlier attempt that is still on its way fails.
   */
  async #write(
    batch: readonly WatchEvent[],
    isRetry: boolean,
    signal: AbortSignal,
    lease?: bigint,
  ): Promise<void> {
    const keys = batch.map(({ keyBytes }) => latin1FromBytes(keyBytes));
    const operations = batch.map(({ keyBytes, entry }) => {
      if (entry === undefined) return op.delete(keyBytes);
      return op.put(keyBytes, entry.value, lease === undefined ? {} : { lease });
    });
    for (;;) {
      const guard = this.#guardFor(keys);
      if (isRetry && !keys.includes(guard)) {
        const rewrite = op.put(latin1ToBytes(guard), "", { ignoreValue: true });
        const rewritten = await this.#guarded(guard, [rewrite], signal);
        if (rewritten === undefined) continue;
        this.#written.set(guard, rewritten);
      }
      const revision = await this.#guarded(guard, operations, signal);
      if (revision === undefined) continue;
      for (const [at, key] of keys.entries()) {
        if (batch[at]!.entry === undefined) this.#written.delete(key);
        else {
          this.#written.set(key, revision);
          this.#lastWritten = key;
        }
      }
      return;
    }
  }

  /** Prefers a key that exists, because a missing one looks the same after it was written and deleted again. */
  #guardFor(keys: readonly string[]): string {
    const existing = [...keys, this.#lastWritten].find((key) => key !== "" && this.#written.has(key));
    return existing ?? this.#written.keys().next().value ?? keys[0]!;
  }

  /** Returns the transaction's revision. If the guard has changed, it records the guard's state and returns undefined. */
  async #guarded(guard: string, success: RequestOp[], signal: AbortSignal): Promise<number | undefined> {
    const key = latin1ToBytes(guard);
    const unchanged = compare.modRevision(key, "=", this.#written.get(guard) ?? 0);
    const { succeeded, header, responses } = await this.#destination.kv.txn(
      { compare: [unchanged], success, failure: [op.get(key, { keysOnly: true })] },
      { signal },
    );
    if (succeeded) return header!.revision;
    const [found] = (responses[0]!.response!.value as RangeResponse).kvs;
    if (found === undefined) this.#written.delete(guard);
    else this.#written.set(guard, found.modRevision);
    return undefined;
  }
}

function unlessLeaseEnded(error: unknown): undefined {
  if (!(error instanceof RpcError && error.code === Code.NotFound)) throw error;
}

function restoredError(sign: string): Error {
  return new Error(
    `the mirror has stopped, because its source was restored or replaced (${sign}). The copy may have keys that the ` +
      "source has lost: save them, and then start a new mirror. The option followRestores discards them instead",
  );
}

function* transactions(events: readonly WatchEvent[]): Generator<WatchEvent[]> {
  let batch: WatchEvent[] = [];
  let bytes = 0;
  for (const event of events) {
    const size = event.keyBytes.length + (event.entry?.value.length ?? 0);
    if (batch.length === TXN_OPS_MAX || (batch.length > 0 && bytes + size > TXN_BYTES_MAX)) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(event);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}
