// One gRPC call on one HTTP/2 stream: parses request messages, calls the method, and sends its responses. This is the
// server's hot path: it creates no closures, promises or timers per call, and always initializes all fields.

import { gunzipSync } from "node:zlib";
import { concatBytes, totalLength } from "../../base/bytes.ts";
import { Cancellation } from "../../base/cancellation.ts";
import { Code, type EtcdError, errors, etcdError } from "../../base/errors.ts";
import { CALL_BYTES } from "../../base/held-memory.ts";
import { ErrorCode } from "../../node/http2/protocol.ts";
import { GrowingBuffer } from "../../node/net/growing-buffer.ts";
import type { InputQueue } from "../../node/net/input-queue.ts";
import type {
  BidiMethod,
  Caller,
  CallObserver,
  MessageSource,
  RequestStream,
  ServerCall,
  Ticket,
  UnaryMethod,
} from "../../ports/call.ts";
import { containCall } from "../../service/pipeline.ts";
import type { Connection } from "../http2/connection.ts";
import { UNREAD_BYTES_MAX } from "../http2/limits.ts";
import type { RequestHead } from "../http2/request-head.ts";
import type { Stream, StreamOwner } from "../http2/stream.ts";
import type { Deadlined, DeadlineWheel } from "./deadline-wheel.ts";
import { writeResponseHeaders, writeTrailers, writeTrailersOk, writeTrailersOnly } from "./header-blocks.ts";
import { MessageReader, PREFIX_BYTES } from "./message-reader.ts";
import type { Peer } from "./peer.ts";
import type { Plan, Route } from "./plan.ts";
import { CANCELED, DEADLINE_EXCEEDED, gunzipFailed, messageTooLarge, TOO_MANY_REQUESTS } from "./status.ts";
import type { Upload, UploadQueue } from "./upload-queue.ts";

/** What all calls of a server share. */
export interface CallHost {
  readonly maxReceiveBytes: number;
  readonly deadlines: DeadlineWheel;
  readonly uploads: UploadQueue;
  readonly input: InputQueue;
  readonly memory: { running: number };
  /** Called when requests hold too much memory. Returns true if enough was freed for this connection's request. */
  freeMemoryFor(connection: Connection): boolean;
  /** Current time in milliseconds. */
  readonly now: () => number;
  /** Current time, read only once per turn of the event loop. */
  turnNow(): number;
  /** Unary calls that take longer are passed to `slowUnary`. */
  readonly slowUnaryMillis: number;
  slowUnary(call: GrpcCall, millis: number, responseBytes: number): void;
  /** Called at the end of each call. Undefined if calls are not recorded. */
  readonly onHandled: ((call: GrpcCall, code: Code, responseBytes: number) => void) | undefined;
}

/** Received bytes that are not parsed yet. `last` is true if the client half-closed after them. */
type HeldBack = { readonly bytes: GrowingBuffer; last: boolean };

const EMPTY = new Uint8Array(0);
const internal = (text: string): EtcdError => etcdError(Code.Internal, text);
const MANY_REQUESTS = internal(
  "cardinality violation: received multiple request messages for non-client-streaming RPC",
);
const NO_REQUEST = internal(
  "cardinality violation: received no request message from non-client-streaming RPC",
);
const FLAG_WITHOUT_ENCODING = internal("grpc: compressed flag set with identity or empty encoding");

/** The timeout of an admitted message starts again with each step of this size, so a slow link is no stall. */
const PROGRESS_BYTES = 128 << 10;
/** One read can hold thousands of requests of a stream. After this many, other input may come first. */
const MESSAGES_PER_TURN = 64;

export class GrpcCall implements ServerCall, StreamOwner, Deadlined, Upload {
  readonly route: Route;
  /** Message bytes received and sent, for the log line about a slow call. */
  requestBytes = 0;
  #responseBytes = 0;
  started = 0;
  readonly #host: CallHost;
  readonly connection: Connection;
  readonly #stream: Stream;
  readonly #head: RequestHead;
  readonly #gzip: boolean;

