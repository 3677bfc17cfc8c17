// The Watch service: one stream with many watchers. This file implements the protocol (created, canceled, progress,
// fragments); the watch hub selects the events. While a client does not read, its stream is "full" and gets no events.
// Its watchers later catch up from the store.

import { assert } from "../base/assert.ts";
import { concatBytes, totalLength } from "../base/bytes.ts";
import { IdMap } from "../base/client-maps.ts";
import { ColdDataError } from "../base/cold-data.ts";
import { Code, codeName, type EtcdError, errors } from "../base/errors.ts";
import { PROMPT_RESPONSE_BYTES_MAX } from "../base/held-memory.ts";
import type { Pace, Steps } from "../base/pace.ts";
import { type EventBatch, Filter, type Watcher, type WatchSink, watchRange } from "../core/watch/hub.ts";
import { RevisionTooLargeError } from "../core/watch/slice.ts";
import { retryLater } from "../member/reads/retry-later.ts";
import type { Replica } from "../member/replica.ts";
import type { Callers } from "../member/requests/callers.ts";
import type { WatchPacer } from "../member/watch/watch-pacer.ts";
import { type BidiMethod, cancelCall, type RequestStream, type ServerCall } from "../ports/call.ts";
import type { Timer } from "../ports/clock.ts";
import { DecodeError, messageDecodeError } from "../wire/decode-error.ts";
import {
  decodeWatchRequest,
  encodeWatchResponse,
  FilterType,
  type WatchCreateRequest,
  type WatchResponse,
} from "../wire/generated/etcdserverpb.ts";
import { sizeBigint, writeBigint } from "../wire/writer.ts";
import type { Headers } from "./headers.ts";
import { WatchRequests } from "./watch-requests.ts";

/** clientv3's InvalidWatchID: for responses that belong to no watcher, or to all. */
const NO_WATCH_ID = -1n;
/** Approximate memory of a watcher without its key. */
const WATCHER_BYTES = 512;
/** Approximate memory of the id of a watcher that the server has ended. */
export const ENDED_ID_BYTES = 64;
/** A stream forgets the oldest of more such ids, because a client need not ever cancel them. */
export const ENDED_IDS_MAX = 1024;
/** The cost of removing or notifying a watcher, in steps of a pace. */
const WATCHER_STEPS = 8;
/** A progress request looks at every watcher of its stream only if there are at most this many. */
const CHECKED_WATCHERS_MAX = 4096;
/** With more watchers that may be behind, a stream reports progress only when all of them have caught up. */
const LAGGING_WATCHERS_MAX = 512;
/** Further waiting progress requests share the response of the last one. kube-apiserver sends ten in a second. */
export const PROGRESS_REQUESTS_MAX = 64;
/** Unread bytes above which a stream accepts no further events. */
const BUFFERED_BYTES_MAX = 1 << 20;
/**
 * etcd adds this overhead to max-request-bytes, both for the watch fragment size and for the limit on received
 * messages.
 */
export const MESSAGE_OVERHEAD_BYTES: number = 512 << 10;

const FIRST_KEY = Uint8Array.of(0);
const CANCEL_EMPTY_RANGE = "mvcc: watcher range is empty";
const CANCEL_DUPLICATE_ID = "mvcc: duplicate watch ID provided on the WatchStream";

/** The parts of a member that this service needs. */
export type WatchParts = {
  readonly replica: Replica;
  readonly callers: Callers;
  readonly watchPacer: WatchPacer;
};

export function watchMethods(parts: WatchParts, headers: Headers): [string, BidiMethod][] {
  const open = (call: ServerCall): RequestStream => new WatchStream(parts, headers, call);
  return [["/etcdserverpb.Watch/Watch", { kind: "bidi", open }]];
}

type Entry = {
  readonly watcher: Watcher;
  readonly fragment: boolean;
  readonly progressNotify: boolean;
  /** The memory charged to the call for this watcher. */
  readonly keptBytes: number;
  /** True if no event was sent since the last progress tick. */
  quiet: boolean;
  /** The watcher's index in `#doubtful`, or −1. */
  doubtfulAt: number;
};

