// The watch stream of one client. It assigns the watch ids; the events come from shared watches. Its buffering must
// stay within one stream's unread-bytes limit: if the client stops reading, its watches detach from the shared watches
// and later resume from the cluster's history.
import { IdMap } from "../../base/client-maps.ts";
import { errors } from "../../base/errors.ts";
import { cancelCall, type RequestStream, type ServerCall } from "../../ports/call.ts";
import { DecodeError, messageDecodeError } from "../../wire/decode-error.ts";
import {
  createWatchResponse,
  decodeWatchRequest,
  encodeWatchResponse,
  type ResponseHeader,
  type WatchCreateRequest,
  type WatchResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { sizeBigint, writeBigint } from "../../wire/writer.ts";
import {
  type Creation,
  NO_WATCH_ID,
  type Watch,
  type WatchClient,
  type WatchSource,
  type WatchSources,
} from "./watch-contract.ts";

const UNREAD_BYTES_MAX = 1 << 20;
/** Approximate memory of a watch without its key. */
const WATCH_BYTES = 1024;
/** Maximum number of pending watch creations for one client. */
const CREATIONS_MAX = 100;
const DUPLICATE_ID = "mvcc: duplicate watch ID provided on the WatchStream";
const WATCH_ID_TAG = 0x10;
const EMPTY = new Uint8Array(0);

/** A progress request that waits for a response from all watches. `delivered` is the newest revision sent since. */
type Progress = { readonly awaited: Set<WatchSource>; revision: number; delivered: number };

export class WatchStream implements RequestStream, WatchClient {
  /** True while too many watch creations are pending. Further requests then wait. */
  busy = false;
  readonly call: ServerCall;
  readonly #shared: WatchSources;
  readonly #watches = new IdMap<bigint, Watch>();
  /** Create requests that have no response yet. Clients expect the responses in this order. */
  #creations: { readonly watch: Watch | undefined; response: Creation | undefined }[] = [];
  #header: ResponseHeader | undefined;
  #nextId = 0n;
  #progress: Progress | undefined;
  #isProgressWanted = false;

  constructor(call: ServerCall, shared: WatchSources) {
    this.call = call;
    this.#shared = shared;
    call.cancellation.listen(() => this.#close());
    call.onDrain = () => this.#resume();
  }

  get isFull(): boolean {
    return this.call.bufferedBytes > UNREAD_BYTES_MAX;
  }

  message(bytes: Uint8Array): void {
    try {
      const { requestUnion } = decodeWatchRequest(bytes);
      if (requestUnion?.case === "createRequest") this.#create(requestUnion.value);
      else if (requestUnion?.case === "cancelRequest") this.#cancel(requestUnion.value.watchId);
      else if (requestUnion?.case === "progressRequest") this.#progressRequested();
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      cancelCall(this.call, messageDecodeError(error));
    }
  }

  /** A half-close does not end the stream: events are still sent. */
  requestsEnded(): void {}

  #create(request: WatchCreateRequest): void {
    const id = this.#chooseId(request.watchId);
    if (id === undefined) {
      this.#refuse(DUPLICATE_ID);
      return;
    }
    const keptBytes = WATCH_BYTES + request.key.length + request.rangeEnd.length;
    if (!this.call.keep(keptBytes)) {
      this.call.keep(-keptBytes);
      this.#refuse(errors.tooManyRequests.message);
      return;
    }
    // Copy the keys, because they are views of the received message, which is valid only during this call.
    const [key, rangeEnd] = [Uint8Array.from(request.key), Uint8Array.from(request.rangeEnd)];
    const own = { ...request, key, rangeEnd, watchId: 0n };
    const watch: Watch = { id, stream: this, request: own, keptBytes, source: undefined, next: 0 };
    this.#watches.set(id, watch);
    this.#creations.push({ watch, response: undefined });
    this.busy = this.#creations.length >= CREATIONS_MAX;
    // The responses that are awaited say nothing about this watch, so progress is requested again.
    this.#isProgressWanted ||= this.#progress !== undefined;
    this.#progress = undefined;
    this.#shared.create(watch);
  }

  /** If `wanted` is 0, chooses a free id. Returns undefined if the id is in use. */
  #chooseId(wanted: bigint): bigint | undefined {
    if (wanted !== 0n) return this.#watches.has(wanted) ? undefined : wanted;
    while (this.#watches.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  #refuse(reason: string): void {
    const refusal = { watchId: NO_WATCH_ID, created: true, canceled: true, cancelReason: reason };
    const response = { bytes: this.#encode(refusal), header: undefined, isRefused: true };
    this.#creations.push({ watch: undefined, response });
    this.#confirmCreations();
    // Rejections are queued behind a pending creation, so they count towards the limit too.
    this.busy ||= this.#creations.length >= CREATIONS_MAX;
  }

  #encode(response: Partial<WatchResponse>): Uint8Array {
    const header = this.#header ?? { clusterId: 0n, memberId: 0n, revision: 0, raftTerm: 0 };
    return encodeWatchResponse({ ...createWatchResponse(), header, ...response });
  }

  #send(response: Partial<WatchResponse>): void {
    this.call.send(this.#encode(response));
  }

  #cancel(id: bigint): void {
    const watch = this.#watches.get(id);
    if (watch === undefined) return;
    this.remove(watch);
    this.#send({ watchId: id, canceled: true });
  }

  remove(watch: Watch): void {
    this.#watches.delete(watch.id);
    this.#creations = this.#creations.filter((creation) => creation.watch !== watch);
    this.call.keep(-watch.keptBytes);
    watch.source?.leave(watch);
    this.#progress = undefined;
  }

  created(watch: Watch, response: Creation): void {
    const creation = this.#creations.find((one) => one.watch === watch);
    if (creation !== undefined) creation.response = response;
    this.#confirmCreations();
  }

  #confirmCreations(): void {
    for (;;) {
      const [first] = this.#creations;
      if (first?.response === undefined) break;
      this.#creations.shift();
      const { watch, response } = first;
      // The response to a rejected watch already contains the id -1.
      this.deliver(response.isRefused ? 0n : watch!.id, response.bytes, response.header);
      if (!response.isRefused) watch!.source?.begin();
      else if (watch !== undefined) this.remove(watch);
    }
    if (this.#isProgressWanted && this.#creations.length === 0) this.#progressRequested();
    if (!this.busy || this.#creations.length >= CREATIONS_MAX) return;
    this.busy = false;
    this.call.proceed();
  }

  deliver(id: bigint, response: Uint8Array, header: ResponseHeader | undefined): void {
    this.#header = header ?? this.#header;
    if (this.#progress !== undefined)
      this.#progress.delivered = Math.max(this.#progress.delivered, header?.revision ?? 0);
    this.call.sendShared(watchIdField(id), response);
  }

  fail(error: Parameters<ServerCall["fail"]>[0]): void {
    cancelCall(this.call, error);
  }

  #resume(): void {
    for (const watch of this.#watches.values())
      if (watch.source === undefined && !this.isFull) this.#shared.resume(watch);
  }

  /** The response covers the watches that the client created before this request. */
  #progressRequested(): void {
    this.#isProgressWanted = this.#creations.length > 0;
    if (!this.#isProgressWanted) this.#requestProgress();
  }

  /** Requests the progress of all watches. As in etcd, no response is sent while one of them is behind. */
  #requestProgress(): void {
    this.#progress = undefined;
    const awaited = new Set<WatchSource>();
    for (const { source } of this.#watches.values()) {
      if (source === undefined) return;
      awaited.add(source);
    }
    if (awaited.size === 0) return;
    this.#progress = { awaited, revision: Number.POSITIVE_INFINITY, delivered: 0 };
    for (const source of awaited) source.requestProgress();
  }

  progressed(source: WatchSource, revision: number): void {
    const progress = this.#progress;
    if (progress === undefined || !progress.awaited.delete(source)) return;
    progress.revision = Math.min(progress.revision, revision);
    if (progress.awaited.size > 0) return;
    this.#progress = undefined;
    // A member can respond late. A client that resumed from an outdated revision would get events twice.
    if (progress.revision < progress.delivered) return;
    const header = { ...this.#header!, revision: progress.revision };
    this.#send({ header, watchId: NO_WATCH_ID });
  }

  forgetProgress(): void {
    this.#progress = undefined;
  }

  #close(): void {
    for (const watch of this.#watches.values()) watch.source?.leave(watch);
    this.#watches.clear();
  }
}

function watchIdField(id: bigint): Uint8Array {
  if (id === 0n) return EMPTY;
  const field = new Uint8Array(1 + sizeBigint(id));
  field[0] = WATCH_ID_TAG;
  writeBigint(id, field, 1);
  return field;
}
