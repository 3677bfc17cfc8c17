// The queue behind locks and elections: each session writes one key under the lock's name, and the oldest key is first.
// The key format matches clientv3's concurrency package, so all clients compete for the same locks.
import { latin1FromBytes } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import {
  type Compare,
  type RangeResponse,
  SortOrder,
  SortTarget,
  type TxnResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { wrongArgument } from "../arguments.ts";
import { pause, retrying } from "../background.ts";
import { type Entry, entryOf } from "../entry.ts";
import { CompactedError, RpcError } from "../errors.ts";
import { ListWatch } from "../follow/list-watch.ts";
import { fingerprint } from "../history.ts";
import type { Bytes } from "../keys.ts";
import type { KeyServices } from "../services/key-services.ts";
import { compare, op, type Transaction } from "../services/kv.ts";
import type { CallOptions } from "../transport/rpc.ts";
import { Watcher } from "../watcher.ts";
import { LostError } from "./session.ts";

/** One key in the queue. */
export type Ticket = {
  readonly key: string;
  readonly createRevision: number;
  /** True while this key exists. */
  readonly exists: Compare;
};

/** Keeps a repeatedly rejected watch from becoming a busy loop. */
const REREAD_MILLIS = 50;
const BY_AGE = { prefix: true, sortTarget: SortTarget.CREATE, limit: 1 } as const;

/** Methods with a signal retry until it is aborted, and then reject with its reason. */
export class Queue {
  readonly #services: KeyServices;
  readonly #prefix: string;

  constructor(services: KeyServices, name: string) {
    if (typeof name !== "string")
      throw wrongArgument("the name of a lock or election must be a string", name);
    this.#services = services;
    this.#prefix = `${name}/`;
  }

  async join(lease: bigint, value: Bytes, signal: AbortSignal): Promise<Ticket> {
    const key = `${this.#prefix}${BigInt.asUintN(64, lease).toString(16)}`;
    const response = await this.#txn(signal, {
      compare: [compare.createRevision(key, "=", 0)],
      success: [op.put(key, value, { lease }), op.get(key)],
      // An earlier attempt has already written the key.
      failure: [op.get(key)],
    });
    const { createRevision } = lastRange(response).kvs[0]!;
    return { key, createRevision, exists: compare.createRevision(key, "=", createRevision) };
  }

  /** Returns the key just ahead of the ticket, and the revision of the read. Rejects if the ticket's key is deleted. */
  async ahead(
    ticket: Ticket,
    signal: AbortSignal,
  ): Promise<{ key: Uint8Array | undefined; revision: number }> {
    const older = { ...BY_AGE, sortOrder: SortOrder.DESCEND, maxCreateRevision: ticket.createRevision - 1 };
    const success = [op.get(this.#prefix, older)];
    const response = await this.#txn(signal, { compare: [ticket.exists], success });
    if (!response.succeeded) throw new LostError("mutex: session is expired");
    return { key: lastRange(response).kvs[0]?.key, revision: response.header!.revision };
  }

  /** Waits until the ticket is first in the queue. Returns the revision at which the ticket was seen to be first. */
  async waitForTurn(ticket: Ticket, signal: AbortSignal): Promise<number> {
    for (;;) {
      const { key, revision } = await this.ahead(ticket, signal);
      if (key === undefined) return revision;
      await this.#sawDeletion(key, revision, signal);
    }
  }

  /** Waits until the ticket's key, which existed at `revision`, is deleted. */
  async waitForRemoval(ticket: Ticket, revision: number, signal: AbortSignal): Promise<void> {
    let existedAt = revision;
    while (!(await this.#sawDeletion(ticket.key, existedAt, signal))) {
      const { succeeded, header } = await this.#txn(signal, { compare: [ticket.exists] });
      if (!succeeded) return;
      existedAt = header!.revision;
    }
  }

  /**
   * The package `etcd3` locks by writing an empty key with a lease under the lock's own name. Returns the revision at
   * which such a holder was seen. With `lease`, it takes that key if it is free.
   */
  async etcd3Holder(lease: bigint | undefined, signal: AbortSignal): Promise<number | undefined> {
    const key = this.#prefix.slice(0, -1);
    if (key === "") return undefined;
    if (lease !== undefined) {
      const { header, responses } = await this.#txn(signal, {
        compare: [compare.createRevision(key, "=", 0)],
        success: [op.put(key, "", { lease }), op.get(key)],
        failure: [op.get(key)],
      });
      return lastRange({ responses }).kvs[0]!.lease === lease ? undefined : header!.revision;
    }
    try {
      // A program may keep its data under the lock's name, so the server compares the value.
      const held = [compare.value(key, "=", ""), compare.lease(key, "!=", 0n)];
      const { succeeded, header } = await this.#txn(signal, { compare: held });
      return succeeded ? header!.revision : undefined;
    } catch (error) {
      // A role may cover only the keys below the name.
      if (error instanceof RpcError && error.is(errors.permissionDenied)) return undefined;
      throw error;
    }
  }

  /** Returns true once `etcd3Holder` finds no holder, or false if there is one and `waits` is false. */
  async passEtcd3(lease: bigint | undefined, waits: boolean, signal: AbortSignal): Promise<boolean> {
    for (;;) {
      const heldAt = await this.etcd3Holder(lease, signal);
      if (heldAt === undefined || !waits) return heldAt === undefined;
      await this.#sawDeletion(this.#prefix.slice(0, -1), heldAt, signal);
    }
  }

  async first(options?: CallOptions): Promise<Entry | undefined> {
    const oldest = { ...options, ...BY_AGE, sortOrder: SortOrder.ASCEND };
    return entryOf((await this.#services.kv.get(this.#prefix, oldest)).kvs[0]);
  }

  /** Yields the queue's first entry, and again whenever that entry changes, until the signal is aborted. */
  async *firsts(signal: AbortSignal): AsyncGenerator<{ first: Entry | undefined; revision: number }> {
    const waiting = new Map<string, Entry>();
    let reported: string | undefined;
    for await (const { events, revision } of new ListWatch(this.#services, this.#prefix, signal).updates()) {
      for (const { keyBytes, entry } of events) {
        if (entry === undefined) waiting.delete(latin1FromBytes(keyBytes));
        else waiting.set(latin1FromBytes(keyBytes), entry);
      }
      const [first] = [...waiting.values()].sort((a, b) => a.createRevision - b.createRevision);
      const state = `${first?.key} ${fingerprint(first)}`;
      if (revision === undefined || state === reported) continue;
      reported = state;
      yield { first, revision };
    }
  }

  /**
   * Returns false if the signal was aborted, or the watch was interrupted or compacted. The caller must then reread.
   */
  async #sawDeletion(key: Bytes, after: number, signal: AbortSignal): Promise<boolean> {
    // Reread after an interruption, because a cluster restore removes keys without sending events.
    const onInterrupted = (): void => void watcher.close();
    const watcher = new Watcher(this.#services, key, {
      revision: after + 1,
      only: "delete",
      signal,
      onInterrupted,
    });
    try {
      for await (const _ of watcher) return true;
      await pause(this.#services.clock, REREAD_MILLIS, signal);
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
    }
    return false;
  }

  #txn(signal: AbortSignal, transaction: Transaction): Promise<TxnResponse> {
    const { clock, kv } = this.#services;
    return retrying(clock, signal, () => kv.txn(transaction, { signal }));
  }
}

function lastRange({ responses }: Pick<TxnResponse, "responses">): RangeResponse {
  return responses.at(-1)!.response!.value as RangeResponse;
}