class WatchStream implements RequestStream, WatchSink {
  readonly #replica: Replica;
  readonly #callers: Callers;
  readonly #pacer: WatchPacer;
  readonly #headers: Headers;
  readonly #call: ServerCall;
  readonly #watchers = new IdMap<bigint, Entry>();
  /** The watchers that may be behind, in any order. A progress request looks only at these. */
  readonly #doubtful: Entry[] = [];
  /**
   * The ids of watchers that the server has ended, oldest first. As in etcd, they stay in use until the client cancels
   * them. They are strings for the same reason as the keys of an IdMap.
   */
  #endedIds: Set<string> | undefined;
  readonly #head = new Uint8Array(64);
  readonly #requests: WatchRequests;
  #nextId = 0n;
  #awaitsData = false;
  #progressTimer: Timer | undefined;
  /** The store's revision at each progress request that has no response yet, oldest first. Never empty. */
  #progressRequests: number[] | undefined;
  /**
   * Clients resume all watchers after the revision of a progress notification. It must not be below this one, or they
   * would get events twice, or from before their start.
   */
  #progressRevisionMin = 0;

  constructor({ replica, callers, watchPacer }: WatchParts, headers: Headers, call: ServerCall) {
    this.#replica = replica;
    this.#callers = callers;
    this.#pacer = watchPacer;
    this.#headers = headers;
    this.#call = call;
    this.#requests = new WatchRequests(replica, call, (bytes, revision) => this.#timed(bytes, revision));
    call.onDrain = () => watchPacer.wake();
    replica.counters.watchStreams.add(this);
    call.cancellation.listen(() => this.#close());
  }

  get call(): ServerCall {
    return this.#call;
  }

  get watchCount(): number {
    return this.#watchers.size;
  }

  get full(): boolean {
    const bytesMax = this.#replica.memory.hasRoom ? BUFFERED_BYTES_MAX : PROMPT_RESPONSE_BYTES_MAX;
    return this.#awaitsData || this.#call.bufferedBytes > bytesMax;
  }

  get awaitsData(): boolean {
    return this.#awaitsData && this.#call.bufferedBytes <= BUFFERED_BYTES_MAX;
  }

  message(bytes: Uint8Array): void {
    this.#requests.add(bytes);
  }

  #timed(bytes: Uint8Array, revision: number): void {
    const { clock, timings } = this.#replica;
    const started = clock.now();
    this.#request(bytes, revision);
    timings.watchControl.observe((clock.now() - started) / 1000);
  }

  #request(bytes: Uint8Array, revision: number): void {
    try {
      const { requestUnion } = decodeWatchRequest(bytes);
      if (requestUnion?.case === "createRequest") this.#create(requestUnion.value, revision);
      else if (requestUnion?.case === "cancelRequest") this.#cancel(requestUnion.value.watchId);
      else if (requestUnion?.case === "progressRequest") this.#requestProgress();
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      this.#replica.counters.watchReceiveFailures++;
      cancelCall(this.#call, messageDecodeError(error));
    }
  }

  /** A half-close does not end the stream: events are still sent. */
  requestsEnded(): void {}

  events(watcher: Watcher, batch: EventBatch): void {
    const entry = this.#watchers.get(watcher.id);
    if (entry === undefined) return;
    entry.quiet = false;
    this.#noteRevision(batch.revision);
    if (entry.fragment && batch.parts.length > 1) this.#sendFragments(watcher.id, batch);
    else this.#sendEvents(watcher.id, batch.revision, false, batch.bytes);
  }

  fellBehind({ id }: Watcher): void {
    const entry = this.#watchers.get(id);
    if (entry !== undefined) this.#doubt(entry);
  }