  deadline: number;
  wheelSlot = -1;
  wheelNext: Deadlined | undefined = undefined;
  wheelPrevious: Deadlined | undefined = undefined;

  done = false;
  caller: Caller | undefined = undefined;
  observer: CallObserver | undefined = undefined;
  ticket: Ticket | undefined = undefined;
  onDrain: (() => void) | undefined = undefined;

  #cancellation: Cancellation | undefined = undefined;
  /** True if the method has completed the call, with `#status` or OK. */
  #ended = false;
  #status: EtcdError | undefined = undefined;
  #requests: RequestStream | undefined = undefined;
  #reader: MessageReader | undefined = undefined;
  /** Bytes that this call has added to connection.requestBytes. */
  #held = 0;
  /** Bytes of an incomplete message that exceed the stream's window, or 0. */
  uploadBytes = 0;
  #uploadAdmitted = false;
  /** Start time of the incomplete message. */
  #messageMillis = 0;
  /** Requests that are held until the client has read its responses, or until they can be decompressed. */
  #heldBack: HeldBack | undefined = undefined;
  #turn: "none" | "queued" | "granted" = "none";
  /** A complete request that waits for the client's half-close. */
  #request: Uint8Array | undefined = undefined;
  #dispatched = false;

  constructor(
    host: CallHost,
    connection: Connection,
    stream: Stream,
    head: RequestHead,
    plan: Plan,
    route: Route,
    deadline: number,
  ) {
    this.#host = host;
    this.connection = connection;
    this.#stream = stream;
    this.#head = head;
    this.#gzip = plan.gzip;
    this.route = route;
    this.deadline = deadline;
  }

  /** Called once, after stream.owner is set. `last` is true if the client sends nothing more. */
  begin(last: boolean): void {
    const { stats } = this.route;
    stats.started++;
    this.started = stats.seconds === undefined ? this.#host.turnNow() : this.#host.now();
    if (this.deadline !== Number.POSITIVE_INFINITY) this.#host.deadlines.add(this);
    if (!this.#hold(CALL_BYTES + this.#head.listBytes)) {
      this.#refuse(TOO_MANY_REQUESTS);
      return;
    }
    if (this.route.bidi) this.#requests = (this.route.method as BidiMethod).open(this);
    if (last) this.#requestsEnded();
  }

  // ── ServerCall: called by the method ──

  metadata(name: string): string | undefined {
    const value = this.#head.value(name);
    if (value === undefined || !name.endsWith("-bin")) return value;
    return Buffer.from(value, "base64").toString("latin1");
  }

  get peer(): Peer {
    return this.connection.peer as Peer;
  }

