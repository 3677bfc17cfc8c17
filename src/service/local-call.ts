// An in-process call: runs a method without a network and stores the responses. By default all messages are read
// immediately. If the reader pauses, the buffers grow, as they do for a slow client.
import { concatBytes } from "../base/bytes.ts";
import { Cancellation } from "../base/cancellation.ts";
import { type EtcdError, errors, isEtcdError } from "../base/errors.ts";
import type { HeldMemory } from "../base/held-memory.ts";
import { BUFFER_OVERHEAD_BYTES } from "../base/input-account.ts";
import {
  type Caller,
  type CallObserver,
  type CallPeer,
  clientOf,
  type MessageSource,
  type Relay,
  type ServerCall,
  type Ticket,
} from "../ports/call.ts";

/** onDrain is called when the unread bytes fall below this, as ServerCall requires. */
const LOW_WATER_BYTES = 64 << 10;
/** The metadata from which member/requests/callers.ts takes a call's credentials. */
const CREDENTIALS: ReadonlySet<string> = new Set(["token", "authorization", "grpcgateway-accept"]);
const LOCAL_ADDRESS = "127.0.0.1:1";
/** The chunk size requested from a message source. */
const CHUNK_BYTES = 64 << 10;
const atOnce = (notify: () => void): void => notify();

export type LocalCallOptions = {
  readonly onException?: CallPeer["onException"];
  readonly metadata?: Readonly<Record<string, string>>;
  /**
   * The call of a lock or an election on whose behalf this one is made, and whose credentials it uses. If undefined,
   * credentials come from the `token` or `authorization` metadata.
   */
  readonly onBehalfOf?: ServerCall;
  readonly isCleanup?: boolean;
  /** Called for each chunk that is taken from a message source. */
  readonly onChunk?: () => void;
  /** The client, if the call came over a network. */
  readonly relay?: Relay;
  readonly started?: number;
  readonly deadline?: number;
  /** Each unread byte counts this many times, so that a short simulation can reach large buffer limits. */
  readonly weight?: number;
  /** If false, the client does not read yet. */
  readonly reading?: boolean;
  /**
   * If set, receives the messages in parts as they are read, and `messages` stays empty. `last` marks the end of a
   * message.
   */
  readonly onPart?: (part: Uint8Array, last: boolean) => void;
  /** Sees each message before it is added to `messages`, whatever the reader does with `onMessage`. */
  readonly inspect?: (message: Uint8Array) => void;
  /** Called with the memory of the unread messages, in bytes, whenever it may have changed. */
  readonly onUnread?: (bytes: number) => void;
  /** Called when the method accepts further requests again. */
  readonly onProceed?: () => void;
  /** Called once, when the call has ended and everything is read. */
  readonly onEnd?: () => void;
  /** Tracks the memory that the method holds for this call. By default there is no limit. */
  readonly memory?: HeldMemory;
};

/** A large message that is read in parts. */
class LongMessage implements MessageSource {
  readonly totalBytes: number;
  readonly #message: Uint8Array;
  #at = 0;

  constructor(message: Uint8Array) {
    this.#message = message;
    this.totalBytes = message.length;
  }

  next(bytesMax: number): Uint8Array {
    const from = this.#at;
    this.#at = Math.min(from + bytesMax, this.totalBytes);
    return this.#message.subarray(from, this.#at);
  }

  release(): void {}
}

