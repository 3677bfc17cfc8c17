// A watch that resumes automatically. It fails rather than skip or repeat an event. Events for a slow reader are
// fetched later from the server's history, so a slow reader delays no other watch and needs only bounded memory.

import { copyBytes } from "../base/bytes.ts";
import { Code } from "../base/errors.ts";
import { FilterType, type ResponseHeader, type WatchResponse } from "../wire/generated/etcdserverpb.ts";
import { wholeNumber, wrongArgument } from "./arguments.ts";
import { backoffMillis, Condition, notify, pause, timeoutError, whenAborted } from "./background.ts";
import { eventOf, type WatchEvent } from "./entry.ts";
import { CompactedError, RpcError } from "./errors.ts";
import { History } from "./history.ts";
import { type Bytes, type RangeOptions, rangeOf } from "./keys.ts";
import type { KeyServices } from "./services/key-services.ts";

export type WatchOptions = RangeOptions & {
  /** The first revision to report. Default: changes after the watch has started. */
  readonly revision?: number;
  /** If true, events include `previous`. */
  readonly prevKv?: boolean;
  /** Reports only events of this type. */
  readonly only?: "put" | "delete";
  /** Aborting it ends the loop over the events, like `close`. */
  readonly signal?: AbortSignal;
  /** The longest wait for the start, in milliseconds. Default: the client's. A started watch has no timeout. */
  readonly timeoutMillis?: number;
  /** Called with the reason whenever the watch is interrupted or fails to resume. The watch keeps retrying. */
  readonly onInterrupted?: (error: RpcError) => void;
};

/** A watch that is starting. Await it to be sure that it has started, or iterate over it immediately. */
export type PendingWatcher = Promise<Watcher> & AsyncIterable<WatchEvent>;

/** Unread events of this size suspend the watch until they are read. */
const BUFFER_BYTES_MAX = 8 << 20;
/** Approximate memory of an event without its key and values. */
const EVENT_BYTES = 512;

/**
 * The events of a watch, in order, each exactly once. It resumes after any loss of connection, leader or member. The
 * loop ends after `close`, and leaving the loop closes the watch. The loop throws a {@link CompactedError} if events
 * are gone, and an {@link RpcError} if the server rejects the watch.
 */
export class Watcher implements AsyncIterable<WatchEvent> {
  /** Resolves when the watch has ended, for whatever reason. */
  readonly done: Promise<void>;
  readonly #services: KeyServices;
  readonly #range: ReturnType<typeof rangeOf>;
  readonly #options: WatchOptions;
  readonly #stop = new AbortController();
  readonly #state = new Condition();
  /** Unread events, one list for each revision. */
  #unread: WatchEvent[][] = [];
  #unreadBytes = 0;
  readonly #history: History;
  /**
   * The start revision of the next stream; 0 until it is known. Progress notifications do not advance it. If a revision
   * that was reported as empty later has an event, the watch can then detect the changed history.
   */
  #start: number;
  #hasStarted = false;
  #isConnected = false;
  #hasReader = false;
  #failures = 0;
  #interruption: RpcError | undefined;
  #error: unknown;

