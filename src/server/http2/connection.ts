// Server side of one HTTP/2 connection (RFC 9113): handles frames, keeps the stream states, and passes
// requests to its ConnectionHost. Every protocol violation resets the stream or sends GOAWAY, and every kind
// of flood is limited (limits.ts). All output goes through the Sender, in one write per event-loop turn.

import type { Socket } from "node:net";
import { IdTable } from "../../base/id-table.ts";
import { newCharge } from "../../base/input-account.ts";
import type { Limit } from "../../base/limits.ts";
import { FrameReader, type FrameSink } from "../../node/http2/frame-reader.ts";
import {
  ErrorCode,
  Flag,
  FRAME_BYTES,
  FRAME_BYTES_MAX,
  FrameType,
  HEADER_TABLE_BYTES,
  Setting,
  STREAM_ID_MAX,
  WINDOW_BYTES_MAX,
} from "../../node/http2/protocol.ts";
import { contain } from "../../node/net/containment.ts";
import { remoteHostPort } from "../../node/net/socket-address.ts";
import type { ConnectionHost } from "./connection-host.ts";
import { Floods } from "./floods.ts";
import { HeaderIntake } from "./header-intake.ts";
import { Keepalive } from "./keepalive.ts";
import {
  CLOSE_LINGER_MS,
  CONNECTION_CREDIT_BYTES,
  CONNECTION_WINDOW_BYTES,
  PREFACE_TIMEOUT_MS,
  QUEUED_BYTES_MAX,
  QUEUED_BYTES_REFUSE,
  STREAM_WINDOW_BYTES,
  STREAMS_PER_FRAME,
} from "./limits.ts";
import { PingPolicy } from "./ping-policy.ts";
import type { RequestHead } from "./request-head.ts";
import { Sender, type SenderHost } from "./sender.ts";
import { sendSettings } from "./server-settings.ts";
import { SocketInput } from "./socket-input.ts";
import { Stream } from "./stream.ts";
import { WideWindow } from "./wide-window.ts";

const PING_DATA_KEEPALIVE = Buffer.from("keepaliv", "latin1");
const PING_DATA_DRAIN = Buffer.from("draining", "latin1");
const DROPPED_AT_ONCE = 256;
const EMPTY = Buffer.alloc(0);
/** Clients choose their stream ids. The random seed keeps them from causing hash collisions in the table. */
const PLACES_SEED = Math.floor(Math.random() * 2 ** 32);

/** open → draining (GOAWAY sent, streams continue) → closing (no more reading) → closed. */
type State = "open" | "draining" | "closing" | "closed";

export class Connection implements FrameSink, SenderHost {
  readonly socket: Socket;
  readonly sender: Sender;
  readonly wideWindow: WideWindow;
  /** State of our HPACK encoder, stored here for src/server/grpc/header-blocks. */
  encoderState = 0;
  /** The client reduced its header table size: the next block must begin with a size update. */
  encoderMustShrink = false;
  /** Bytes held for requests. Counted by the gRPC layer. */
  requestBytes = 0;
  /** When a large upload was last admitted or advanced. */
  uploadedAt = 0;
  /** Reserved for the gRPC layer's data about this connection's peer. */
  peer: unknown = undefined;

  readonly #host: ConnectionHost<Connection>;
  readonly #reader: FrameReader;
  readonly #input: SocketInput;
  readonly #intake = new HeaderIntake();
  readonly #charge = newCharge(() => this.#dropUnfinished());
  readonly #streams = new IdTable<Stream>(PLACES_SEED);
  readonly #pings: PingPolicy | undefined;
  readonly #floods: Floods;
  readonly #now: () => number;
  #state: State = "open";
  #lastStreamId = 0;
  #receiveWindow: number = CONNECTION_WINDOW_BYTES;
  #settingsSeen = false;
  #hasWindowChanged = false;
  readonly #keepalive: Keepalive;
  #closingAt = 0;