export class LocalCall implements ServerCall {
  /** All messages that were read completely. */
  readonly messages: Uint8Array[] = [];
  error: EtcdError | undefined;
  readonly ended: Promise<void>;
  readonly peer: CallPeer;
  caller: Caller | undefined;
  observer: CallObserver | undefined;
  ticket: Ticket | undefined;
  readonly started: number | undefined;
  readonly deadline: number;
  readonly inner: ServerCall["inner"];
  readonly cancellation = new Cancellation();
  done = false;
  /** Set to false to simulate a client that does not read. Messages are then consumed only by calling read(). */
  reading = true;
  onDrain: (() => void) | undefined;
  /** Called for each message when it is read. */
  onMessage: ((message: Uint8Array) => void) | undefined;
  readonly #onEnd: (() => void) | undefined;
  readonly #onChunk: (() => void) | undefined;
  readonly #metadata: Readonly<Record<string, string>>;
  readonly #onBehalfOf: ServerCall | undefined;
  readonly #onPart: ((part: Uint8Array, last: boolean) => void) | undefined;
  readonly #inspect: LocalCallOptions["inspect"];
  readonly #onProceed: (() => void) | undefined;
  readonly #onUnread: ((bytes: number) => void) | undefined;
  readonly #memory: HeldMemory | undefined;
  #kept = 0;
  #paused = false;
  readonly #weight: number;
  readonly #unread: (Uint8Array | MessageSource)[] = [];
  #unreadBytes = 0;
  #source: { readonly from: MessageSource; readonly parts: Uint8Array[]; bytes: number } | undefined;
  #closing = false;
  #resolve: () => void = () => {};