  /** @internal */
  constructor(services: KeyServices, key: Bytes, options: WatchOptions, listed?: History) {
    this.#services = services;
    checkOptions(options);
    // Copy the range, because each resumption sends it again and the caller may have reused its buffers by then.
    const range = rangeOf(key, options);
    this.#range = { key: copyBytes(range.key), rangeEnd: copyBytes(range.rangeEnd) };
    this.#options = options;
    this.#start = options.revision ?? 0;
    this.#history = listed ?? new History(services.kv, this.#range, options.only !== undefined);
    const unsubscribe = whenAborted(options.signal, () => this.#end(undefined));
    this.done = this.#run()
      .catch((error: unknown) => this.#end(error))
      .finally(unsubscribe);
  }

  /** False while the watch is interrupted or waits for its reader, and after its end. */
  get connected(): boolean {
    return this.#isConnected;
  }

  /** @internal Resolves when the server has confirmed the watch. */
  async started(timeoutMillis: number): Promise<this> {
    const giveUp = (): void =>
      this.#end(this.#interruption ?? timeoutError("the watch did not start", timeoutMillis));
    const timer = timeoutMillis > 0 ? this.#services.clock.after(timeoutMillis, giveUp) : undefined;
    await this.#state.until(() => this.#hasStarted || this.#hasEnded);
    timer?.cancel();
    if (!this.#hasStarted && this.#error !== undefined) throw this.#error;
    return this;
  }

  /** The same events, in one list for each revision: a transaction arrives as a whole. */
  async *revisions(): AsyncGenerator<WatchEvent[], void, undefined> {
    if (this.#hasReader) throw new TypeError("a watch can only be iterated once: start another watch");
    this.#hasReader = true;
    try {
      for (;;) {
        await this.#state.until(() => this.#unread.length > 0 || this.#hasEnded);
        const unread = this.#unread;
        if (unread.length === 0) break;
        this.#unread = [];
        this.#unreadBytes = 0;
        this.#state.changed();
        for (const events of unread) {
          if (this.#hasEnded && this.#error === undefined) return;
          yield events;
        }
      }
      if (this.#error !== undefined) throw this.#error;
    } finally {
      this.#end(undefined);
    }
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchEvent, void, undefined> {
    for await (const events of this.revisions()) yield* events;
  }

  /** Ends the watch and its loop. Unread revisions are dropped. */
  close(): Promise<void> {
    this.#end(undefined);
    return this.done;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal Ends the watch. Its loop throws the error after the unread events. */
  fail(error: RpcError): void {
    this.#end(error);
  }

  get #hasEnded(): boolean {
    return this.#stop.signal.aborted;
  }

  #end(error: unknown): void {
    if (this.#hasEnded) return;
    this.#error = error;
    this.#stop.abort();
    this.#state.changed();
  }

  async #run(): Promise<void> {
    // Read the current revision first. Otherwise a lagging follower would start the watch in the past, and report
    // events that the caller has already seen.
    if (this.#start === 0) {
      const header = await this.#history.readHeader({ signal: this.#stop.signal });
      this.#history.addHeader(header);
      this.#start = header.revision + 1;
    }
    this.#history.revision = this.#start - 1;
    while (!this.#hasEnded) {
      try {
        await this.#receive();
      } catch (error) {
        if (!(error instanceof RpcError && error.temporary) || this.#hasEnded) throw error;
        this.#interruption = error;
        notify(this.#options.onInterrupted, error);
        await pause(this.#services.clock, backoffMillis(this.#failures++), this.#stop.signal);
      }
      await this.#state.until(() => this.#unreadBytes < BUFFER_BYTES_MAX || this.#hasEnded);
    }
  }

  /**
   * Receives on one stream, until the buffer is full or the watch is closed. Throws the error that ended the stream.
   */
  async #receive(): Promise<void> {
    const { prevKv = false, only } = this.#options;
    const responses = this.#services.watch(this.#range.key, {
      rangeEnd: this.#range.rangeEnd,
      revision: this.#start,
      prevKv,
      filters: only === undefined ? [] : [only === "put" ? FilterType.NODELETE : FilterType.NOPUT],
      fragment: true,
      // Otherwise a partitioned member would keep the watch open without sending events.
      requireLeader: true,
      isResumedByOwner: true,
    });
    const unsubscribe = whenAborted(this.#stop.signal, () => responses.cancel());
    try {
      for await (const response of responses) {
        if (response.compactRevision !== 0) return this.#skipTo(response.compactRevision);
        if (response.canceled) break;
        const header = response.header!;
        if (response.created) await this.#confirm(header);
        else if (response.events.length > 0) this.#take(response);
        else this.#history.revision = Math.max(this.#history.revision, header.revision);
        this.#history.addHeader(header);
        if (this.#unreadBytes >= BUFFER_BYTES_MAX) return;
      }
      throw responses.error ?? new RpcError(Code.Unavailable, "the server ended the watch");
    } finally {
      unsubscribe();
      this.#isConnected = false;
    }
  }

  /** A compaction does no harm if it removed only revisions that are known to have no events. */
  #skipTo(compactRevision: number): void {
    if (compactRevision <= this.#start || compactRevision > this.#history.revision + 1)
      throw new CompactedError(compactRevision);
    this.#start = compactRevision;
  }

  async #confirm(header: ResponseHeader): Promise<void> {
    const check = this.#failures === 0 ? "verify" : "verifyAll";
    const isVerified = await this.#history[check]({ signal: this.#stop.signal }, header);
    // An informer or mirror can recover from an unverifiable history by listing again.
    if (!isVerified && this.#history.isListed) throw new CompactedError(header.revision);
    this.#failures = 0;
    this.#hasStarted = true;
    this.#isConnected = true;
    this.#state.changed();
  }

  #take(response: WatchResponse): void {
    const events = response.events.map(eventOf);
    if (events[0]!.revision <= this.#history.revision) throw this.#history.lost(response.header!.revision);
    this.#history.addEvents(events);
    this.#start = this.#history.revision + 1;
    let ofRevision: WatchEvent[] = [];
    for (const event of events) {
      if (ofRevision[0]?.revision !== event.revision) {
        ofRevision = [];
        this.#unread.push(ofRevision);
      }
      ofRevision.push(event);
      const valueBytes = (event.entry?.value.length ?? 0) + (event.previous?.value.length ?? 0);
      this.#unreadBytes += EVENT_BYTES + event.keyBytes.length + valueBytes;
    }
    this.#state.changed();
  }
}

/** Validates the options, because a request that cannot be encoded would break the stream that all watches share. */
function checkOptions({ revision, only }: WatchOptions): void {
  if (wholeNumber("revision", revision ?? 0) < 0) throw wrongArgument("revision must be 0 or more", revision);
  if (only !== undefined && only !== "put" && only !== "delete")
    throw wrongArgument('only must be "put" or "delete"', only);
}

export function pendingWatcher(starting: Promise<Watcher>): PendingWatcher {
  return Object.assign(starting, {
    async *[Symbol.asyncIterator]() {
      yield* await starting;
    },
  });
}
