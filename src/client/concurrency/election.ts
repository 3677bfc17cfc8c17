// Elections: a lock whose holder publishes a value that others can read and observe.
import { knownOptions } from "../arguments.ts";
import { type Resources, whenAborted } from "../background.ts";
import { type Entry, type PendingEntry, pendingEntry } from "../entry.ts";
import type { Bytes } from "../keys.ts";
import { CALL_OPTIONS, LOCK_OPTIONS } from "../option-names.ts";
import type { KeyServices } from "../services/key-services.ts";
import { op } from "../services/kv.ts";
import type { CallOptions } from "../transport/rpc.ts";
import { acquire, type Lock, type LockOptions } from "./lock.ts";
import { Queue } from "./queue.ts";
import { checkedSessionOptions, LostError } from "./session.ts";

/** The lock of an election's leader. */
export type Leadership = Lock & {
  /** Changes the leader's value without a new election. Rejects with a {@link LostError} if leadership was lost. */
  proclaim(value: Bytes, options?: CallOptions): Promise<void>;
  /** The same as `release`. */
  resign(): Promise<void>;
};

/** A named election. Candidates lead in order of arrival. */
export class Election {
  readonly #services: KeyServices;
  readonly #resources: Resources;
  readonly #name: string;
  readonly #queue: Queue;

  /** @internal */
  constructor(services: KeyServices, resources: Resources, name: string) {
    this.#services = services;
    this.#resources = resources;
    this.#name = name;
    this.#queue = new Queue(services, name);
  }

  /** Becomes a candidate with this value, and waits until elected. Rejects like {@link Client.lock}. */
  async campaign(value: Bytes, options?: LockOptions): Promise<Leadership> {
    knownOptions("campaign", options, LOCK_OPTIONS);
    const request = { ...checkedSessionOptions(options), name: this.#name, value, waits: true };
    const lock = (await acquire(this.#services, this.#resources, request))!;
    const proclaim = async (next: Bytes, call?: CallOptions): Promise<void> => {
      knownOptions("proclaim", call, CALL_OPTIONS);
      const success = [op.put(lock.key, next, { lease: lock.lease })];
      const { succeeded } = await this.#services.kv.txn({ compare: [lock.isOwner], success }, call);
      if (!succeeded) throw new LostError("election: not leader");
    };
    return Object.assign(lock, { proclaim, resign: lock.release });
  }

  /** Reads the leader's key and value; undefined if there is no candidate. `createRevision` is the fencing token. */
  leader(options?: CallOptions): PendingEntry {
    const read = async () => await this.#queue.first(knownOptions("leader", options, CALL_OPTIONS));
    return pendingEntry(read());
  }

  /**
   * Yields the current leader, and again whenever the leader or its value changes. Yields undefined while there is no
   * leader. Ends when the signal is aborted or the client is closed.
   */
  async *observe(options?: {
    readonly signal?: AbortSignal;
  }): AsyncGenerator<Entry | undefined, void, undefined> {
    knownOptions("observe", options, { signal: true });
    const stop = new AbortController();
    const done = new Promise((resolve) => whenAborted(stop.signal, resolve));
    this.#resources.own({ done, close: async () => stop.abort() });
    const unsubscribe = whenAborted(options?.signal, () => stop.abort());
    try {
      for await (const { first } of this.#queue.firsts(stop.signal)) yield first;
    } finally {
      unsubscribe();
      stop.abort();
    }
  }
}