  constructor(socket: Socket, host: ConnectionHost<Connection>) {
    this.socket = socket;
    this.#host = host;
    this.#now = host.now;
    this.#keepalive = new Keepalive(host.now());
    this.#input = new SocketInput(socket, host.input, (chunk) => {
      if (!this.#alive) return;
      this.#reader.read(chunk);
      if (this.#alive && this.#hasWindowChanged) this.#revisitStreams();
      if (this.#alive) this.#chargeUnfinished();
    });
    this.sender = new Sender(socket, this.#input, this, host.slabs, host.memory);
    this.wideWindow = new WideWindow(this.sender, this.#streams);
    this.#reader = new FrameReader(this);
    const pingLimits = host.pingLimitsOf(socket);
    this.#pings = pingLimits === undefined ? undefined : new PingPolicy(pingLimits);
    this.#floods = new Floods(host.now());
  }

  /** Starts reading from the socket. `head` has the bytes that were already read from it. */
  start(head: Buffer): void {
    const socket = this.socket;
    socket.setNoDelay(true);
    socket.on("data", (chunk: Buffer) => this.#read(chunk));
    socket.on("end", () => this.destroy());
    socket.on("error", () => this.destroy());
    socket.on("close", () => this.destroy());
    sendSettings(this.sender, this.#host.maxConcurrentStreams);
    if (head.length > 0) this.#read(head);
  }

  describe(): string {
    return `http2 connection ${this.#state}: ${this.#streams.size} streams, last ${this.#lastStreamId}, backlog ${this.sender.backlog} B, queued ${this.sender.queuedBytes} B`;
  }

  #read(chunk: Buffer): void {
    this.#keepalive.heard = true;
    this.#host.countReceived(chunk.length);
    this.#input.received(chunk, this.#host.turnNow());
  }

  #chargeUnfinished(): void {
    const bytes = this.#reader.heldBytes + this.#intake.heldBytes;
    if (!this.#host.memory.unfinished.set(this.#charge, bytes)) this.#dropUnfinished();
  }

  #dropUnfinished(): void {
    this.fail(ErrorCode.EnhanceYourCalm, "too_much_memory");
  }

  /** True while frames are still read and written: the state is open or draining. */
  get #alive(): boolean {
    return this.#state === "open" || this.#state === "draining";
  }

  // ── SenderHost ──

  wantsFlush(): void {
    this.#host.wantsFlush(this);
  }

  sourceFailed(stream: Stream): void {
    this.resetStream(stream, ErrorCode.InternalError);
  }

  countSent(bytes: number): void {
    this.#host.countSent(bytes);
  }

  // ── FrameSink ──

  preface(): void {
    this.#keepalive.heard = true;
  }

  badPreface(): void {
    this.fail(ErrorCode.ProtocolError, "bad preface");
  }

  frameTooLong(_type: number, _streamId: number): void {
    this.fail(ErrorCode.FrameSizeError, "frame too large");
  }

  frame(type: number, flags: number, streamId: number, buffer: Buffer, start: number, end: number): boolean {
    const block = this.#intake.openStreamId;
    if (block !== 0 && (type !== FrameType.Continuation || streamId !== block)) {
      return this.fail(ErrorCode.ProtocolError, "expected CONTINUATION");
    }
    if (!this.#settingsSeen && type !== FrameType.Settings) {
      return this.fail(ErrorCode.ProtocolError, "expected SETTINGS first");
    }
    switch (type) {
      case FrameType.Data:
        return this.#data(flags, streamId, buffer, start, end);
      case FrameType.Headers:
        return this.#headers(flags, streamId, buffer, start, end);
      case FrameType.Priority:
        return this.#priority(streamId, buffer, start, end);
      case FrameType.RstStream:
        return this.#rstStream(streamId, end - start);
      case FrameType.Settings:
        return this.#settings(flags, streamId, buffer, start, end);
      case FrameType.PushPromise:
        return this.fail(ErrorCode.ProtocolError, "PUSH_PROMISE from a client");
      case FrameType.Ping:
        return this.#ping(flags, streamId, buffer, start, end);
      case FrameType.Goaway:
        if (streamId !== 0) return this.fail(ErrorCode.ProtocolError, "GOAWAY on a stream");
        return end - start >= 8 ? this.#idleFrame() : this.fail(ErrorCode.FrameSizeError, "short GOAWAY");
      case FrameType.WindowUpdate:
        return this.#windowUpdate(streamId, buffer, start, end);
      case FrameType.Continuation:
        return this.#continuation(flags, streamId, buffer, start, end);
      default:
        return this.#idleFrame();
    }
  }

  /**
   * Counts a frame that has no effect. Such frames are harmless, but limited because a client could flood the server
   * with them.
   */
  #idleFrame(): boolean {
    if (this.#floods.idleFrames.take(this.#now)) return true;
    return this.#failAtLimit("frames", "too_many_frames");
  }

  #lateFrame(): boolean {
    return this.#floods.takeLateFrame() || this.#idleFrame();
  }

  /**
   * Resets a stream because of a client error. This counts as a reset by the client; otherwise a client could evade the
   * reset limit by provoking errors (CVE-2025-8671).
   */
  #rejectStream(stream: Stream, code: ErrorCode): boolean {
    this.resetStream(stream, code);
    return this.#countReset();
  }

