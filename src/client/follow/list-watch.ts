// Follows a prefix: lists its keys, then watches from the listing's revision. Lists again if the needed events were
// compacted or the cluster's history has changed.
import { latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import { backoffMillis, notify, pause } from "../background.ts";
import { deleteEvent, entriesOf, putEvent, type WatchEvent } from "../entry.ts";
import { CompactedError, RpcError } from "../errors.ts";
import { History } from "../history.ts";
import { type Bytes, rangeOf } from "../keys.ts";
import type { KeyServices } from "../services/key-services.ts";
import { Watcher } from "../watcher.ts";

/** The events of one revision, or one page of a listing. A listing has a put for every key, changed or not. */
export type Update = {
  readonly events: readonly WatchEvent[];
  /**
   * After all updates up to this one are applied, the consumer's copy matches the cluster at this revision. Undefined
   * until a listing is complete.
   */
  readonly revision: number | undefined;
};

export type ListWatchOptions = {
  readonly onInterrupted?: ((error: RpcError) => void) | undefined;
  /** If set, no key of another history is reported: the updates end with the error that this returns. */
  readonly onRestored?: ((sign: string) => Error) | undefined;
};

export class ListWatch {
  readonly #services: KeyServices;
  readonly #prefix: Bytes;
  readonly #signal: AbortSignal;
  readonly #onInterrupted: (error: RpcError) => void;
  readonly #onRestored: ListWatchOptions["onRestored"];
  /** The keys that were reported and not deleted, in latin1. */
  readonly #keys = new Set<string>();
  #watcher: Watcher | undefined;
  /** The history observed since the last complete listing. */
  history: History | undefined;

  constructor(
    services: KeyServices,
    prefix: Bytes,
    signal: AbortSignal,
    { onInterrupted = () => {}, onRestored }: ListWatchOptions = {},
  ) {
    this.#onRestored = onRestored;
    this.#services = services;
    this.#prefix = prefix;
    this.#signal = signal;
    this.#onInterrupted = onInterrupted;
  }

  get connected(): boolean {
    return this.#watcher?.connected ?? false;
  }

  /** The number of keys after the last update. */
  get size(): number {
    return this.#keys.size;
  }

  /** Returns whether the cluster still has this history. If not, another listing follows. */
  async verify(history: History, timeoutMillis: number): Promise<boolean> {
    let loss = new CompactedError(history.revision);
    try {
      // Ignore an inconclusive check if the watch is running: it was verified at its start, and compaction does not
      // affect it.
      const isRunning = (): boolean => this.connected && history === this.history;
      if ((await history[isRunning() ? "verify" : "verifyAll"]({ timeoutMillis })) || isRunning())
        return true;
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
      loss = error;
    }
    if (history === this.history) this.#watcher?.fail(loss);
    return false;
  }

  /** Ends when the signal is aborted. Throws if the first listing fails; afterwards only on permanent errors. */
  async *updates(): AsyncGenerator<Update, void, undefined> {
    let hasListed = false;
    for (let failures = 0; !this.#signal.aborted; failures++) {
      try {
        const revision = yield* this.#list();
        hasListed = true;
        failures = 0;
        yield* this.#watch(revision + 1);
      } catch (error) {
        if (this.#signal.aborted) return;
        if (!(error instanceof RpcError)) throw error;
        const sign = this.history?.sign;
        if (sign !== undefined && this.#onRestored !== undefined) throw this.#onRestored(sign);
        const isGone = error.is(errors.compacted) || error.is(errors.futureRevision);
        if (!isGone && !(hasListed && error.temporary)) throw error;
        notify(this.#onInterrupted, error);
        await pause(this.#services.clock, backoffMillis(failures), this.#signal);
      }
    }
  }

  async *#list(): AsyncGenerator<Update, number, undefined> {
    const gone = new Set(this.#keys);
    const history = new History(this.#services.kv, rangeOf(this.#prefix, { prefix: true }));
    const required = this.#onRestored === undefined ? undefined : this.history;
    let revision = 0;
    for await (const page of this.#services.kv.pages(this.#prefix, { prefix: true, signal: this.#signal })) {
      const entries = entriesOf(page.kvs);
      // The later pages have the revision of the first, and so its history.
      if (revision === 0) await required?.verify({ signal: this.#signal });
      revision = page.revision;
      required?.compareListed(entries, revision);
      for (const { key } of page.kvs) gone.delete(latin1FromBytes(key));
      const puts = entries.map((entry) => putEvent(entry));
      history.addPage(puts, revision);
      yield this.#update(puts, undefined);
    }
    this.history = history;
    yield this.#update(
      [...gone].map((key) => deleteEvent(latin1ToBytes(key), revision)),
      revision,
    );
    return revision;
  }

  async *#watch(revision: number): AsyncGenerator<Update, void, undefined> {
    const options = { prefix: true, revision, signal: this.#signal, onInterrupted: this.#onInterrupted };
    this.#watcher = new Watcher(this.#services, this.#prefix, options, this.history);
    for await (const events of this.#watcher.revisions()) yield this.#update(events, events[0]!.revision);
  }

  #update(events: readonly WatchEvent[], revision: number | undefined): Update {
    for (const { type, keyBytes } of events) {
      if (type === "put") this.#keys.add(latin1FromBytes(keyBytes));
      else this.#keys.delete(latin1FromBytes(keyBytes));
    }
    return { events, revision };
  }
}
