// One request to the gateway and its response, over HTTP or over a WebSocket.
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from "node:http";
import type { InputAccount } from "../../base/input-account.ts";
import { relayOf } from "../../node/audit/relay.ts";
import { type ExceptionHandler, exceptionHandlerOf } from "../../node/net/containment.ts";
import { send } from "../../node/net/http-reply.ts";
import type { Relay } from "../../ports/call.ts";
import { UnreadOutput } from "./unread-output.ts";

/** Receives the body of a request. */
export type BodyReader = {
  data(bytes: Buffer): void;
  end(): void;
};

export interface Exchange {
  readonly headers: IncomingHttpHeaders;
  readonly onException: ExceptionHandler;
  readonly relay: Relay;
  /** Starts to deliver the body. `isSingle` is true if it contains only one message. */
  read(reader: BodyReader, isSingle: boolean): void;
  /** Stops reading the body, so that flow control blocks the client. */
  pause(): void;
  resume(): void;
  /** Sends the complete response. */
  respond(status: number, headers: ReadonlyMap<string, string>, text: string): void;
  /** Starts a response whose length is unknown. */
  start(status: number, headers: ReadonlyMap<string, string>): void;
  /** Sends a part of a unary response. Returns false if the caller must wait for onDrain. */
  write(text: string, isLast: boolean): boolean;
  /** Like `write`, for a message of a stream, which is sent as one line. */
  writeLine(text: string, isLast: boolean): boolean;
  end(): void;
  /** Closes the connection, for a response that has started but cannot be completed. */
  destroy(): void;
  onDrain: () => void;
  /** Called with the size of input that has arrived, if more of the body may follow. */
  onInput: (bytes: number) => void;
  /** Called if the client disconnects before the end of the response. */
  onGone: () => void;
}

export class HttpExchange implements Exchange {
  readonly headers: IncomingHttpHeaders;
  readonly onException: ExceptionHandler;
  readonly relay: Relay;
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  /** Undefined over HTTP/2, whose connection counts its unread responses itself. */
  readonly #unread: UnreadOutput | undefined;
  /** The parts of the large line that is being buffered. */
  #line: Buffer[] = [];
  #ended = false;
  onDrain: () => void = () => {};
  onInput: (bytes: number) => void = () => {};
  onGone: () => void = () => {};

  constructor(request: IncomingMessage, response: ServerResponse, unread: InputAccount) {
    this.#unread = request.httpVersionMajor === 1 ? new UnreadOutput(unread, request.socket) : undefined;
    this.headers = request.headers;
    this.onException = exceptionHandlerOf(request);
    this.relay = relayOf(request, "gateway");
    this.#request = request;
    this.#response = response;
    response.on("drain", () => this.onDrain());
    response.on("close", () => {
      if (!this.#ended) this.onGone();
    });
  }

  read(reader: BodyReader): void {
    let left = Number(this.headers["content-length"] ?? Number.POSITIVE_INFINITY);
    this.#request.on("data", (bytes: Buffer) => {
      left -= bytes.length;
      if (left > 0) this.onInput(bytes.length);
      reader.data(bytes);
    });
    this.#request.on("end", () => reader.end());
    // A disconnect is reported on the response, so errors of the request are ignored.
    this.#request.on("error", () => {});
  }

  pause(): void {
    this.#request.pause();
  }

  resume(): void {
    this.#request.resume();
  }

  respond(status: number, headers: ReadonlyMap<string, string>, text: string): void {
    this.#ended = true;
    this.#setHeaders(headers);
    const release = this.#unread?.hold(text);
    if (release !== undefined) this.#response.once("finish", release);
    send(this.#response, status, text);
  }

  start(status: number, headers: ReadonlyMap<string, string>): void {
    this.#setHeaders(headers);
    this.#response.writeHead(status);
    this.#response.flushHeaders();
  }

  #setHeaders(headers: ReadonlyMap<string, string>): void {
    for (const [name, value] of headers) this.#response.setHeader(name, value);
  }

  write(text: string): boolean {
    return this.#writeChunk(text, this.#unread?.hold(text));
  }

  /** Corks the socket first, because otherwise Node merges all writes of one tick into one HTTP chunk. */
  #writeChunk(chunk: string | Buffer, sent?: () => void): boolean {
    const { socket } = this.#response;
    if (socket?.writableCorked === 0) {
      socket.cork();
      process.nextTick(() => socket.uncork());
    }
    return this.#response.write(chunk, sent);
  }

  /** Over HTTP/1 a line is one chunk, as in etcd: clients such as etcd3gw parse each chunk as a message. */
  writeLine(text: string, isLast: boolean): boolean {
    const part = isLast ? `${text}\n` : text;
    const unread = this.#unread;
    if (unread === undefined || (isLast && this.#line.length === 0)) return this.write(part);
    const bytes = Buffer.from(part);
    if (!unread.add(bytes.length)) return false;
    this.#line.push(bytes);
    if (!isLast) return true;
    const line = Buffer.concat(this.#line);
    this.#line = [];
    return this.#writeChunk(line, () => unread.add(-line.length));
  }

  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#response.end();
  }

  destroy(): void {
    this.#ended = true;
    this.#response.destroy();
  }
}
