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
import { isMemberRefusal } from "../transport/repetition.ts";
import { decodeMessage, type Rpc } from "../transport/rpc.ts";
import type { Namespace } from "./namespace.ts";
import { requestProgressRegularly } from "./watch-progress.ts";

export type WatchOptions = RangeOptions & {
  /** First revision to report; 0 or absent for new events only. */
  readonly revision?: number;
  readonly prevKv?: boolean;
  /** If true, the server periodically sends an empty response while nothing changes. */
  readonly progressNotify?: boolean;
  readonly filters?: readonly FilterType[];
  /** The server may split large responses; the client reassembles them. */
  readonly fragment?: boolean;
  /** Ends the watch if the member loses its leader, instead of waiting for one. */
  readonly requireLeader?: boolean;
  /**
   * If true, the watch ends with a temporary error when its stream is lost. It also receives the creation response, and
   * progress notifications every few seconds.
   */
  readonly isResumedByOwner?: boolean;
};

const NO_ID = -1n;
/** Number of unread responses of one watch at which the whole stream is paused. */
const BUFFER_RESPONSES_MAX = 1024;
const BACKOFF_MILLIS_MAX = 100;
/**
 * A new token can be refused too: a partitioned member does not know it, or a role changes again. With the backoff,
 * this many logins take more than a second.
 */
