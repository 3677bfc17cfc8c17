// The stream between a socket and node:http. On its own, Node parses all input that has arrived and runs pipelined
// requests concurrently. This stream passes on one request at a time, yields to other work between chunks, and stops
// reading while responses are unread. All input that it buffers must be charged to the memory account.
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { clearTimeout, setTimeout } from "node:timers";
import { type InputAccount, newCharge } from "../../base/input-account.ts";
import type { OnLimit } from "../../base/limits.ts";
import { contain, containEvents, exceptionHandlerOf } from "../net/containment.ts";
import { GrowingBuffer } from "../net/growing-buffer.ts";
import type { InputQueue } from "../net/input-queue.ts";
import { remoteHostPort, withAddress } from "../net/socket-address.ts";
import {
  BAD_REQUEST,
  ChunkedFraming,
  type Framing,
  HEAD_TOO_LARGE,
  HeadFraming,
  LengthFraming,
  type Refusal,
} from "./framing.ts";

/**
 * Maximum input that is buffered while the parser cannot accept more. Reading must continue, because only a read
 * detects that a client has disconnected.
 */
const AHEAD_BYTES_MAX = 16 << 10;
/**
 * A running request's headers are charged to the memory account only beyond this size, so that an ordinary watch is
 * never dropped because of its headers.
 */
const ORDINARY_HEAD_BYTES = 16 << 10;
/**
 * WebSocket input is handled in small chunks, because a frame can be only six bytes long, and each frame may cause a
 * write.
 */
const UPGRADED_PART_BYTES = 4 << 10;

/** What the connections of one server share. */
export type ConnectionParts = {
  readonly account: InputAccount;
  readonly queue: InputQueue;
  readonly onLimit: OnLimit;
  /** Timeout for receiving a request's headers, and for an idle connection to begin a request. */
  readonly headerTimeoutMillis: number;
  /** Time for a client to read an error response, and for a page to be served after the client has half-closed. */
  readonly lingerMillis: number;
};

type Done = (error?: Error | null) => void;

export class HttpConnection extends Duplex {
  readonly socket: Socket;
  /** The connection carries a WebSocket. */
  isUpgraded = false;
  readonly #parts: ConnectionParts;
  readonly #input = new GrowingBuffer();
  readonly #charge = newCharge(() => this.destroy());
  #head = new HeadFraming();
  /** Undefined until the parser has accepted the request headers. */
  #body: Framing | undefined;
  /** The response that has not been sent completely yet. */
  #response: ServerResponse | undefined;
  #timer: NodeJS.Timeout;
  /** The input ends in an incomplete line. */
  #needsInput = false;
  #isWanted = false;
  #isWriting = false;
  #isWorking = false;
  #isQueued = false;
  #hasClientEnded = false;
  /** A timer that starts when the client half-closes, and limits the time for serving a pending page. */
  #lingering: NodeJS.Timeout | undefined;

  constructor(socket: Socket, parts: ConnectionParts) {
    // Requests inherit this high-water mark, so unread input stays in this connection's buffer, where chunks are merged
    // and charged to the memory account.
    super({ readableHighWaterMark: 1, decodeStrings: false });
    this.socket = socket;
    this.#parts = parts;
    this.#timer = setTimeout(() => this.#timedOut(), parts.headerTimeoutMillis).unref();
    containEvents(this, exceptionHandlerOf(socket));
    const close = (): void => void this.destroy();
    this.on("error", close);
    socket.on("error", close).on("close", close).on("timeout", close);
    socket.on("data", (bytes: Buffer) => this.#received(bytes));
    socket.on("end", () => {
      this.#hasClientEnded = true;
      this.#lingering = setTimeout(() => {
        this.#lingering = undefined;
        contain(this, () => this.#work());
      }, parts.lingerMillis).unref();
      this.#work();
    });
  }

  get remoteAddress(): string | undefined {
    return withAddress(this.socket).remoteAddress;
  }

  get remotePort(): number | undefined {
    return withAddress(this.socket).remotePort;
  }

