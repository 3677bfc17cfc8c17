// Sending half of a connection: flow control, and one socket write per turn. Data that fits the windows goes directly
// into the output. Other data is queued on its stream, and is sent frame by frame in the order of send-order.ts. Only
// flush() may write to the socket.
import type { Socket } from "node:net";
import { assert } from "../../base/assert.ts";
import type { HeldMemory } from "../../base/held-memory.ts";
import { Output, type SlabPool } from "../../node/http2/output.ts";
import {
  type ErrorCode,
  Flag,
  FRAME_BYTES,
  FrameType,
  INITIAL_WINDOW_BYTES,
  WINDOW_BYTES_MAX,
} from "../../node/http2/protocol.ts";
import type { MessageSource } from "../../ports/call.ts";
import { DRAIN_BYTES, OUTPUT_BYTES_HIGH, OUTPUT_BYTES_LOW, OUTPUT_BYTES_MAX } from "./limits.ts";
import { SendOrder } from "./send-order.ts";
import type { SocketInput } from "./socket-input.ts";
import { NO_ROOM, QueuedSource, type QueueItem, type Stream } from "./stream.ts";

/** What the sender needs from its connection. */
export interface SenderHost {
  /** Must call flush() at the end of this turn. */
  wantsFlush(): void;
  /** A message source failed in the middle of a message, so the stream must be reset. */
  sourceFailed(stream: Stream): void;
  countSent(bytes: number): void;
}

/** Bytes requested from a source at a time: several frames, to spread the cost of preparing a chunk. */
const CHUNK_BYTES = 4 * FRAME_BYTES;
/** Messages up to this length share buffers, which start small and grow. */
const SHORT_BYTES_MAX = 512;
const PACK_BYTES_MIN = 64;
const PACK_BYTES_MAX = 16 << 10;

export class Sender {
  readonly output: Output;
  readonly #socket: Socket;
  readonly #input: SocketInput;
  readonly #host: SenderHost;
  readonly #memory: HeldMemory;
  /** The connection's send window. */
  #window = INITIAL_WINDOW_BYTES;
  /** Send window of new streams. */
  initialWindow: number = INITIAL_WINDOW_BYTES;
  /** Bytes of queued messages. For a streamed message, only the chunks already read from its source count. */
  queuedBytes = 0;
  /**
   * True if HEADERS or DATA were sent since this flag was cleared. The client's next ping then does not count as a
   * strike.
   */
  hasResponded = false;
  /**
   * WINDOW_UPDATE frames that the client may still send for our DATA: two per frame, for the stream and the
   * connection.
   */
  creditsExpected = 0;
  #inSocket = 0;
  /** Bytes passed to the socket since the connection opened. */
  #handedOver = 0;
  /** The counters as of the last call of staleBytes(). */
  #unreadBefore = 0;
  #takenBefore = 0;
  /** The bytes that the socket had sent at the last call of hasAdvanced(), or Infinity if it was not congested. */
  #takenWhenCongested = Number.POSITIVE_INFINITY;
  #order = new SendOrder();
  #drained: Stream[] = [];
  /** Streams that their owners have ended since the last flush. */
  #ending: Stream[] = [];
  #flushScheduled = false;
  #paused = false;
  #dead = false;
  readonly #written: () => void;

  /** `input` is paused while the client does not read our output. */
  constructor(socket: Socket, input: SocketInput, host: SenderHost, pool: SlabPool, memory: HeldMemory) {
    this.#socket = socket;
    this.#input = input;
    this.#memory = memory;
    this.#host = host;
    this.output = new Output(pool);
    this.#written = () => this.#onWritten();
  }