  #countReset(): boolean {
    if (this.#floods.resets.take(this.#now)) return this.#alive;
    return this.#failAtLimit("resets", "too_many_resets");
  }

  // ── DATA ──

  #data(flags: number, streamId: number, buffer: Buffer, start: number, end: number): boolean {
    if (streamId === 0) return this.fail(ErrorCode.ProtocolError, "DATA on stream 0");
    const length = end - start;
    let from = start;
    let to = end;
    if ((flags & Flag.Padded) !== 0) {
      const padding = buffer[start]!;
      if (length === 0 || padding >= length) return this.fail(ErrorCode.ProtocolError, "bad padding");
      from++;
      to -= padding;
    }
    if (!this.#takeConnectionWindow(length)) return false;
    const last = (flags & Flag.EndStream) !== 0;
    const stream = this.#streams.get(streamId);
    if (stream === undefined || stream.remoteClosed) return this.#strayData(streamId, stream, length);
    // A DATA frame with only padding has no effect either.
    if (from === to && !last && !this.#idleFrame()) return false;
    stream.receiveWindow -= length;
    if (length > 0 && stream.receiveWindow + this.wideWindow.overdraftBytesMax < 0)
      return this.#rejectStream(stream, ErrorCode.FlowControlError);
    if (stream.contentLength >= 0 && !stream.contentFits(to - from, last)) {
      return this.#rejectStream(stream, ErrorCode.ProtocolError);
    }
    if (last) stream.remoteClosed = true;
    stream.owner?.data(buffer, from, to, last);
    this.creditStream(stream);
    if (stream.receiveWindow < 0) this.wideWindow.narrow();
    return this.#alive;
  }

  #takeConnectionWindow(length: number): boolean {
    this.#receiveWindow -= length;
    if (this.#receiveWindow < 0) return this.fail(ErrorCode.FlowControlError, "connection window exceeded");
    this.wideWindow.received(length);
    const used = CONNECTION_WINDOW_BYTES - this.#receiveWindow;
    if (used >= CONNECTION_CREDIT_BYTES) {
      this.sender.windowUpdate(0, used);
      this.#receiveWindow = CONNECTION_WINDOW_BYTES;
    }
    return true;
  }

  /** Sends a WINDOW_UPDATE when half of the window is used, unless the stream's owner withholds it. */
  creditStream(stream: Stream): void {
    if (stream.receiveWindow * 2 > STREAM_WINDOW_BYTES || stream.withheld) return;
    if (!stream.remoteClosed && !stream.localClosed)
      this.extendWindow(stream, STREAM_WINDOW_BYTES - stream.receiveWindow);
  }

  extendWindow(stream: Stream, bytes: number): void {
    this.sender.windowUpdate(stream.id, bytes);
    stream.receiveWindow += bytes;
  }

  /**
   * Handles DATA for a closed stream. The frame is ignored if the client may have sent it before seeing the server's
   * reset.
   */
  #strayData(streamId: number, stream: Stream | undefined, length: number): boolean {
    if (stream !== undefined) return this.#rejectStream(stream, ErrorCode.StreamClosed);
    if (streamId > this.#lastStreamId || (streamId & 1) === 0) {
      return this.fail(ErrorCode.ProtocolError, "DATA on an idle stream");
    }
    // With a wide window, all of a rejected message may be in flight.
    const isExpected = this.wideWindow.overdraftBytesMax > 0 && 2 * length >= FRAME_BYTES;
    if (this.#floods.wasReset(streamId)) return isExpected || this.#lateFrame();
    this.#floods.rememberReset(streamId);
    this.sender.resetStream(streamId, ErrorCode.StreamClosed);
    return this.#countReset();
  }

  // ── HEADERS ──

  #headers(flags: number, streamId: number, buffer: Buffer, start: number, end: number): boolean {
    if (streamId === 0 || (streamId & 1) === 0) {
      return this.fail(ErrorCode.ProtocolError, "received an illegal stream id");
    }
    let from = start;
    let to = end;
    if ((flags & Flag.Padded) !== 0) {
      if (from >= to) return this.fail(ErrorCode.FrameSizeError, "short HEADERS");
      to -= buffer[from]!;
      from++;
    }
    let selfDependent = false;
    if ((flags & Flag.Priority) !== 0) {
      if (to - from < 5) return this.fail(ErrorCode.ProtocolError, "bad padding");
      selfDependent = (buffer.readUInt32BE(from) & 0x7fffffff) === streamId;
      from += 5;
    }
    if (from > to) return this.fail(ErrorCode.ProtocolError, "bad padding");
    const last = (flags & Flag.EndStream) !== 0;
    if (selfDependent) return this.fail(ErrorCode.ProtocolError, "stream depends on itself");
    if ((flags & Flag.EndHeaders) !== 0) return this.#block(streamId, last, buffer, from, to);
    this.#intake.begin(streamId, last, buffer, from, to);
    return true;
  }