  /** Must be called after the parser has seen each part of the input. */
  parsed(): void {
    const isIgnored = this.#head.isComplete && this.#body === undefined && this.readableLength === 0;
    if (isIgnored) this.refuse(BAD_REQUEST);
  }

  /** Called when the parser has accepted the request headers. Returns false if the request is rejected. */
  begin(request: IncomingMessage, response: ServerResponse): boolean {
    const { host, "content-length": length = "0", "transfer-encoding": coding } = request.headers;
    if (host === undefined && request.httpVersion === "1.1")
      return this.refuse(`${BAD_REQUEST}: missing required Host header`);
    // Go ignores Transfer-Encoding in an HTTP/1.0 request, and Node does not. A proxy could do either, so such a
    // request is ambiguous.
    const isAmbiguous = coding !== undefined && request.httpVersion !== "1.1";
    if (isAmbiguous || hasSeveralHosts(request)) return this.refuse(BAD_REQUEST);
    if (coding !== undefined && coding.toLowerCase() !== "chunked") return this.refuse("501 Not Implemented");
    this.#body = coding === undefined ? new LengthFraming(Number(length)) : new ChunkedFraming();
    this.#response = response;
    response.once("finish", () => {
      this.#response = undefined;
      this.setTimeout(0);
      this.#work();
    });
    return true;
  }

  /** After this call, input is passed through unchanged. */
  upgrade(): void {
    this.isUpgraded = true;
    this.#body = new LengthFraming(Number.POSITIVE_INFINITY, UPGRADED_PART_BYTES);
  }

  /**
   * Sends Go's response to an invalid request, and closes the connection. Always returns false, so that callers can
   * return its result.
   */
  refuse(status: Refusal): false {
    if (!this.writable) return false;
    if (status === HEAD_TOO_LARGE) this.#parts.onLimit("header-size", remoteHostPort(this));
    if (this.#response?.headersSent === true) {
      this.destroy();
      return false;
    }
    this.end(
      `HTTP/1.1 ${status}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n${status}`,
    );
    // Closing a socket with unread input would reset it, and the client might never see the response.
    this.#input.take();
    this.socket.resume();
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.destroy(), this.#parts.lingerMillis).unref();
    return false;
  }

  /** Closes the connection if the current response makes no progress for this long. */
  setTimeout(millis: number): this {
    this.socket.setTimeout(millis);
    return this;
  }

  /** Like Socket.destroySoon. node:http calls it after the last response. */
  destroySoon(): void {
    this.end(() => this.destroy());
  }

  #timedOut(): void {
    if (this.#body === undefined || (this.#body.isComplete && this.#response === undefined)) this.destroy();
  }

  #received(bytes: Buffer): void {
    if (!this.writable) return;
    if (this.#input.length === 0 && this.#head.heldBytes === 0) this.#timer.refresh();
    this.#input.keep(bytes);
    this.#needsInput = false;
    this.#work();
  }

