// The Watch service. All watches share one stream. After a lost connection each watch resumes at the first
// revision that it has not received. A slow reader pauses the whole stream, so that memory stays bounded.
import { Code, errors } from "../../base/errors.ts";
import {
  createWatchCreateRequest,
  createWatchResponse,
  decodeWatchResponse,
  encodeWatchRequest,
  type FilterType,
  type WatchRequestRequestUnion,
  type WatchResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { sleep } from "../clock.ts";
import { canceled, RpcError } from "../errors.ts";
import { type Bytes, type RangeOptions, rangeOf } from "../keys.ts";
import type { Call } from "../transport/call.ts";
import { decodeMessage, type Rpc } from "../transport/rpc.ts";

export type WatchOptions = RangeOptions & {
  /** First revision to report; 0 or absent for new events only. */
  readonly revision?: number;
  readonly prevKv?: boolean;
  /** The server sends a response without events from time to time if nothing changes. */
  readonly progressNotify?: boolean;
  readonly filters?: readonly FilterType[];
  /** The server may split large responses; the client reassembles them. */
  readonly fragment?: boolean;
  /** Ends the watch if the member loses its leader, instead of waiting for one. */
  readonly requireLeader?: boolean;
};

const NO_ID = -1n;
/** Number of unread responses of one watch at which the whole stream is paused. */
const BUFFER_RESPONSES_MAX = 1024;
const BACKOFF_MILLIS_MAX = 100;
const PATH = "/etcdserverpb.Watch/Watch";

/** Returns the error if the response ends its watch, otherwise undefined. */
export function watchError(response: WatchResponse): RpcError | undefined {
  if (response.compactRevision !== 0) return new RpcError(errors.compacted.code, errors.compacted.message);
  if (!response.canceled) return undefined;
  if (response.cancelReason !== "") return new RpcError(Code.FailedPrecondition, response.cancelReason);
  return new RpcError(errors.futureRevision.code, errors.futureRevision.message);
}

/**
 * One watch, as an async iterable of responses. The loop ends with the watch; `error` is set unless the
 * caller canceled it.
 */
export class Watcher implements AsyncIterable<WatchResponse> {
  readonly request = createWatchCreateRequest();
  id = NO_ID;
  error: RpcError | undefined;
  ended = false;
  /** The stream was opened again with a new token for this watch. */
  renewed = false;
  fragments: WatchResponse | undefined;
  readonly #stream: WatchStream;
  readonly #buffer: WatchResponse[] = [];
  #waiting: ((result: IteratorResult<WatchResponse, undefined>) => void) | undefined;

  constructor(stream: WatchStream) {
    this.#stream = stream;
  }

  /** Stops the watch. Responses that were already received can still be read. */
  cancel(): void {
    if (this.ended) return;
    this.end(undefined);
    this.#stream.cancelWatcher(this);
  }

  get backlogged(): boolean {
    return this.#buffer.length >= BUFFER_RESPONSES_MAX;
  }

  deliver(response: WatchResponse): void {
    if (this.ended) return;
    const events = response.events;
    const last = events[events.length - 1];
    if (last?.kv !== undefined) this.request.startRevision = last.kv.modRevision + 1;
    else if (response.header !== undefined) this.request.startRevision = response.header.revision + 1;
    this.#push(response);
  }

  #push(response: WatchResponse): void {
    const waiting = this.#waiting;
    if (waiting === undefined) this.#buffer.push(response);
    else {
      this.#waiting = undefined;
      waiting({ done: false, value: response });
    }
  }

  /** Ends the watch. With an error, the last response is marked as canceled and contains the reason. */
  end(error: RpcError | undefined): void {
    if (this.ended) return;
    if (error !== undefined) {
      const response = createWatchResponse();
      response.canceled = true;
      response.cancelReason = error.description;
      this.error = error;
      this.#push(response);
    }
    this.ended = true;
    this.#waiting?.({ done: true, value: undefined });
    this.#waiting = undefined;
  }

  next(): Promise<IteratorResult<WatchResponse, undefined>> {
    const response = this.#buffer.shift();
    if (response !== undefined) {
      if (this.#buffer.length === BUFFER_RESPONSES_MAX / 2) this.#stream.resumeIfRead();
      return Promise.resolve({ done: false, value: response });
    }
    if (this.ended) return Promise.resolve({ done: true, value: undefined });
    return new Promise((resolve) => {
      this.#waiting = resolve;
    });
  }

  [Symbol.asyncIterator](): AsyncIterator<WatchResponse, undefined> {
    return {
      next: () => this.next(),
      return: () => {
        this.cancel();
        return Promise.resolve({ done: true, value: undefined });
      },
    };
  }
}

/** The shared stream of all watches with the same `requireLeader`. */
class WatchStream {
  readonly #rpc: Rpc;
  readonly #requireLeader: boolean;
  readonly #closed: () => void;
  readonly #abort = new AbortController();
  /** In the order of creation. */
  readonly #watchers = new Set<Watcher>();
  #byId = new Map<bigint, Watcher>();
  /** Watches whose creation the server has not confirmed yet. It confirms them in order. */
  #pending: Watcher[] = [];
  #call: Call | undefined;
  #paused = false;
  #backoff = 1;
  #progressWanted = 0;
  /** Counts the calls: the end of an earlier one changes nothing. */
  #opened = 0;

  constructor(rpc: Rpc, requireLeader: boolean, closed: () => void) {
    this.#rpc = rpc;
    this.#requireLeader = requireLeader;
    this.#closed = closed;
    void this.#open();
  }

  add(watcher: Watcher): void {
    this.#watchers.add(watcher);
    if (this.#call !== undefined) this.#create(watcher);
  }

  requestProgress(): void {
    if (this.#call === undefined) this.#progressWanted++;
    else this.#send({ case: "progressRequest", value: {} });
  }

  async #open(): Promise<void> {
    const opened = ++this.#opened;
    try {
      const listener = {
        onMessage: (bytes: Uint8Array) => {
          if (opened === this.#opened) this.#message(bytes);
        },
        onEnd: (error: RpcError | undefined) => {
          if (opened === this.#opened) this.#lost(error);
        },
      };
      const options = { requireLeader: this.#requireLeader, signal: this.#abort.signal };
      const call = await this.#rpc.stream(PATH, listener, options);
      this.#call = call;
      this.#paused = false;
      for (const watcher of this.#watchers) this.#create(watcher);
      for (; this.#progressWanted > 0; this.#progressWanted--) this.requestProgress();
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      this.#lost(error);
    }
  }

  #send(requestUnion: WatchRequestRequestUnion): void {
    this.#call?.send(encodeWatchRequest({ requestUnion }));
  }

  #create(watcher: Watcher): void {
    watcher.id = NO_ID;
    watcher.fragments = undefined;
    this.#pending.push(watcher);
    this.#send({ case: "createRequest", value: watcher.request });
  }

  #message(bytes: Uint8Array): void {
    let response: WatchResponse;
    try {
      response = decodeMessage(bytes, decodeWatchResponse);
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      this.#call?.cancel();
      this.#lost(error);
      return;
    }
    this.#backoff = 1;
    if (response.created) this.#created(response);
    else if (response.canceled && response.compactRevision === 0) this.#canceled(response);
    else this.#events(response);
  }

  #created(response: WatchResponse): void {
    const watcher = this.#pending.shift();
    if (watcher === undefined) return;
    if (
      response.canceled &&
      !watcher.renewed &&
      this.#rpc.mayRenewToken({ message: response.cancelReason })
    ) {
      watcher.renewed = true;
      this.#renewToken(response.cancelReason);
      return;
    }
    watcher.renewed = false;
    if (response.watchId === NO_ID || (response.canceled && response.cancelReason !== "")) {
      watcher.end(refusal(response));
      this.#remove(watcher);
      return;
    }
    if (watcher.ended) {
      this.#send({ case: "cancelRequest", value: { watchId: response.watchId } });
      return;
    }
    watcher.id = response.watchId;
    this.#byId.set(watcher.id, watcher);
    if (watcher.request.startRevision === 0 && response.header !== undefined) {
      watcher.request.startRevision = response.header.revision + 1;
    }
  }

  #canceled(response: WatchResponse): void {
    const watcher = this.#byId.get(response.watchId);
    if (watcher === undefined) return;
    watcher.end(response.cancelReason === "" ? undefined : refusal(response));
    this.#remove(watcher);
  }

  #events(response: WatchResponse): void {
    if (response.watchId === NO_ID) {
      for (const watcher of this.#byId.values()) this.#deliver(watcher, response);
      return;
    }
    const watcher = this.#byId.get(response.watchId);
    if (watcher === undefined) return;
    const before = watcher.fragments;
    if (before !== undefined) {
      for (const event of response.events) before.events.push(event);
      before.fragment = response.fragment;
    }
    const whole = before ?? response;
    watcher.fragments = whole.fragment ? whole : undefined;
    if (whole.fragment) return;
    this.#deliver(watcher, whole);
    if (watchError(whole) !== undefined) {
      watcher.error = watchError(whole);
      watcher.end(undefined);
      this.#remove(watcher);
    }
  }

  #deliver(watcher: Watcher, response: WatchResponse): void {
    watcher.deliver(response);
    if (watcher.backlogged && !this.#paused) {
      this.#paused = true;
      this.#call?.pause();
    }
  }

  resumeIfRead(): void {
    if (!this.#paused) return;
    for (const watcher of this.#watchers) if (watcher.backlogged) return;
    this.#paused = false;
    this.#call?.resume();
  }

  /** Removes a watch that its owner has canceled. */
  cancelWatcher(watcher: Watcher): void {
    if (watcher.id !== NO_ID) this.#send({ case: "cancelRequest", value: { watchId: watcher.id } });
    this.#remove(watcher);
    this.resumeIfRead();
  }

  #remove(watcher: Watcher): void {
    this.#watchers.delete(watcher);
    if (watcher.id !== NO_ID) this.#byId.delete(watcher.id);
    if (this.#watchers.size === 0) this.close();
  }

  #lost(error: RpcError | undefined): void {
    if (this.#abort.signal.aborted) return;
    this.#call = undefined;
    this.#byId = new Map();
    this.#pending = [];
    const isTemporary = error?.code === Code.Unavailable || error?.code === Code.Internal;
    if (!isTemporary || error.is(errors.noLeader)) {
      const reason = error ?? new RpcError(Code.Unknown, "EOF", "EOF");
      for (const watcher of [...this.#watchers]) watcher.end(reason);
      this.#watchers.clear();
      this.close();
      return;
    }
    for (const watcher of this.#watchers) watcher.id = NO_ID;
    void this.#reopen();
  }

  /** A stream keeps the token with which it was opened, so all its watches continue on another one. */
  #renewToken(reason: string): void {
    const call = this.#call;
    this.#opened++;
    this.#lost(new RpcError(Code.Unavailable, reason));
    call?.cancel();
  }

  async #reopen(): Promise<void> {
    const millis = this.#backoff;
    this.#backoff = Math.min(this.#backoff * 2, BACKOFF_MILLIS_MAX);
    await sleep(millis).then(() => (this.#abort.signal.aborted ? undefined : this.#open()));
  }

  close(): void {
    if (this.#abort.signal.aborted) return;
    this.#closed();
    this.#call?.endRequests();
    this.#abort.abort();
    for (const watcher of this.#watchers) watcher.end(undefined);
    this.#watchers.clear();
  }
}

/**
 * Converts the cancel reason of a response into an error. The reason is the text of one of etcd's errors, or
 * any other text.
 */
function refusal(response: WatchResponse): RpcError {
  const reason = response.cancelReason;
  const known = Object.values(errors).find((error) => reason === error.message);
  if (known !== undefined) return new RpcError(known.code, known.message);
  return new RpcError(Code.FailedPrecondition, reason, reason);
}

export class Watch {
  readonly #rpc: Rpc;
  readonly #streams = new Map<boolean, WatchStream>();
  #closed = false;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  #stream(requireLeader: boolean): WatchStream {
    let stream = this.#streams.get(requireLeader);
    if (stream === undefined) {
      stream = new WatchStream(this.#rpc, requireLeader, () => this.#streams.delete(requireLeader));
      this.#streams.set(requireLeader, stream);
    }
    return stream;
  }

  watch(key: Bytes, options: WatchOptions = {}): Watcher {
    if (this.#closed) throw canceled();
    const stream = this.#stream(options.requireLeader ?? false);
    const watcher = new Watcher(stream);
    Object.assign(watcher.request, rangeOf(key, options));
    watcher.request.startRevision = options.revision ?? 0;
    watcher.request.prevKv = options.prevKv ?? false;
    watcher.request.progressNotify = options.progressNotify ?? false;
    watcher.request.filters = [...(options.filters ?? [])];
    watcher.request.fragment = options.fragment ?? false;
    stream.add(watcher);
    return watcher;
  }

  /**
   * Asks the server to send each watch of the stream a response without events that contains the current
   * revision.
   */
  requestProgress(options?: { readonly requireLeader?: boolean }): void {
    if (this.#closed) throw canceled();
    this.#stream(options?.requireLeader ?? false).requestProgress();
  }

  close(): void {
    this.#closed = true;
    for (const stream of [...this.#streams.values()]) stream.close();
  }
}