  #doubt(entry: Entry): void {
    if (entry.doubtfulAt < 0) entry.doubtfulAt = this.#doubtful.push(entry) - 1;
  }

  #endDoubt(entry: Entry): void {
    if (entry.doubtfulAt < 0) return;
    const last = this.#doubtful.pop()!;
    if (last !== entry) this.#doubtful[entry.doubtfulAt] = last;
    last.doubtfulAt = entry.doubtfulAt;
    entry.doubtfulAt = -1;
  }

  compacted(watcher: Watcher, compactedRevision: number): void {
    if (this.#call.done) return;
    this.#end(watcher.id);
    // As in etcd, the response has no revision and no cancel reason.
    this.#send({
      header: this.#headers.at(0),
      watchId: watcher.id,
      canceled: true,
      compactRevision: compactedRevision,
    });
  }

  unreadable(watcher: Watcher, error: Error): boolean {
    if (this.#call.done) return false;
    if (error instanceof RevisionTooLargeError) {
      // Clients know only this way to learn that they cannot get some events, and must list the keys instead.
      this.#replica.counters.onLimit("answer-size", this.#call.peer.remoteAddress);
      this.compacted(watcher, error.nextRevision);
      return false;
    }
    if (this.#awaitsData && error instanceof ColdDataError) return true;
    const refusal = retryLater(this.#replica.ownDamage, error, this.#resume, this.#call);
    if (refusal === undefined) this.#awaitsData = true;
    // If the other members have compacted the event, this one is about to.
    else if (refusal === errors.timeout) this.compacted(watcher, this.#replica.store.currentRevision);
    else {
      this.#end(watcher.id);
      this.#send({
        header: this.#headers.at(0),
        watchId: watcher.id,
        canceled: true,
        cancelReason: refusal.message,
      });
    }
    return refusal === undefined;
  }

  /** Keeps only the id of a watcher that the hub removes. */
  #end(id: bigint): void {
    const entry = this.#watchers.get(id);
    if (entry === undefined) return;
    this.#release(entry);
    this.#endedIds ??= new Set();
    const ids = this.#endedIds.add(String(id));
    if (ids.size > ENDED_IDS_MAX) ids.delete(ids.values().next().value!);
    else this.#call.keep(ENDED_ID_BYTES);
  }

  #release(entry: Entry): void {
    this.#watchers.delete(entry.watcher.id);
    this.#endDoubt(entry);
    this.#call.observer?.unwatched(entry.watcher.id);
    this.#call.keep(-entry.keptBytes);
  }

  readonly #resume = (): void => {
    this.#awaitsData = false;
    this.#pacer.wake();
  };

  /** Without a start revision, the watch starts after `revision`. */
  #create(request: WatchCreateRequest, revision: number): void {
    const forbidden = request.startRevision < 0 ? errors.compacted : this.#forbidden(request);
    if (forbidden !== undefined) {
      // Clients see a denial as grpc-go prints it.
      const prefix =
        forbidden === errors.compacted ? "" : `rpc error: code = ${codeName(forbidden.code)} desc = `;
      this.#refuse(request, forbidden, prefix);
      return;
    }
    const range = watchRange(request.key, request.rangeEnd);
    const { start, end } = range;
    if (end !== undefined && end !== "\0" && start >= end) {
      this.#refuse(request, { code: Code.InvalidArgument, message: CANCEL_EMPTY_RANGE });
      return;
    }
    const id = this.#chooseId(request.watchId);
    if (id === undefined) {
      this.#refuse(request, { code: Code.InvalidArgument, message: CANCEL_DUPLICATE_ID });
      return;
    }
    const keptBytes = WATCHER_BYTES + request.key.length + request.rangeEnd.length;
    if (!this.#call.keep(keptBytes)) {
      this.#call.keep(-keptBytes);
      this.#refuse(request, errors.tooManyRequests);
      return;
    }
    const { startRevision, prevKv, fragment, progressNotify } = request;
    const key = request.key.length === 0 ? FIRST_KEY : request.key;
    this.#call.observer?.watched(key, request.rangeEnd, startRevision, id);
    const isLate = startRevision === 0 && revision < this.#replica.store.currentRevision;
    const watcher = this.#replica.hub.add(this, id, range, {
      startRevision: isLate ? revision + 1 : startRevision,
      prevKv,
      filters: filterBits(request.filters),
    });
    const entry = { watcher, fragment, progressNotify, keptBytes, quiet: true, doubtfulAt: -1 };
    this.#watchers.set(id, entry);
    if (!this.#isCurrent(watcher)) this.#doubt(entry);
    const header = isLate ? this.#headers.at(revision) : this.#headers.current();
    this.#send({ header, watchId: id, created: true });
    if (watcher.state === "unsynced") this.#pacer.wake();
    if (progressNotify) this.#startProgress();
  }

  /**
   * If the caller may not read the whole range, returns the error.
   * Pass the client's original range: etcd before 3.7.1 checked only one key of an open-ended range. As in etcd, a
   * running watch is not checked again.
   */
  #forbidden({ key, rangeEnd }: WatchCreateRequest): EtcdError | undefined {
    const { access } = this.#replica.applyContext;
    if (!access.enabled) return undefined;
    const caller = this.#callers.ofNext(this.#call);
    return access.mayRead(caller, key.length === 0 ? FIRST_KEY : key, rangeEnd);
  }

  /** Chooses a free id if `wanted` is 0. Returns undefined if the wanted id is in use. */
  #chooseId(wanted: bigint): bigint | undefined {
    if (wanted !== 0n) return this.#isInUse(wanted) ? undefined : wanted;
    while (this.#isInUse(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  #isInUse(id: bigint): boolean {
    return this.#watchers.has(id) || this.#endedIds?.has(String(id)) === true;
  }

  #refuse({ key, rangeEnd, startRevision }: WatchCreateRequest, error: EtcdError, prefix = ""): void {
    this.#call.observer?.watched(key, rangeEnd, startRevision, error);
    const reason = prefix + error.message;
    const header = this.#headers.current();
    this.#send({ header, watchId: NO_WATCH_ID, created: true, canceled: true, cancelReason: reason });
  }

  #cancel(id: bigint): void {
    const entry = this.#watchers.get(id);
    if (entry !== undefined) {
      this.#replica.hub.remove(entry.watcher);
      this.#release(entry);
    } else if (this.#endedIds?.delete(String(id))) this.#call.keep(-ENDED_ID_BYTES);
    else return;
    this.#send({ header: this.#headers.current(), watchId: id, canceled: true });
    this.advanced();
  }

  /**
   * The response is one notification for the whole stream, when every watcher has received all events up to the current
   * revision. etcd drops the request if a watcher is behind, but here a cold value is enough to cause that.
   */
  #requestProgress(): void {
    const state = this.#progressState();
    const revision = this.#replica.store.currentRevision;
    if (state === "current") {
      this.#answerProgress(revision);
      this.#send({ header: this.#headers.current(), watchId: NO_WATCH_ID });
    } else if (state === "behind") {
      this.#progressRequests ??= [];
      if (this.#progressRequests.length === PROGRESS_REQUESTS_MAX) this.#progressRequests.pop();
      this.#progressRequests.push(revision);
    }
  }

  advanced(): void {
    if (this.#progressRequests === undefined || this.#call.done) return;
    const state = this.#progressState();
    if (state === "silent") {
      this.#progressRequests = undefined;
      return;
    }
    const { hub, store } = this.#replica;
    const revision = state === "current" ? store.currentRevision : this.#laggingRevision();
    if (revision < this.#progressRequests[0]!) return;
    for (const { watcher } of this.#doubtful)
      assert(
        revision < watcher.minRevision || hub.isUpToDate(watcher),
        "progress is never reported ahead of an event",
      );
    this.#answerProgress(revision);
  }

  /** Responds to the waiting requests that were made up to this revision. */
  #answerProgress(revision: number): void {
    while (this.#progressRequests !== undefined && this.#progressRequests[0]! <= revision) {
      this.#progressRequests.shift();
      if (this.#progressRequests.length === 0) this.#progressRequests = undefined;
      this.#send({ header: this.#headers.at(revision), watchId: NO_WATCH_ID });
    }
  }

  /** A stream is "silent" if catching up would not allow a response. As in etcd, its progress requests are dropped. */
  #progressState(): "current" | "behind" | "silent" {
    const { hub, store } = this.#replica;
    if (this.#watchers.size === 0) return "silent";
    // An ended watcher blocks progress notifications until the client cancels it, because it has missed events.
    if (this.#endedIds !== undefined && this.#endedIds.size > 0) return "silent";
    for (let entry = this.#doubtful.at(-1); entry !== undefined; entry = this.#doubtful.at(-1)) {
      if (entry.watcher.startRevision > store.currentRevision) return "silent";
      if (!hub.isUpToDate(entry.watcher)) return "behind";
      this.#noteRevision(entry.watcher.startRevision);
      this.#endDoubt(entry);
    }
    if (!hub.hasBacklog) return "current";
    // The hub has not yet reported all watchers that are behind.
    if (this.#watchers.size > CHECKED_WATCHERS_MAX) return "behind";
    for (const { watcher } of this.#watchers.values()) if (!hub.isUpToDate(watcher)) return "behind";
    return "current";
  }

  /**
   * Returns a past revision that can be reported for all watchers, or 0. Under steady writes, a watcher that reads from a
   * slow disk advances without ever reaching the current revision.
   */
  #laggingRevision(): number {
    const { hub, store } = this.#replica;
    if (hub.hasBacklog || this.#doubtful.length > LAGGING_WATCHERS_MAX) return 0;
    let lowest = this.#progressRevisionMin;
    let highest: number = store.currentRevision;
    for (const { watcher } of this.#doubtful) {
      lowest = Math.max(lowest, watcher.startRevision);
      if (!hub.isUpToDate(watcher)) highest = Math.min(highest, watcher.minRevision - 1);
      if (highest < lowest) return 0;
    }
    return highest;
  }

  #noteRevision(revision: number): void {
    if (revision > this.#progressRevisionMin) this.#progressRevisionMin = revision;
  }

  #isCurrent(watcher: Watcher): boolean {
    const { hub, store } = this.#replica;
    return hub.isUpToDate(watcher) && store.currentRevision >= watcher.startRevision;
  }

  #startProgress(): void {
    if (this.#progressTimer !== undefined) return;
    this.#progressTimer = this.#replica.clock.after(this.#pacer.progressInterval(), () => {
      this.#progressTimer = undefined;
      this.#progressTick();
    });
  }

  #progressTick(): void {
    let wanted = false;
    const notify = (entry: Entry): void => {
      if (!entry.progressNotify || entry.watcher.state === "gone" || this.#call.done) return;
      wanted = true;
      if (entry.quiet && this.#isCurrent(entry.watcher))
        this.#send({ header: this.#headers.current(), watchId: entry.watcher.id });
      entry.quiet = true;
    };
    this.#forEachWatcher(notify, (busyMillis) => {
      this.#replica.timings.watchProgress.observe(busyMillis / 1000);
      if (wanted && !this.#call.done) this.#startProgress();
    });
  }

  /** Visits the current watchers in steps, because a stream may have half a million. */
  #forEachWatcher(visit: (entry: Entry) => void, done: (busyMillis: number) => void): void {
    const { pacedWork } = this.#replica;
    const entries = [...this.#watchers.values()];
    function* visitAll(pace: Pace): Steps<void> {
      for (const entry of entries) {
        if (pace.left <= 0) yield;
        visit(entry);
        pace.left -= WATCHER_STEPS;
      }
    }
    pacedWork.run(
      () => visitAll(pacedWork.pace),
      { done: (_, busyMillis) => done(busyMillis), failed: () => {} },
      // The watchers of a stream that has ended are removed in this way.
      { call: { peer: this.#call.peer } },
    );
  }

  /**
   * Splits a large batch into several responses, at event boundaries. All responses except the last have the fragment
   * flag.
   */
  #sendFragments(id: bigint, batch: EventBatch): void {
    const bytesMax = this.#replica.options.requestBytesMax + MESSAGE_OVERHEAD_BYTES;
    const headBytes = this.#headSize(id, batch.revision);
    if (headBytes + totalLength(batch.parts) < bytesMax) {
      this.#sendEvents(id, batch.revision, false, batch.bytes);
      return;
    }
    let fragment: Uint8Array[] = [];
    let bytes = headBytes + 2;
    for (const part of batch.parts) {
      if (fragment.length > 0 && bytes + part.length >= bytesMax) {
        this.#sendEvents(id, batch.revision, true, concatBytes(fragment));
        fragment = [];
        bytes = headBytes + 2;
      }
      fragment.push(part);
      bytes += part.length;
    }
    this.#sendEvents(id, batch.revision, false, concatBytes(fragment));
  }

  #headSize(id: bigint, revision: number): number {
    return this.#headers.size(revision) + (id === 0n ? 0 : 1 + sizeBigint(id));
  }

  /**
   * Writes header, watch id and fragment flag. The event bytes are shared between watchers and not copied.
   */
  #sendEvents(id: bigint, revision: number, fragment: boolean, events: EventBatch["bytes"]): void {
    const head = this.#head;
    let at = this.#headers.write(revision, head, 0);
    if (id !== 0n) {
      head[at++] = 0x10;
      at = writeBigint(id, head, at);
    }
    if (fragment) {
      head[at++] = 0x38;
      head[at++] = 1;
    }
    this.#call.sendShared(head.subarray(0, at), events);
  }

  #send(response: Partial<WatchResponse>): void {
    this.#noteRevision(response.header?.revision ?? 0);
    this.#call.send(
      encodeWatchResponse({
        header: response.header,
        watchId: response.watchId ?? 0n,
        created: response.created ?? false,
        canceled: response.canceled ?? false,
        compactRevision: response.compactRevision ?? 0,
        cancelReason: response.cancelReason ?? "",
        fragment: false,
        events: [],
      }),
    );
  }

  #close(): void {
    this.#forEachWatcher(
      ({ watcher }) => this.#replica.hub.remove(watcher),
      () => {},
    );
    this.#watchers.clear();
    this.#doubtful.length = 0;
    this.#progressTimer?.cancel();
    this.#progressTimer = undefined;
    this.#replica.counters.watchStreams.delete(this);
  }
}

function filterBits(filters: readonly number[]): number {
  let bits = 0;
  for (const filter of filters) {
    if (filter === FilterType.NOPUT) bits |= Filter.NoPut;
    else if (filter === FilterType.NODELETE) bits |= Filter.NoDelete;
  }
  return bits;
}