  /** Called by the input queue. */
  proceed(): void {
    this.#isQueued = false;
    contain(this, () => this.#work(true));
  }

  #work(hasTurn = false): void {
    if (this.#isWorking || this.destroyed) return;
    this.#isWorking = true;
    if (hasTurn && this.#hasWork()) this.#step();
    while (!this.#isQueued && this.#hasWork() && !this.#isWriting) {
      if (this.#parts.queue.admits()) this.#step();
      else {
        this.#isQueued = true;
        this.#parts.queue.add(this);
      }
    }
    this.#isWorking = false;
    if (this.destroyed) return;
    this.#chargeInput();
    if (this.#hasClientEnded) {
      if (!this.#owesResponse()) this.push(null);
    } else if (this.#input.length < AHEAD_BYTES_MAX || this.#needsInput) this.socket.resume();
    else this.socket.pause();
  }

  /** Also begins the next request, once the current one has been read and its response sent. */
  #hasWork(): boolean {
    if (this.#body?.isComplete === true) {
      if (this.#response !== undefined) return false;
      this.#head = new HeadFraming();
      this.#body = undefined;
      this.#timer.refresh();
    }
    if (this.#body === undefined && this.#head.isComplete) return false;
    return this.#input.length > 0 && !this.#needsInput && this.#isWanted && this.writable;
  }

  #step(): void {
    const framing = this.#body ?? this.#head;
    const part = framing.next(this.#input);
    if (typeof part === "string") {
      this.refuse(part);
      return;
    }
    this.#needsInput = framing === this.#head && !framing.isComplete;
    if (part.length > 0) this.#isWanted = this.push(part);
  }

  #chargeInput(): void {
    const head = this.#head.heldBytes - (this.#body === undefined ? 0 : ORDINARY_HEAD_BYTES);
    // A paused socket still completes one more read, so charge that read to the memory account in advance.
    const ahead = this.#input.length < AHEAD_BYTES_MAX ? 0 : 64 << 10;
    const bytes = Math.max(0, head) + this.#input.capacity + ahead;
    if (!this.#parts.account.set(this.#charge, bytes)) this.destroy();
  }

  /**
   * A client that half-closes, as `printf | nc` does, still gets the pages that it has requested. A running RPC or
   * stream is canceled, as in Go, because a half-close cannot be distinguished from a disconnect.
   */
  #owesResponse(): boolean {
    const response = this.#response;
    if (!this.writable) return false;
    if (response?.writableEnded === true) return true;
    if (response?.req.method === "GET" && !hasBody(response.req))
      return this.#lingering !== undefined && !response.headersSent;
    if (response !== undefined && this.#body?.isComplete === true) return false;
    return this.#input.length > 0 && !this.#needsInput;
  }

  override _read(): void {
    this.#isWanted = true;
    // Defer the work: input that is pushed during this call would be parsed later, outside the input queue's time
    // budget.
    if (this.#input.length > 0 || this.#hasClientEnded)
      process.nextTick(() => contain(this, () => this.#work()));
  }

  override _writev(chunks: { chunk: Buffer | string; encoding: BufferEncoding }[], done: Done): void {
    const written = (error?: Error | null): void => {
      this.#isWriting = false;
      // Handle input between writes; otherwise a continuous stream of responses would keep input from being read.
      contain(this, () => this.#work());
      done(error);
    };
    this.#isWriting = true;
    // node:http ends a response with an empty chunk. Without it, most responses are one chunk, which needs no writev.
    let last = chunks.length - 1;
    while (last > 0 && chunks[last]!.chunk.length === 0) last--;
    if (last > 0) this.socket.cork();
    for (let at = 0; at <= last; at++)
      this.socket.write(chunks[at]!.chunk, chunks[at]!.encoding, at === last ? written : undefined);
    if (last > 0) this.socket.uncork();
  }

  override _final(done: Done): void {
    this.socket.end(() => done());
  }

  override _destroy(error: Error | null, done: Done): void {
    clearTimeout(this.#timer);
    clearTimeout(this.#lingering);
    this.#input.take();
    this.#parts.account.set(this.#charge, 0);
    this.socket.destroy();
    done(error);
  }
}

function hasSeveralHosts({ rawHeaders }: IncomingMessage): boolean {
  let hosts = 0;
  for (let at = 0; at < rawHeaders.length; at += 2)
    if (rawHeaders[at]!.length === 4 && rawHeaders[at]!.toLowerCase() === "host") hosts++;
  return hosts > 1;
}

function hasBody({ headers }: IncomingMessage): boolean {
  return "content-length" in headers || "transfer-encoding" in headers;
}

/** Returns the real socket of a request, for reading its TLS state or writing a stream without node:http. */
export function socketOf({ socket }: IncomingMessage): Socket {
  return socket instanceof HttpConnection ? socket.socket : socket;
}

/** True if the request is a WebSocket upgrade, so that its handler may take over `request.socket`. */
export function isWebSocket({ socket }: IncomingMessage): boolean {
  return socket instanceof HttpConnection && socket.isUpgraded;
}