  constructor(options: LocalCallOptions = {}) {
    const { onBehalfOf } = options;
    this.#metadata = options.metadata ?? {};
    this.#onChunk = options.onChunk;
    this.inner = options.isCleanup ? "cleanup" : onBehalfOf && "request";
    this.#onBehalfOf = onBehalfOf;
    const remoteAddress = options.relay?.address ?? LOCAL_ADDRESS;
    this.peer = onBehalfOf?.peer ?? {
      remoteAddress,
      owner: clientOf({ remoteAddress, commonName: undefined }),
      commonName: undefined,
      relay: options.relay,
      onException: options.onException,
    };
    this.caller = onBehalfOf?.caller;
    this.observer = onBehalfOf?.observer;
    this.#onPart = options.onPart;
    this.#inspect = options.inspect;
    this.#onEnd = options.onEnd;
    this.#onProceed = options.onProceed;
    this.#onUnread = options.onUnread;
    this.#memory = options.memory;
    this.started = options.started;
    this.deadline = options.deadline ?? Number.POSITIVE_INFINITY;
    this.#weight = options.weight ?? 1;
    this.reading = options.reading ?? true;
    this.ended = new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  keep(bytes: number): boolean {
    const memory = this.#memory;
    if (memory === undefined || this.done) return true;
    this.#kept += bytes;
    memory.requests += bytes;
    const fits = memory.requests <= memory.limits.requestBytesMax;
    if (!fits && bytes > 0) memory.onLimit("request-memory");
    return fits;
  }

  proceed(): void {
    this.#onProceed?.();
  }

  get bufferedBytes(): number {
    return this.#unreadBytes * this.#weight;
  }

  get unsentBytes(): number {
    return this.bufferedBytes;
  }

  /** The number of unread messages and sources. */
  get unread(): number {
    return this.#unread.length + (this.#source === undefined ? 0 : 1);
  }

  metadata(name: string): string | undefined {
    return this.#metadata[name] ?? (CREDENTIALS.has(name) ? this.#onBehalfOf?.metadata(name) : undefined);
  }

  send(message: Uint8Array): void {
    this.#put(message);
  }

  sendCopy(message: Uint8Array): void {
    this.#put(new Uint8Array(message));
  }

  sendShared(head: Uint8Array, tail: Uint8Array | readonly Uint8Array[]): void {
    this.#put(concatBytes(tail instanceof Uint8Array ? [head, tail] : [head, ...tail]));
  }

  sendFrom(source: MessageSource): void {
    if (this.done) source.release();
    else this.#put(source);
  }

  end(): void {
    if (this.done) return;
    this.#closing = true;
    if (this.reading) this.#readUpTo(Number.POSITIVE_INFINITY);
  }

  fail(error: EtcdError): void {
    if (this.done || this.#closing) return;
    this.error = error;
    this.end();
  }

  /**
   * Cancels the call, as a client would. If the method may be in the middle of a send, `schedule` must postpone its
   * notification. The unread messages are freed immediately in any case.
   */
  cancel(reason: EtcdError = errors.canceled, schedule = atOnce): void {
    if (this.done) return;
    this.#releaseSources();
    this.#finish(reason, schedule);
  }

  /** Reads up to `max` messages, or chunks of a large message. */
  read(max: number = Number.POSITIVE_INFINITY): void {
    const before = this.bufferedBytes;
    this.#readUpTo(max);
    if (!this.done && before >= LOW_WATER_BYTES && this.bufferedBytes < LOW_WATER_BYTES) this.onDrain?.();
  }

  /** Stops reading; may be called from onPart. Messages that the method sends afterwards stay unread. */
  pause(): void {
    this.#paused = true;
    this.reading = false;
  }

  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    this.reading = true;
    this.read();
  }

  #readUpTo(max: number): void {
    for (let taken = 0; taken < max && !this.done && !this.#paused && this.unread > 0; taken++)
      if (!this.#readOne()) break;
    this.#reportUnread();
    if (!this.done && this.#closing && this.unread === 0) this.#finish();
  }

  #reportUnread(): void {
    // The parts of a long message that have been read stay in memory until its end.
    const readBytes = this.#source?.from instanceof LongMessage ? this.#source.bytes : 0;
    this.#onUnread?.(this.#unreadBytes + readBytes + this.unread * BUFFER_OVERHEAD_BYTES);
  }

  #put(next: Uint8Array | MessageSource): void {
    if (this.done || this.#closing) return;
    if (this.#onBehalfOf === undefined) this.observer?.responding();
    const isLong = next instanceof Uint8Array && this.#onPart !== undefined && next.length > CHUNK_BYTES;
    this.#unread.push(isLong ? new LongMessage(next) : next);
    if (next instanceof Uint8Array) this.#unreadBytes += next.length;
    // Must not call onDrain, which would re-enter the sender in the middle of its send.
    if (this.reading) this.#readUpTo(Number.POSITIVE_INFINITY);
    else this.#reportUnread();
  }

  /** Returns false while a source has no data ready. */
  #readOne(): boolean {
    if (this.#source !== undefined) return this.#readChunk();
    const next = this.#unread.shift()!;
    if (next instanceof Uint8Array) {
      this.#unreadBytes -= next.length;
      this.#take(next);
      return true;
    }
    this.#source = { from: next, parts: [], bytes: 0 };
    return this.#readChunk();
  }

  #readChunk(): boolean {
    const source = this.#source!;
    const chunk = source.from.next(CHUNK_BYTES, () => {
      if (this.reading) this.read();
    });
    if (chunk === undefined) return false;
    if (isEtcdError(chunk)) {
      this.error = chunk;
      this.#releaseSources();
      this.#finish();
      return false;
    }
    this.#onChunk?.();
    source.bytes += chunk.length;
    if (source.from instanceof LongMessage) this.#unreadBytes -= chunk.length;
    const isLast = source.bytes === source.from.totalBytes;
    if (this.#onPart === undefined) source.parts.push(chunk);
    if (isLast) {
      this.#source = undefined;
      source.from.release();
    }
    if (this.#onPart !== undefined) this.#onPart(chunk, isLast);
    else if (isLast) this.#take(concatBytes(source.parts));
    return true;
  }

  #take(message: Uint8Array): void {
    if (this.#onPart !== undefined) {
      this.#onPart(message, true);
      return;
    }
    this.#inspect?.(message);
    this.messages.push(message);
    this.onMessage?.(message);
  }

  #releaseSources(): void {
    this.#source?.from.release();
    this.#source = undefined;
    for (const waiting of this.#unread) if (!(waiting instanceof Uint8Array)) waiting.release();
    this.#unread.length = 0;
    this.#unreadBytes = 0;
  }

  #finish(error: EtcdError | undefined = this.error, schedule = atOnce): void {
    this.keep(-this.#kept);
    this.done = true;
    if (this.#onBehalfOf === undefined) this.observer?.ended(error);
    this.ticket?.ended(error);
    this.#onEnd?.();
    this.#resolve();
    schedule(() => this.cancellation.cancel(error ?? errors.canceled));
  }
}