  get cancellation(): Cancellation {
    if (this.#cancellation !== undefined) return this.#cancellation;
    this.#cancellation = new Cancellation();
    if (this.done) this.#cancellation.cancel(CANCELED);
    return this.#cancellation;
  }

  get bufferedBytes(): number {
    return this.#stream.queuedBytes;
  }

  get unsentBytes(): number {
    return this.#stream.queuedBytes + this.connection.sender.backlog;
  }

  // ── requests (StreamOwner) ──

  data(buffer: Buffer, start: number, end: number, last: boolean): void {
    let at = start;
    if (this.#heldBack === undefined && this.#reader?.pending === true) {
      if (this.#uploadAdmitted && end > at) this.connection.uploadedAt = this.#host.turnNow();
      const steps = Math.floor(this.#reader.missing / PROGRESS_BYTES);
      if (this.#uploadAdmitted && steps * PROGRESS_BYTES > this.#reader.missing - (end - at))
        this.#messageMillis = this.#host.turnNow();
      at = this.#feed(buffer, at, end);
      if (at < 0) return;
    }
    if (this.#heldBack !== undefined) {
      this.#holdBack(buffer, at, end, last);
      return;
    }
    let messages = 0;
    while (end - at >= PREFIX_BYTES && !this.#finished) {
      const length = buffer.readUInt32BE(at + 1);
      if (length > this.#host.maxReceiveBytes) {
        this.#refuse(messageTooLarge(length, this.#host.maxReceiveBytes));
        return;
      }
      const next = at + PREFIX_BYTES + length;
      if (next > end) break;
      const requests = this.#requests;
      const isBusy =
        requests !== undefined && (this.#stream.queuedBytes > UNREAD_BYTES_MAX || requests.busy === true);
      const isCostly = buffer[at] !== 0 || this.#turn !== "none" || ++messages % MESSAGES_PER_TURN === 0;
      if (isBusy || (isCostly && this.#waitsForTurn())) {
        this.#holdBack(buffer, at, end, last);
        return;
      }
      this.#message(buffer[at]!, buffer.subarray(at + PREFIX_BYTES, next), last && next === end);
      at = next;
    }
    if (this.#finished) return;
    if (at < end) {
      this.#reader ??= new MessageReader();
      if (this.#feed(buffer, at, end) < 0) return;
    }
    if (last) this.#requestsEnded();
  }

  /** True if further input is ignored, because the method has ended the call or the call is closed. */
  get #finished(): boolean {
    return this.done || this.#ended;
  }

  /** Continues an incomplete message. Returns the offset of its end, or -1 if the call was rejected. */
  #feed(buffer: Buffer, start: number, end: number): number {
    const reader = this.#reader!;
    let at = reader.length < 0 ? reader.feedPrefix(buffer, start, end) : start;
    if (reader.length > this.#host.maxReceiveBytes) {
      this.#refuse(messageTooLarge(reader.length, this.#host.maxReceiveBytes));
      return -1;
    }
    if (reader.length < 0) return at;
    at = reader.feedBody(buffer, at, end);
    if (!reader.complete) return this.#stream.withheld || this.#expect(reader) ? at : -1;
    const flag = reader.flag;
    if (this.#stream.withheld) this.#arrived(reader.length);
    const message = reader.take();
    if (flag !== 0 && this.#waitsForTurn()) {
      const framed = Buffer.concat([prefixOf(message.length).fill(flag, 0, 1), message]);
      this.#holdBack(framed, 0, framed.length, false);
    } else this.#message(flag, message, false);
    return this.#finished ? -1 : at;
  }

  /** A compressed message counts as large input whatever its size, because it may expand a thousandfold. */
  #waitsForTurn(): boolean {
    if (this.#turn === "queued") return true;
    const mayRun = this.#turn === "granted" || this.#host.input.admits();
    this.#turn = mayRun ? "none" : "queued";
    if (mayRun) return false;
    this.#host.input.add({
      proceed: () => {
        this.#turn = "granted";
        if (!this.#finished) this.proceed();
      },
    });
    return true;
  }

  /**
   * Called for an incomplete message. Charges its memory, and queues it until the flow-control window for the remaining
   * bytes is granted.
   */
  #expect(reader: MessageReader): boolean {
    const stream = this.#stream;
    stream.withheld = true;
    this.#messageMillis = this.#host.turnNow();
    // A unary call that sends a second message still holds the grant for its first.
    this.#releaseUpload();
    this.uploadBytes = Math.max(0, reader.missing - stream.receiveWindow);
    if (!this.#hold(reader.length - this.uploadBytes)) this.#refuse(TOO_MANY_REQUESTS);
    else if (this.uploadBytes > 0) this.#host.uploads.add(this);
    return !this.#finished;
  }

  admit(): void {
    this.#uploadAdmitted = true;
    this.#messageMillis = this.#host.turnNow();
    this.connection.uploadedAt = this.#messageMillis;
    this.#held += this.uploadBytes;
    this.connection.hold(this.uploadBytes);
    this.#reader!.reserve();
    this.connection.extendWindow(this.#stream, this.uploadBytes);
  }

  /** Called when a message is complete. A unary call keeps its memory until it completes; a stream frees it now. */
  #arrived(bytes: number): void {
    if (this.uploadBytes > 0 && !this.#uploadAdmitted) this.#host.uploads.arrivedEarly(this);
    this.#stream.withheld = false;
    this.#hold(-bytes);
    if (this.#requests !== undefined) this.#releaseUpload();
  }

  #releaseUpload(): void {
    if (this.uploadBytes === 0) return;
    this.#host.uploads.release(this);
    this.uploadBytes = 0;
    this.#uploadAdmitted = false;
  }

  /** Returns false if the memory limit is exceeded and the request must be rejected. */
  #hold(bytes: number): boolean {
    this.#held += bytes;
    return this.connection.hold(bytes) || bytes <= 0 || this.#host.freeMemoryFor(this.connection);
  }

  /** Buffers requests that arrive while an earlier request is waiting, up to one flow-control window. */
  #holdBack(buffer: Buffer, start: number, end: number, last: boolean): void {
    if (this.#heldBack === undefined) this.#heldBack = { bytes: new GrowingBuffer(), last: false };
    this.#stream.withheld = true;
    this.#hold(end - start);
    this.#heldBack.bytes.append(buffer.subarray(start, end));
    if (last) this.#heldBack.last = true;
  }

  proceed(): void {
    if (this.#heldBack === undefined) return;
    const { last } = this.#heldBack;
    const bytes = this.#heldBack.bytes.take();
    this.#heldBack = undefined;
    this.#stream.withheld = false;
    this.#hold(-bytes.length);
    containCall(this, () => this.data(bytes, 0, bytes.length, last));
    this.connection.creditStream(this.#stream);
  }

  keep(bytes: number): boolean {
    if (this.#finished || this.#hold(bytes)) return true;
    this.connection.report("request-memory");
    return false;
  }

  refuseUnfinished(time: number): void {
    if (this.uploadBytes > 0 && !this.#uploadAdmitted) return;
    const since = this.#stream.withheld ? this.#messageMillis : this.started;
    const unfinished = this.route.bidi ? this.#reader?.pending === true : !this.#dispatched;
    if (unfinished && since < time) this.#refuse(TOO_MANY_REQUESTS);
  }

  rejectUnread(time: number, deadline: number): number {
    let count = 0;
    for (const { owner } of this.connection.streams()) {
      if (!(owner instanceof GrpcCall) || owner.route !== this.route) continue;
      if (owner.#dispatched || owner.started >= time || owner.deadline > deadline) continue;
      owner.#refuse(errors.tooManyRequests);
      count++;
    }
    return count;
  }

  /** `final` is true if the client half-closed with this message, so it can be handled without a copy. */
  #message(flag: number, bytes: Uint8Array, final: boolean): void {
    const message = flag === 0 ? bytes : this.#decompress(flag, bytes);
    if (message === undefined) return;
    this.route.stats.received++;
    this.requestBytes += message.length;
    if (this.#requests !== undefined) {
      this.#requests.message(message);
    } else if (this.#dispatched || this.#request !== undefined) {
      // grpc-go reads only the first message of a unary call, but counts the requests of a server-streaming call.
      if (this.route.method.kind === "server-stream") this.#refuse(MANY_REQUESTS);
    } else if (!this.#hold(message.length)) {
      this.#refuse(TOO_MANY_REQUESTS);
    } else if (final) {
      this.#dispatch(message);
    } else {
      this.#request = Uint8Array.prototype.slice.call(message);
    }
  }

  #dispatch(message: Uint8Array): void {
    this.#request = undefined;
    this.#dispatched = true;
    this.#host.memory.running += CALL_BYTES + this.requestBytes;
    (this.route.method as UnaryMethod).handle(this, message);
  }

  #decompress(flag: number, bytes: Uint8Array): Uint8Array | undefined {
    const max = this.#host.maxReceiveBytes;
    if (flag !== 1) {
      this.#refuse(internal(`grpc: received unexpected payload format ${flag}`));
    } else if (!this.#gzip) {
      this.#refuse(FLAG_WITHOUT_ENCODING);
    } else {
      try {
        return gunzipSync(bytes, { maxOutputLength: Math.max(max, 1) });
      } catch (error) {
        this.#refuse(gunzipFailed(error, max));
      }
    }
    return undefined;
  }

  #requestsEnded(): void {
    if (this.#reader?.pending === true) {
      const code = this.route.method.kind === "unary" ? Code.Unknown : Code.Internal;
      this.#refuse(etcdError(code, "unexpected EOF"));
    } else if (this.#requests !== undefined) {
      this.#requests.requestsEnded();
    } else if (this.#request !== undefined) {
      this.#dispatch(this.#request);
    } else if (!this.#dispatched) {
      const unary = this.route.method.kind === "unary";
      this.#refuse(unary ? etcdError(Code.Unknown, "EOF") : NO_REQUEST);
    }
  }

  /** Fails the call with a transport error, and cancels the method if it is running. */
  #refuse(error: EtcdError): void {
    if (this.#finished) return;
    if (error.code === Code.ResourceExhausted)
      this.connection.report(error === TOO_MANY_REQUESTS ? "request-memory" : "message-size");
    this.connection.sender.discard(this.#stream);
    this.fail(error);
    this.done = true;
    this.#cancellation?.cancel(CANCELED);
  }

  // ── responses ──

  #begin(length: number): boolean {
    const stream = this.#stream;
    this.route.stats.sent++;
    this.#responseBytes += length;
    if (!stream.headersSent) {
      this.observer?.responding();
      writeResponseHeaders(this.connection, stream.id);
      stream.headersSent = true;
    }
    const sender = this.connection.sender;
    if (!sender.openData(stream, PREFIX_BYTES + length)) {
      sender.enqueue(stream, prefixOf(length));
      return false;
    }
    sender.output.u8(0);
    sender.output.u32(length);
    return true;
  }

  send(message: Uint8Array): void {
    if (this.#finished) return;
    const sender = this.connection.sender;
    if (this.#begin(message.length)) sender.output.put(message, 0, message.length);
    else sender.enqueue(this.#stream, message);
  }

  sendCopy(message: Uint8Array): void {
    if (this.#finished) return;
    const sender = this.connection.sender;
    if (this.#begin(message.length)) sender.output.copy(message, 0, message.length);
    else sender.enqueue(this.#stream, Uint8Array.prototype.slice.call(message));
  }

  sendShared(head: Uint8Array, tail: Uint8Array | readonly Uint8Array[]): void {
    if (this.#finished) return;
    const sender = this.connection.sender;
    const isWhole = tail instanceof Uint8Array;
    if (this.#begin(head.length + (isWhole ? tail.length : totalLength(tail)))) {
      const bytes = isWhole ? tail : concatBytes(tail);
      sender.output.copy(head, 0, head.length);
      sender.output.put(bytes, 0, bytes.length);
    } else {
      sender.enqueue(this.#stream, Uint8Array.prototype.slice.call(head));
      if (isWhole) sender.enqueue(this.#stream, tail);
      else for (const part of tail) sender.enqueue(this.#stream, part);
    }
  }

  sendFrom(source: MessageSource): void {
    if (this.#finished) {
      source.release();
    } else if (source.totalBytes === 0) {
      this.send(EMPTY);
      source.release();
    } else {
      const stream = this.#stream;
      this.route.stats.sent++;
      this.#responseBytes += source.totalBytes;
      if (!stream.headersSent) {
        this.observer?.responding();
        writeResponseHeaders(this.connection, stream.id);
        stream.headersSent = true;
      }
      this.connection.sender.enqueue(stream, prefixOf(source.totalBytes));
      this.connection.sender.enqueueSource(stream, source);
    }
  }

  end(): void {
    if (this.#finished) return;
    this.#ended = true;
    if (this.route.bidi) this.connection.sender.endWithFlush(this.#stream);
    else this.connection.sender.endAfterQueue(this.#stream);
  }

  fail(error: EtcdError): void {
    if (this.#finished) return;
    this.#ended = true;
    this.#status = error;
    this.connection.sender.endAfterQueue(this.#stream);
  }

  writeEnd(): void {
    const stream = this.#stream;
    const status = this.#status;
    if (status === undefined) {
      if (!stream.headersSent) writeResponseHeaders(this.connection, stream.id);
      writeTrailersOk(this.connection, stream.id);
    } else if (stream.headersSent) {
      writeTrailers(this.connection, stream.id, status);
    } else {
      writeTrailersOnly(this.connection, stream.id, status, 200);
    }
    this.#finish(status);
    stream.owner = undefined;
    this.connection.ended(stream);
    this.#cancellation?.cancel(CANCELED);
  }

  /** Called exactly once, however the call ends. */
  #finish(error: EtcdError | undefined): void {
    const code = error === undefined ? Code.OK : error.code;
    this.done = true;
    this.observer?.ended(error);
    this.ticket?.ended(error);
    if (this.wheelSlot >= 0) this.#host.deadlines.remove(this);
    this.#releaseUpload();
    this.#hold(-this.#held);
    if (this.#dispatched) this.#host.memory.running -= CALL_BYTES + this.requestBytes;
    this.#reader = undefined;
    this.#request = undefined;
    this.#countEnd(code);
    this.#time();
    if (this.#host.onHandled !== undefined) this.#host.onHandled(this, code, this.#responseBytes);
  }

  /**
   * Counts messages like etcd's interceptors: an error counts as a sent message, and the final, failing receive of a
   * stream counts as a received message.
   */
  #countEnd(code: Code): void {
    const { bidi, method, stats } = this.route;
    if (bidi) stats.received++;
    else if (method.kind === "unary" && code !== Code.OK) stats.sent++;
    stats.handled[code]!++;
  }

  #time(): void {
    const host = this.#host;
    const { method, stats } = this.route;
    if (stats.seconds !== undefined) stats.seconds.observe((host.now() - this.started) / 1000);
    if (method.kind !== "unary") return;
    // The time of the turn would make every call that is answered without a pause take no time.
    const millis = host.now() - this.started;
    if (millis > host.slowUnaryMillis) host.slowUnary(this, millis, this.#responseBytes);
  }

  // ── cancellation ──

  reset(): void {
    this.#stop(CANCELED);
  }

  deadlinePassed(): void {
    const stream = this.#stream;
    this.connection.sender.discard(stream);
    if (!this.#ended) {
      // Send trailers instead of a reset, so that a client whose own deadline has not expired yet sees the real reason.
      if (stream.headersSent) writeTrailers(this.connection, stream.id, DEADLINE_EXCEEDED);
      else writeTrailersOnly(this.connection, stream.id, DEADLINE_EXCEEDED, 200);
      stream.owner = undefined;
      this.connection.ended(stream);
      this.#stop(DEADLINE_EXCEEDED);
    } else {
      this.connection.resetStream(stream, ErrorCode.Cancel);
    }
  }

  #stop(reason: EtcdError): void {
    this.#finish(this.#ended ? this.#status : reason);
    this.#cancellation?.cancel(reason);
  }

  drained(): void {
    this.onDrain?.();
    this.proceed();
  }
}

function prefixOf(length: number): Uint8Array {
  return Uint8Array.of(0, length >>> 24, length >>> 16, length >>> 8, length);
}