  #continuation(flags: number, streamId: number, buffer: Buffer, start: number, end: number): boolean {
    const intake = this.#intake;
    if (intake.openStreamId === 0) return this.fail(ErrorCode.ProtocolError, "CONTINUATION without HEADERS");
    if (!intake.add(buffer, start, end)) return this.#failAtLimit("header-size", "header block too large");
    if ((flags & Flag.EndHeaders) === 0) return true;
    const block = intake.take();
    return this.#block(streamId, intake.endsStream, block, 0, block.length);
  }

  /** A complete header block: a new request, or the trailers of a running one. */
  #block(streamId: number, last: boolean, buffer: Buffer, start: number, end: number): boolean {
    const head = this.#intake.decode(buffer, start, end);
    if (head === undefined) return this.fail(ErrorCode.CompressionError, "bad header block");
    if (streamId <= this.#lastStreamId) return this.#trailers(streamId, head, last);
    this.#lastStreamId = streamId;
    const wrong = head.malformed || !head.complete || (last && head.contentLength > 0);
    if (wrong || this.#intake.tooLarge) {
      if (this.#intake.tooLarge) this.report("header-size");
      const code = this.#intake.tooLarge ? ErrorCode.EnhanceYourCalm : ErrorCode.ProtocolError;
      return this.#refuse(streamId, code) && this.#countReset();
    }
    return this.#open(streamId, head, last);
  }

  #open(streamId: number, head: RequestHead, last: boolean): boolean {
    const full = this.#streams.size >= this.#host.maxConcurrentStreams;
    if (full || this.#draining || this.sender.queuedBytes > QUEUED_BYTES_REFUSE) {
      if (!this.#draining) this.report(full ? "concurrent-calls" : "unread-answers");
      this.#floods.expectLateFrames();
      // Only exceeding the announced stream limit counts toward the flood limit, because the client cannot foresee
      // other refusals.
      return this.#refuse(streamId, ErrorCode.RefusedStream) && (!full || this.#idleFrame());
    }
    const stream = new Stream(streamId, STREAM_WINDOW_BYTES);
    stream.remoteClosed = last;
    stream.contentLength = head.contentLength;
    this.#streams.set(streamId, stream);
    this.#floods.idleFrames.give(); // Each new stream allows one extra PRIORITY or early WINDOW_UPDATE.
    this.#host.open(this, stream, head, last);
    return this.#alive;
  }

  /** True once the second GOAWAY has been sent. That GOAWAY names the last stream that the server will serve. */
  get #draining(): boolean {
    return this.#state === "draining" && this.#closingAt > 0;
  }

  #refuse(streamId: number, code: ErrorCode): boolean {
    this.#floods.rememberReset(streamId);
    this.sender.resetStream(streamId, code);
    return this.#alive;
  }

  #trailers(streamId: number, head: RequestHead, last: boolean): boolean {
    const stream = this.#streams.get(streamId);
    if (stream === undefined) {
      if (this.#floods.wasReset(streamId)) return this.#lateFrame();
      return this.fail(ErrorCode.StreamClosed, "HEADERS on a closed stream");
    }
    if (stream.remoteClosed) return this.fail(ErrorCode.StreamClosed, "HEADERS after END_STREAM");
    const short = stream.contentLength >= 0 && !stream.contentFits(0, true);
    if (!last || head.hasPseudo || head.malformed || short) {
      return this.#rejectStream(stream, ErrorCode.ProtocolError);
    }
    stream.remoteClosed = true;
    stream.owner?.data(EMPTY, 0, 0, true);
    return this.#alive;
  }

  // ── other frames ──

  #priority(streamId: number, buffer: Buffer, start: number, end: number): boolean {
    if (streamId === 0) return this.fail(ErrorCode.ProtocolError, "PRIORITY on stream 0");
    const bad =
      end - start !== 5
        ? ErrorCode.FrameSizeError
        : (buffer.readUInt32BE(start) & 0x7fffffff) === streamId
          ? ErrorCode.ProtocolError
          : undefined;
    if (bad !== undefined) {
      const stream = this.#streams.get(streamId);
      if (stream === undefined) return this.fail(bad, "bad PRIORITY");
      return this.#rejectStream(stream, bad);
    }
    return this.#idleFrame();
  }

  #rstStream(streamId: number, length: number): boolean {
    if (length !== 4) return this.fail(ErrorCode.FrameSizeError, "RST_STREAM must be four bytes");
    if (streamId === 0 || streamId > this.#lastStreamId) {
      return this.fail(ErrorCode.ProtocolError, "RST_STREAM on an idle stream");
    }
    const stream = this.#streams.get(streamId);
    if (stream === undefined) return this.#lateFrame();
    this.#streams.delete(streamId);
    this.#drop(stream);
    this.#closeWhenDrained();
    // These resets are legitimate: clients send them to close a watch or abandon a slow call.
    if (stream.ending || stream.headersSent || this.#host.turnNow() >= stream.cancelableAt)
      return this.#alive;
    return this.#countReset();
  }

  #settings(flags: number, streamId: number, buffer: Buffer, start: number, end: number): boolean {
    if (streamId !== 0) return this.fail(ErrorCode.ProtocolError, "SETTINGS on a stream");
    if ((flags & Flag.Ack) !== 0) {
      if (end !== start) return this.fail(ErrorCode.FrameSizeError, "SETTINGS ack with a payload");
      this.wideWindow.acknowledged();
      return this.#idleFrame();
    }
    if ((end - start) % 6 !== 0) return this.fail(ErrorCode.FrameSizeError, "bad SETTINGS length");
    this.#settingsSeen = true;
    for (let at = start; at < end; at += 6) {
      const bad = this.#setting(buffer.readUInt16BE(at), buffer.readUInt32BE(at + 2));
      if (bad !== undefined) return this.fail(bad, "bad setting");
    }
    this.sender.control(0, FrameType.Settings, Flag.Ack, 0);
    return this.#idleFrame();
  }

  #setting(id: number, value: number): ErrorCode | undefined {
    switch (id) {
      case Setting.HeaderTableSize:
        if (value < HEADER_TABLE_BYTES && this.encoderState >= 0) {
          this.encoderState = -1;
          this.encoderMustShrink = true;
        }
        return undefined;
      case Setting.EnablePush:
        return value > 1 ? ErrorCode.ProtocolError : undefined;
      case Setting.InitialWindowSize:
        return this.#initialWindow(value);
      case Setting.MaxFrameSize:
        // The value is only validated, because the server never sends frames larger than the smallest allowed value.
        return value < FRAME_BYTES || value > FRAME_BYTES_MAX ? ErrorCode.ProtocolError : undefined;
      default:
        return undefined;
    }
  }

  #initialWindow(value: number): ErrorCode | undefined {
    if (value > WINDOW_BYTES_MAX) return ErrorCode.FlowControlError;
    this.#hasWindowChanged ||= value !== this.sender.initialWindow;
    this.sender.initialWindow = value;
    return undefined;
  }

  /**
   * Resumes the streams that can send under the new initial window. Runs once per read, however many SETTINGS frames
   * the read contained.
   */
  #revisitStreams(): void {
    this.#hasWindowChanged = false;
    for (let i = STREAMS_PER_FRAME; i < this.#streams.size; i += STREAMS_PER_FRAME)
      if (!this.#idleFrame()) return;
    if (!this.#streams.values().every((stream) => this.sender.creditStream(stream, 0)))
      this.fail(ErrorCode.FlowControlError, "bad setting");
  }

  #ping(flags: number, streamId: number, buffer: Buffer, start: number, end: number): boolean {
    if (streamId !== 0) return this.fail(ErrorCode.ProtocolError, "PING on a stream");
    if (end - start !== 8) return this.fail(ErrorCode.FrameSizeError, "PING must be eight bytes");
    if ((flags & Flag.Ack) !== 0) {
      if (this.#state === "draining" && PING_DATA_DRAIN.compare(buffer, start, end) === 0)
        this.#sendLastStreamId();
      return this.#idleFrame();
    }
    const hasResponded = this.sender.hasResponded;
    this.sender.hasResponded = false;
    // The acknowledgement is never delayed, because clients use this round trip for keepalives and window sizing.
    this.sender.ping(Flag.Ack, buffer.subarray(start, end));
    if (this.#pings !== undefined && !this.#pings.ping(this.#now(), hasResponded, this.#streams.size)) {
      return this.#failAtLimit("pings", "too_many_pings");
    }
    return hasResponded || this.#idleFrame();
  }

  #windowUpdate(streamId: number, buffer: Buffer, start: number, end: number): boolean {
    if (end - start !== 4) return this.fail(ErrorCode.FrameSizeError, "WINDOW_UPDATE is four bytes");
    const bytes = buffer.readUInt32BE(start) & 0x7fffffff;
    if (streamId === 0) {
      if (bytes === 0) return this.fail(ErrorCode.ProtocolError, "WINDOW_UPDATE of 0");
      if (!this.sender.credit(bytes)) return this.fail(ErrorCode.FlowControlError, "window too large");
      return this.#creditFrame();
    }
    const stream = this.#streams.get(streamId);
    if (stream === undefined) {
      if (streamId > this.#lastStreamId)
        return this.fail(ErrorCode.ProtocolError, "WINDOW_UPDATE on an idle stream");
      return this.#floods.takeLateFrame() || this.#creditFrame();
    }
    if (bytes === 0) return this.#rejectStream(stream, ErrorCode.ProtocolError);
    if (!this.sender.creditStream(stream, bytes)) {
      return this.#rejectStream(stream, ErrorCode.FlowControlError);
    }
    return this.#creditFrame();
  }

  /** Two WINDOW_UPDATEs per DATA frame are expected (stream and connection). More count as idle frames. */
  #creditFrame(): boolean {
    if (this.sender.creditsExpected === 0) return this.#idleFrame();
    this.sender.creditsExpected--;
    return true;
  }

  // ── closing ──

  /**
   * Called when the owner has sent END_STREAM. If the client has not half-closed, the stream is reset and its further
   * input is ignored.
   */
  ended(stream: Stream): void {
    stream.localClosed = true;
    this.#floods.expectLateFrames();
    if (stream.headersSent) this.#floods.resets.give();
    if (!stream.remoteClosed) {
      this.#floods.rememberReset(stream.id);
      this.sender.resetStream(stream.id, ErrorCode.NoError);
    }
    this.#streams.delete(stream.id);
    this.#closeWhenDrained();
  }

  /** Resets a stream and calls its owner's reset(), if it still has an owner. */
  resetStream(stream: Stream, code: ErrorCode): void {
    if (this.#streams.delete(stream.id) === undefined) return;
    this.#floods.rememberReset(stream.id);
    this.sender.resetStream(stream.id, code);
    this.#drop(stream);
    this.#closeWhenDrained();
  }

  /** Adds to the bytes held for requests. Returns false if this connection or the server is over its limit. */
  hold(bytes: number): boolean {
    const { memory } = this.#host;
    this.requestBytes += bytes;
    memory.requests += bytes;
    const { requestBytesMax, connectionRequestBytesMax } = memory.limits;
    return memory.requests <= requestBytesMax && this.requestBytes <= connectionRequestBytesMax;
  }

  streams(): readonly Stream[] {
    return this.#streams.values();
  }

  refuseUnfinished(time: number): void {
    for (const stream of this.#streams.values()) stream.owner?.refuseUnfinished(time);
  }

  #drop(stream: Stream): void {
    const owner = stream.owner;
    stream.owner = undefined;
    stream.localClosed = true;
    this.sender.discard(stream);
    owner?.reset();
  }

  /** Closes the connection because of a client error. Always returns false, so that callers can return its result. */
  fail(code: ErrorCode, reason: string): false {
    if (!this.#alive) return false;
    this.sender.goaway(this.#lastStreamId, code, reason);
    this.#close();
    return false;
  }

  #failAtLimit(limit: Limit, reason: string): false {
    if (this.#alive) this.report(limit);
    return this.fail(ErrorCode.EnhanceYourCalm, reason);
  }

  report(limit: Limit): void {
    this.#host.memory.onLimit(limit, remoteHostPort(this.socket));
  }

  /** Starts a graceful shutdown: running streams finish, new ones need another connection. */
  drain(): void {
    if (this.#state !== "open") return;
    this.#state = "draining";
    this.sender.goaway(STREAM_ID_MAX, ErrorCode.NoError, "graceful_stop");
    this.sender.ping(0, PING_DATA_DRAIN);
  }

  /**
   * Called when the client acknowledges the shutdown ping. By then, all streams opened before the first GOAWAY have
   * arrived.
   */
  #sendLastStreamId(): void {
    this.#closingAt = this.#now();
    this.sender.goaway(this.#lastStreamId, ErrorCode.NoError, "");
    this.#closeWhenDrained();
  }

  #closeWhenDrained(): void {
    if (this.#draining && this.#streams.size === 0) this.#close();
  }

  /** Sends pending output and our FIN. sweep() destroys the socket if the client does not close its side. */
  #close(): void {
    this.#state = "closing";
    this.#closingAt = this.#now();
    this.#dropRequests();
    this.sender.flush();
    this.socket.end();
  }

  #dropRequests(): void {
    this.wideWindow.close();
    this.#intake.take();
    this.#host.memory.unfinished.set(this.#charge, 0);
    const streams = this.#streams.values();
    this.#streams.clear();
    this.#dropInTurns(streams.reverse());
  }

  /** Cancels the calls over several turns: each takes microseconds, and one connection can have tens of thousands. */
  #dropInTurns(streams: Stream[]): void {
    const { input } = this.#host;
    do for (const stream of streams.splice(-DROPPED_AT_ONCE).reverse()) this.#drop(stream);
    while (streams.length > 0 && input.admits());
    if (streams.length > 0)
      input.add({ proceed: () => contain(this.socket, () => this.#dropInTurns(streams)) });
  }

  /** Closes the socket immediately, without a GOAWAY. */
  destroy(): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.sender.stop();
    this.#dropRequests();
    this.socket.destroy();
    this.#host.closed(this);
  }

  /** Checks the timeouts; called about once a second. An `intervalMs` of 0 disables keepalive pings. */
  sweep(now: number, intervalMs: number, timeoutMs: number): void {
    if (this.#state === "closing") {
      // A graceful shutdown has its own deadline, until which a slow client may read its last responses.
      if (this.#host.isDraining && this.sender.backlog > 0) this.#closingAt = now;
      if (now - this.#closingAt >= CLOSE_LINGER_MS) this.destroy();
      return;
    }
    if (!this.#reader.started) {
      if (this.#keepalive.silence(now) >= PREFACE_TIMEOUT_MS) this.destroy();
      return;
    }
    if (this.sender.queuedBytes > QUEUED_BYTES_MAX) {
      this.#failAtLimit("unread-answers", "too much unread data");
      return;
    }
    // A client that downloads need not send anything, and a ping would wait behind the download.
    if (this.sender.hasAdvanced()) this.#keepalive.heard = true;
    const verdict = this.#keepalive.sweep(now, intervalMs, timeoutMs);
    if (verdict === "dead") this.destroy();
    else if (verdict === "ping") this.sender.ping(0, PING_DATA_KEEPALIVE);
  }
}
