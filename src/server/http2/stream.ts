// One HTTP/2 stream: flow-control windows, state, and the queue of data to send. Connection and Sender change
// its state; the gRPC call or plain HTTP request above it is its StreamOwner. All fields are always set, so
// that all streams have the same object shape.
import { Fifo } from "../../base/fifo.ts";
import type { MessageSource } from "../../ports/call.ts";

/** The gRPC call or HTTP request on a stream. No method is called after `reset`. */
export interface StreamOwner {
  /**
   * Delivers the received bytes buffer[start, end), which may be empty and are valid only during the call. `last` is
   * true if the client half-closed.
   */
  data(buffer: Buffer, start: number, end: number, last: boolean): void;
  /**
   * Called when the stream closes before we end it: the client reset it, we reset it after a client error, or the
   * connection closed.
   */
  reset(): void;
  /** Called when the stream's queue falls below DRAIN_BYTES. */
  drained(): void;
  /** Called to write the trailers, once everything queued is sent and `endWhenSent` is set. */
  writeEnd(): void;
  /** Called when memory is short: rejects the request if it started before `time` and is still incomplete. */
  refuseUnfinished(time: number): void;
}

/** A message that is read from its source while it is sent. */
export class QueuedSource {
  readonly source: MessageSource;
  /** Bytes not yet requested from the source. */
  remaining: number;
  /** Chunks read from the source but not fully sent, and their total length. A partly sent chunk counts in full. */
  readonly chunks = new Fifo<Uint8Array>();
  readyBytes = 0;
  readonly wake: () => void;
  constructor(source: MessageSource, wake: () => void) {
    this.source = source;
    this.remaining = source.totalBytes;
    this.wake = wake;
  }

  give(chunk: Uint8Array): void {
    this.chunks.push(chunk);
    this.readyBytes += chunk.length;
    this.remaining -= chunk.length;
  }

  /** Removes the first chunk, which is sent. */
  shift(): void {
    this.readyBytes -= this.chunks.shift()!.length;
  }
}

export const NO_ROOM: Uint8Array = new Uint8Array(0);

export type QueueItem = Uint8Array | QueuedSource;

export class Stream {
  readonly id: number;
  owner: StreamOwner | undefined = undefined;
  /**
   * The stream's send window, stored as an offset from the initial window size, because the client may change that size
   * at any time.
   */
  sendCredit = 0;
  /** Bytes that the client may still send. Negative after an overdraft (wide-window.ts). */
  receiveWindow: number;
  /** The owner extends the receive window itself. */
  withheld = false;
  remoteClosed = false;
  localClosed = false;
  headersSent = false;
  /** From this time on, a cancellation by the client is legitimate and does not count as a rapid reset. */
  cancelableAt = 0;
  /** The client's content-length, or -1. */
  contentLength = -1;
  contentReceived = 0;

  /** Queued items, from `itemAt` on; undefined when there are none. */
  items: QueueItem[] | undefined = undefined;
  itemAt = 0;
  /** Bytes of the first item (or of its first chunk) that are already sent. */
  itemOffset = 0;
  /** Queued bytes, including those that sources have not returned yet. */
  queuedBytes = 0;
  /** The last queue item if it packs several short messages together, and the buffer into which that item can grow. */
  packed: Uint8Array | undefined = undefined;
  packBuffer: Uint8Array = NO_ROOM;
  endWhenSent = false;
  /** The owner has ended the stream; the trailers are written with the next flush. */
  ending = false;
  /** The stream is in the sender's order. */
  inRound = false;
  /** For a large complete response, the power of four that is its size. Otherwise 0. */
  line = 0;

  constructor(id: number, receiveWindow: number) {
    this.id = id;
    this.receiveWindow = receiveWindow;
  }

  /** Adds received bytes and compares them with the content-length. Returns false for a mismatch. */
  contentFits(bytes: number, last: boolean): boolean {
    this.contentReceived += bytes;
    return last ? this.contentReceived === this.contentLength : this.contentReceived <= this.contentLength;
  }
}