  /** Adds to the count of queued bytes; negative when they leave the queue. */
  #count(bytes: number): void {
    this.queuedBytes += bytes;
    this.#memory.responses += bytes;
  }

  #touch(): void {
    if (this.#flushScheduled) return;
    this.#flushScheduled = true;
    this.#host.wantsFlush();
  }

  /** Some data is queued, because it is large or had to wait for the client. */
  get hasQueue(): boolean {
    return !this.#order.isEmpty;
  }

  /** Bytes that the socket has not sent yet. */
  get backlog(): number {
    return this.#inSocket + this.output.length;
  }

  // ── frames without flow control ──

  control(length: number, type: number, flags: number, streamId: number): Output {
    this.#touch();
    this.output.frame(length, type, flags, streamId);
    return this.output;
  }

  resetStream(streamId: number, code: ErrorCode): void {
    this.control(4, FrameType.RstStream, 0, streamId).u32(code);
  }

  windowUpdate(streamId: number, bytes: number): void {
    this.control(4, FrameType.WindowUpdate, 0, streamId).u32(bytes);
  }

  /** `data` must have eight bytes. */
  ping(flags: number, data: Uint8Array): void {
    this.control(8, FrameType.Ping, flags, 0).copy(data, 0, 8);
  }

  goaway(lastStreamId: number, code: ErrorCode, reason: string): void {
    const output = this.control(8 + reason.length, FrameType.Goaway, 0, 0);
    output.u32(lastStreamId);
    output.u32(code);
    const debug = Buffer.from(reason, "latin1");
    output.copy(debug, 0, debug.length);
  }

  /** Writes a complete header block. A block that quotes the request may need several frames. */
  headers(streamId: number, block: Uint8Array, endStream: boolean): void {
    this.hasResponded = true;
    for (let at = 0; at < block.length; at += FRAME_BYTES) {
      const end = Math.min(at + FRAME_BYTES, block.length);
      const type = at === 0 ? FrameType.Headers : FrameType.Continuation;
      const flags =
        (end === block.length ? Flag.EndHeaders : 0) | (at === 0 && endStream ? Flag.EndStream : 0);
      this.control(end - at, type, flags, streamId).copy(block, at, end);
    }
  }

  // ── DATA ──

  /**
   * Starts a DATA frame of `length` bytes if it can be sent immediately. The caller must then write exactly that many
   * bytes into `output`. Returns false if nothing was written; use enqueue then.
   */
  openData(stream: Stream, length: number): boolean {
    if (stream.items !== undefined || length > FRAME_BYTES) return false;
    if (length > this.#windowOf(stream) || length > this.#window || this.backlog >= OUTPUT_BYTES_HIGH)
      return false;
    stream.sendCredit -= length;
    this.#window -= length;
    this.hasResponded = true;
    this.creditsExpected += 2;
    this.#touch();
    this.output.frame(length, FrameType.Data, 0, stream.id);
    return true;
  }

  /** Queues bytes for sending. The caller must not change them afterwards. */
  enqueue(stream: Stream, bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    this.#count(bytes.length);
    if (bytes.length <= SHORT_BYTES_MAX) this.#pushShort(stream, bytes);
    else this.#push(stream, bytes, bytes.length);
  }

  enqueueSource(stream: Stream, source: MessageSource): void {
    assert(source.totalBytes > 0, "an empty message needs no source");
    const queued = new QueuedSource(source, () => this.#enter(stream));
    this.#push(stream, queued, source.totalBytes);
  }

  /**
   * Like endAfterQueue, but deferred to the next flush. A client that needs only one response half-closes and resets
   * the stream in a single write, so the delay avoids writing trailers for such a stream.
   */
  endWithFlush(stream: Stream): void {
    stream.ending = true;
    this.#ending.push(stream);
    this.#touch();
  }

  #endStreams(): void {
    const ending = this.#ending;
    for (let i = 0; i < ending.length; i++) this.endAfterQueue(ending[i]!);
    ending.length = 0;
  }

  /** Calls the owner's writeEnd after everything queued is sent, or immediately if nothing is queued. */
  endAfterQueue(stream: Stream): void {
    if (stream.items === undefined) stream.owner?.writeEnd();
    else stream.endWhenSent = true;
  }

  #push(stream: Stream, item: QueueItem, bytes: number): void {
    if (stream.items === undefined) stream.items = [item];
    else stream.items.push(item);
    stream.queuedBytes += bytes;
    this.#enter(stream);
  }

  /**
   * Joins short messages in shared buffers, so that a million unread responses need little more memory than
   * their bytes.
   */
  #pushShort(stream: Stream, bytes: Uint8Array): void {
    const { items, packed, packBuffer } = stream;
    const joins = packed !== undefined && items !== undefined && items[items.length - 1] === packed;
    const end = joins ? packed.length + bytes.length : bytes.length;
    if (joins && end <= packBuffer.length) {
      packBuffer.set(bytes, packed.length);
      stream.packed = packBuffer.subarray(0, end);
      items[items.length - 1] = stream.packed;
      stream.queuedBytes += bytes.length;
      this.#enter(stream);
      return;
    }
    const room = joins ? Math.min(2 * packBuffer.length, PACK_BYTES_MAX) : PACK_BYTES_MIN;
    stream.packBuffer = new Uint8Array(Math.max(room, bytes.length));
    stream.packBuffer.set(bytes);
    stream.packed = stream.packBuffer.subarray(0, bytes.length);
    this.#push(stream, stream.packed, bytes.length);
  }

  #windowOf(stream: Stream): number {
    return this.initialWindow + stream.sendCredit;
  }

  #enter(stream: Stream): void {
    if (stream.inRound || stream.items === undefined || this.#dead) return;
    this.#order.add(stream);
    this.#touch();
  }

  #pump(): void {
    while (!this.#order.isEmpty && this.#window > 0 && this.backlog < OUTPUT_BYTES_HIGH) {
      const stream = this.#order.take();
      if (stream.items === undefined || this.#windowOf(stream) <= 0) continue;
      if (!this.#sendFrame(stream)) continue;
      if (stream.items !== undefined) {
        if (this.#windowOf(stream) > 0) this.#enter(stream);
      } else if (stream.endWhenSent) {
        stream.owner?.writeEnd();
      }
    }
    this.#callDrained();
  }

  #callDrained(): void {
    if (this.#drained.length === 0) return;
    const drained = this.#drained;
    this.#drained = [];
    for (const stream of drained) stream.owner?.drained();
  }

  /** Sends one DATA frame of the stream. Returns false if nothing was ready; the source will wake the stream later. */
  #sendFrame(stream: Stream): boolean {
    const limit = Math.min(FRAME_BYTES, this.#window, this.#windowOf(stream));
    const size = this.#ready(stream, limit);
    if (size === 0) return false;
    stream.sendCredit -= size;
    this.#window -= size;
    this.hasResponded = true;
    this.creditsExpected += 2;
    this.output.frame(size, FrameType.Data, 0, stream.id);
    const before = stream.queuedBytes;
    stream.queuedBytes -= size;
    this.#count(-size);
    const offset = stream.itemOffset;
    this.#take(stream, size);
    // A buffer stays in memory until its last byte is sent.
    this.#memory.responses += stream.itemOffset - offset;
    if (before >= DRAIN_BYTES && stream.queuedBytes < DRAIN_BYTES) this.#drained.push(stream);
    return true;
  }

  /**
   * Returns how many queued bytes can be sent now, up to `limit`. Requests chunks from the first source in
   * the queue.
   */
  #ready(stream: Stream, limit: number): number {
    const items = stream.items!;
    let size = -stream.itemOffset;
    for (let i = stream.itemAt; i < items.length && size < limit; i++) {
      const item = items[i]!;
      if (!(item instanceof QueuedSource)) {
        size += item.length;
        continue;
      }
      while (item.remaining > 0 && size + item.readyBytes < limit) {
        if (!this.#requestChunks(stream, item)) break;
      }
      if (stream.items === undefined) return 0;
      size += item.readyBytes;
      if (item.remaining > 0) break;
    }
    return Math.min(Math.max(size, 0), limit);
  }

  #requestChunks(stream: Stream, item: QueuedSource): boolean {
    const chunk = item.source.next(Math.min(CHUNK_BYTES, item.remaining), item.wake);
    if (chunk === undefined) return false;
    if (!(chunk instanceof Uint8Array)) {
      this.#host.sourceFailed(stream);
      return false;
    }
    assert(chunk.length > 0, "a chunk is not empty");
    assert(chunk.length <= item.remaining, "a source returns exactly its declared length");
    item.give(chunk);
    this.#count(chunk.length);
    return true;
  }

  /** Moves `size` ready bytes from the queue to the output. */
  #take(stream: Stream, size: number): void {
    const items = stream.items!;
    let left = size;
    while (left > 0) {
      const item = items[stream.itemAt]!;
      const bytes = item instanceof QueuedSource ? item.chunks.first! : item;
      const from = stream.itemOffset;
      const to = Math.min(bytes.length, from + left);
      this.output.put(bytes, from, to);
      left -= to - from;
      stream.itemOffset = to;
      if (to < bytes.length) return;
      stream.itemOffset = 0;
      if (item instanceof QueuedSource) {
        item.shift();
        if (item.readyBytes > 0) continue;
        if (item.remaining > 0) return;
        item.source.release();
      }
      this.#itemDone(stream);
    }
  }

  #itemDone(stream: Stream): void {
    const items = stream.items!;
    // A sent item is no longer counted, so it must not stay in memory.
    items[stream.itemAt++] = NO_ROOM;
    if (stream.itemAt === items.length) {
      stream.items = undefined;
      stream.itemAt = 0;
      stream.packed = undefined;
      stream.packBuffer = NO_ROOM;
    } else if (stream.itemAt > 64 && stream.itemAt * 2 > items.length) {
      items.splice(0, stream.itemAt);
      stream.itemAt = 0;
    }
  }

  /** Clears the queue of a closed stream and releases its sources. */
  discard(stream: Stream): void {
    const items = stream.items;
    if (items === undefined) return;
    stream.items = undefined;
    for (let i = stream.itemAt; i < items.length; i++) {
      const item = items[i]!;
      const offset = i === stream.itemAt ? stream.itemOffset : 0;
      if (item instanceof QueuedSource) {
        this.#count(offset - item.readyBytes);
        item.source.release();
      } else {
        this.#count(offset - item.length);
      }
    }
    this.#memory.responses -= stream.itemOffset;
    stream.itemAt = 0;
    stream.itemOffset = 0;
    stream.queuedBytes = 0;
    this.#memory.wakeIfRoom();
  }

  // ── windows ──

  /** Extends the connection's send window. Returns false if the window would exceed its maximum. */
  credit(bytes: number): boolean {
    if (this.#window + bytes > WINDOW_BYTES_MAX) return false;
    this.#window += bytes;
    if (!this.#order.isEmpty) this.#touch();
    return true;
  }

  creditStream(stream: Stream, bytes: number): boolean {
    if (this.#windowOf(stream) + bytes > WINDOW_BYTES_MAX) return false;
    stream.sendCredit += bytes;
    if (this.#windowOf(stream) > 0) this.#enter(stream);
    return true;
  }

  // ── the socket ──

  /** Writes the output of this turn to the socket. */
  flush(): void {
    if (this.#dead) return;
    this.#flushScheduled = true; // The calls below add to this flush, so they must not request another flush.
    if (this.#ending.length > 0) this.#endStreams();
    if (!this.#order.isEmpty) this.#pump();
    this.#flushScheduled = false;
    const bytes = this.output.length;
    if (bytes === 0) return;
    this.#host.countSent(bytes);
    this.#handedOver += bytes;
    this.output.writeTo(this.#socket, this.#written);
    this.#setInSocket(this.#socket.writableLength);
    if (this.#inSocket === 0) this.output.recycle();
    else if (this.#inSocket > OUTPUT_BYTES_MAX && !this.#paused) {
      this.#paused = true;
      this.#input.pause();
    }
  }

  /** Returns the number of bytes that have remained unsent since the previous call. Called periodically. */
  staleBytes(): number {
    const taken = this.#handedOver - this.#inSocket;
    const stale = this.#unreadBefore - (taken - this.#takenBefore);
    this.#unreadBefore = this.queuedBytes + this.backlog;
    this.#takenBefore = taken;
    return Math.max(0, stale);
  }

  /**
   * True if the socket was congested at the previous call and has sent bytes since, which proves that the peer reads.
   * Other writes prove nothing, because the kernel also accepts them for a dead peer.
   */
  hasAdvanced(): boolean {
    const taken = this.#handedOver - this.#inSocket;
    const hasAdvanced = taken > this.#takenWhenCongested;
    this.#takenWhenCongested = this.#inSocket >= OUTPUT_BYTES_LOW ? taken : Number.POSITIVE_INFINITY;
    return hasAdvanced;
  }

  #setInSocket(bytes: number): void {
    this.#memory.responses += bytes - this.#inSocket;
    this.#inSocket = bytes;
    this.#memory.wakeIfRoom();
  }

  #onWritten(): void {
    if (this.#dead) return;
    this.#setInSocket(this.#socket.writableLength);
    if (this.#inSocket === 0) this.output.recycle();
    if (this.#inSocket >= OUTPUT_BYTES_LOW) return;
    if (this.#paused) {
      this.#paused = false;
      this.#input.resume();
    }
    if (!this.#order.isEmpty) this.#touch();
  }

  /** Discards the output: the connection is closed. */
  stop(): void {
    this.#dead = true;
    this.#order = new SendOrder();
    this.#ending = [];
    this.#setInSocket(0);
    this.output.drop();
  }
}