const RENEWALS_MAX = 20;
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
  /** How often the stream was reopened with a new token since the server last confirmed this watch. */
  renewals = 0;
  fragments: WatchResponse | undefined;
  readonly isResumedByOwner: boolean;
  readonly #namespace: Namespace | undefined;
  /** The member's revision when it confirmed the watch. */
  #createdAt = 0;
  readonly #stream: WatchStream;
  readonly #buffer: WatchResponse[] = [];
  #waiting: ((result: IteratorResult<WatchResponse, undefined>) => void) | undefined;

  constructor(stream: WatchStream, isResumedByOwner: boolean, namespace: Namespace | undefined) {
    this.isResumedByOwner = isResumedByOwner;
    this.#namespace = namespace;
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

  confirm(response: WatchResponse): void {
    this.id = response.watchId;
    this.#createdAt = response.header?.revision ?? 0;
    if (this.request.startRevision === 0 && response.header !== undefined)
      this.request.startRevision = this.#createdAt + 1;
    if (this.isResumedByOwner) this.#push(response);
  }

  deliver(response: WatchResponse): void {
    if (this.ended) return;
    const revision = response.events.at(-1)?.kv?.modRevision ?? response.header?.revision ?? 0;
    // A stream-wide progress notification may be older than this watch. In that case it is ignored.
    const isOlder = response.watchId === NO_ID && revision <= this.#createdAt;
    if (isOlder && this.isResumedByOwner) return;
    // Never move the start revision back: after a reconnect, a lagging member may report an older revision.
    if (!isOlder) this.request.startRevision = Math.max(this.request.startRevision, revision + 1);
    this.#namespace?.unwatched(response);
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
  /** Ends the regular progress requests on the current call. */
  #progress: AbortController | undefined;
  /** Counts the calls, so that the end of a superseded call is ignored. */
  #opened = 0;

  constructor(rpc: Rpc, { requireLeader = false, isResumedByOwner }: WatchOptions, closed: () => void) {
    this.#rpc = rpc;
    this.#requireLeader = requireLeader;
    this.#closed = closed;
    void this.#open(isResumedByOwner);
  }

  add(watcher: Watcher): void {
    this.#watchers.add(watcher);
    if (this.#call !== undefined) this.#create(watcher);
  }

  requestProgress(): void {
    if (this.#call === undefined) this.#progressWanted++;
    else this.#send({ case: "progressRequest", value: {} });
  }

  async #open(reuseToken = false): Promise<void> {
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
      const options = { requireLeader: this.#requireLeader, reuseToken, signal: this.#abort.signal };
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
      this.#lost(error);
      return;
    }
    if (!response.canceled) this.#backoff = 1;
    if (response.created) this.#created(response);
    else if (response.canceled && response.compactRevision === 0) this.#canceled(response);
    else this.#events(response);
  }

  #created(response: WatchResponse): void {
    const watcher = this.#pending.shift();
    if (watcher === undefined) return;
    if (response.canceled && watcher.renewals < this.#renewalsMax(watcher, response.cancelReason)) {
      watcher.renewals++;
      this.#reopen();
      return;
    }
    watcher.renewals = 0;
    if (response.watchId === NO_ID || (response.canceled && response.cancelReason !== "")) {
      const error = refusal(response, watcher);
      // A token that the user supplied cannot be renewed.
      if (this.#rpc.options.token !== undefined && error.code !== Code.Unavailable) error.temporary = false;
      watcher.end(error);
      this.#remove(watcher);
      return;
    }
    if (watcher.ended) {
      this.#send({ case: "cancelRequest", value: { watchId: response.watchId } });
      return;
    }
    watcher.confirm(response);
    this.#byId.set(watcher.id, watcher);
    if (!watcher.isResumedByOwner || this.#progress !== undefined) return;
    this.#progress = new AbortController();
    void requestProgressRegularly(this.#rpc, this.#call!, this.#progress.signal);
  }

  /** How many new tokens are tried for a watch that was refused for this reason. */
  #renewalsMax(watcher: Watcher, reason: string): number {
    // An owner that resumes its watch reports the interruption, and then tries again by itself.
    if (this.#rpc.mayRenewToken({ message: reason })) return watcher.isResumedByOwner ? 1 : RENEWALS_MAX;
    // etcd 3.4 reports an expired token as a missing permission.
    const isDenied = [errors.permissionDenied, errors.userEmpty].some(({ message }) =>
      reason.endsWith(message),
    );
    return isDenied && watcher.isResumedByOwner && this.#rpc.options.username !== undefined ? 1 : 0;
  }

  #canceled(response: WatchResponse): void {
    const watcher = this.#byId.get(response.watchId);
    if (watcher === undefined) return;
    watcher.end(response.cancelReason === "" ? undefined : refusal(response, watcher));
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
  }

  #remove(watcher: Watcher): void {
    this.#watchers.delete(watcher);
    if (watcher.id !== NO_ID) this.#byId.delete(watcher.id);
    if (this.#watchers.size === 0) this.close();
    else this.resumeIfRead();
  }

  #lost(error: RpcError | undefined): void {
    if (this.#abort.signal.aborted) return;
    const reason = error ?? new RpcError(Code.Unknown, "EOF", "EOF");
    const isBroken = reason.code === Code.Unavailable || reason.code === Code.Internal;
    // A member that shuts down may also cancel or close the stream, and a learner rejects it.
    const isOfMember =
      isBroken || error === undefined || reason.code === Code.Canceled || isMemberRefusal(reason);
    const forOwner =
      isOfMember && !reason.temporary ? new RpcError(Code.Unavailable, reason.description) : reason;
    for (const watcher of this.#watchers) {
      if (watcher.isResumedByOwner) watcher.end(forOwner);
      else if (!isBroken || reason.is(errors.noLeader)) watcher.end(reason);
      if (watcher.ended) this.#watchers.delete(watcher);
    }
    if (this.#watchers.size === 0) this.close();
    else this.#reopen();
  }

  /** Continues all watches on another stream, which gets a new token. */
  #reopen(): void {
    this.#opened++;
    this.#call?.cancel();
    this.#call = undefined;
    this.#progress?.abort();
    this.#progress = undefined;
    this.#byId = new Map();
    this.#pending = [];
    for (const watcher of this.#watchers) watcher.id = NO_ID;
    sleep(this.#backoff, this.#abort.signal, this.#rpc.clock).then(
      () => this.#open(),
      () => {},
    );
    this.#backoff = Math.min(this.#backoff * 2, BACKOFF_MILLIS_MAX);
  }

  close(): void {
    if (this.#abort.signal.aborted) return;
    this.#closed();
    this.#call?.endRequests();
    this.#abort.abort();
    this.#progress?.abort();
    for (const watcher of this.#watchers) watcher.end(undefined);
    this.#watchers.clear();
  }
}

/**
 * Converts the cancel reason of a response into an error. The reason is one of etcd's error messages, or arbitrary
 * text.
 */
function refusal({ cancelReason }: WatchResponse, { isResumedByOwner }: Watcher): RpcError {
  // etcdctl prints the message together with its gRPC status.
  const reason = isResumedByOwner ? cancelReason.replace(/^rpc error: code = \w+ desc = /, "") : cancelReason;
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

  #stream(options: WatchOptions = {}): WatchStream {
    const { requireLeader = false } = options;
    let stream = this.#streams.get(requireLeader);
    if (stream === undefined) {
      stream = new WatchStream(this.#rpc, options, () => this.#streams.delete(requireLeader));
      this.#streams.set(requireLeader, stream);
    }
    return stream;
  }

  watch(key: Bytes, options: WatchOptions = {}, namespace?: Namespace): Watcher {
    if (this.#closed) throw canceled();
    const stream = this.#stream(options);
    const watcher = new Watcher(stream, options.isResumedByOwner ?? false, namespace);
    Object.assign(watcher.request, rangeOf(key, options));
    watcher.request.startRevision = options.revision ?? 0;
    watcher.request.prevKv = options.prevKv ?? false;
    watcher.request.progressNotify = options.progressNotify ?? false;
    watcher.request.filters = [...(options.filters ?? [])];
    watcher.request.fragment = options.fragment ?? false;
    namespace?.watched(watcher.request);
    stream.add(watcher);
    return watcher;
  }

  /**
   * Asks the server to send each watch of the stream a response without events that contains the current
   * revision.
   */
  requestProgress(options?: { readonly requireLeader?: boolean }): void {
    if (this.#closed) throw canceled();
    this.#stream(options).requestProgress();
  }

  close(): void {
    this.#closed = true;
    for (const stream of [...this.#streams.values()]) stream.close();
  }
}
