// Runs a list-watch in the background for an informer or a mirror, and tracks the revision of the copied keys.

import { copyBytes } from "../../base/bytes.ts";
import { SortOrder, SortTarget } from "../../wire/generated/etcdserverpb.ts";
import { Condition, closedError, timeoutError } from "../background.ts";
import type { RpcError } from "../errors.ts";
import type { History } from "../history.ts";
import { type Bytes, toBytes } from "../keys.ts";
import type { KeyServices } from "../services/key-services.ts";
import { ListWatch, type ListWatchOptions, type Update } from "./list-watch.ts";

export type FollowOptions = {
  /** Called with the reason whenever the watch is interrupted. It resumes automatically. */
  readonly onInterrupted?: (error: RpcError) => void;
};

const SYNC_MILLIS = 10_000;

type Copy = {
  /** For error messages. */
  readonly name: string;
  readonly onRestored?: ListWatchOptions["onRestored"];
  apply(update: Update, signal: AbortSignal): void | Promise<void>;
};

export class Follower {
  /** Resolves after `close`, and rejects with a permanent error. */
  readonly done: Promise<void>;
  /** The revision at which the copied keys match the source; 0 until the first listing is applied. */
  revision = 0;
  readonly #services: KeyServices;
  readonly #prefix: Bytes;
  readonly #copy: Copy;
  readonly #source: ListWatch;
  readonly #stop = new AbortController();
  readonly #state = new Condition();
  /** The number of keys at `revision`. */
  #size = 0;
  /** The cluster history to which `revision` belongs. */
  #history: History | undefined;

  constructor(services: KeyServices, prefix: Bytes, copy: Copy, options: FollowOptions) {
    this.#services = services;
    this.#prefix = copyBytes(toBytes(prefix));
    this.#copy = copy;
    this.#source = new ListWatch(services, this.#prefix, this.#stop.signal, {
      onInterrupted: options.onInterrupted,
      onRestored: copy.onRestored,
    });
    this.done = this.#run();
  }

  get connected(): boolean {
    return this.#source.connected;
  }

  /** Throws the error that stopped the follower, if any. */
  check(): void {
    this.#stop.signal.throwIfAborted();
  }

  /** Resolves when the first listing is applied. */
  listed(): Promise<void> {
    return this.#until(() => this.revision > 0);
  }

  /**
   * Resolves when the copy includes every change made before the call. That is the case once the copy has the prefix's
   * newest key and no more keys than the server. Progress requests would be cheaper, but older releases of etcd respond
   * to them too early.
   */
  async sync(timeoutMillis = SYNC_MILLIS): Promise<void> {
    this.check();
    const history = this.#history!;
    if (!(await this.#source.verify(history, timeoutMillis)))
      await this.#catchUp(() => this.#history !== history, timeoutMillis);
    const { header, kvs, count } = await this.#services.kv.get(this.#prefix, {
      prefix: true,
      keysOnly: true,
      minModRevision: this.revision + 1,
      sortTarget: SortTarget.MOD,
      sortOrder: SortOrder.DESCEND,
      limit: 1,
      timeoutMillis,
    });
    const newest = kvs[0]?.modRevision ?? 0;
    const isCurrent = (): boolean =>
      this.revision >= header!.revision || (this.revision >= newest && this.#size === count);
    await this.#catchUp(isCurrent, timeoutMillis);
  }

  async #catchUp(isCurrent: () => boolean, timeoutMillis: number): Promise<void> {
    let isLate = false;
    const timer = this.#services.clock.after(timeoutMillis, () => {
      isLate = timeoutMillis > 0;
      this.#state.changed();
    });
    await this.#until(() => isCurrent() || isLate).finally(() => timer.cancel());
    if (!isCurrent()) throw timeoutError(`the ${this.#copy.name} did not catch up`, timeoutMillis);
  }

  async close(): Promise<void> {
    this.#stop.abort(closedError(this.#copy.name));
    await this.done.catch(() => {});
  }

  async #until(holds: () => boolean): Promise<void> {
    await this.#state.until(() => holds() || this.#stop.signal.aborted);
    this.check();
  }

  async #run(): Promise<void> {
    const { signal } = this.#stop;
    try {
      for await (const update of this.#source.updates()) {
        await this.#copy.apply(update, signal);
        if (update.revision === undefined) continue;
        this.revision = update.revision;
        this.#size = this.#source.size;
        this.#history = this.#source.history;
        this.#state.changed();
      }
    } catch (error) {
      if (signal.aborted) return;
      this.#stop.abort(error);
      throw error;
    } finally {
      this.#state.changed();
    }
  }
}
