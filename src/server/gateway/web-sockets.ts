// WebSockets of the gateway, as etcd's websocket proxy serves them (tmc/grpc-websocket-proxy): each text
// message is a request of the stream, and each response is a text message. The package `ws` is loaded with
// the first connection.
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { WebSocket, WebSocketServer } from "ws";
import { type InputAccount, newCharge } from "../../base/input-account.ts";
import { relayOf } from "../../node/audit/relay.ts";
import {
  contain,
  containEvents,
  type ExceptionHandler,
  exceptionHandlerOf,
} from "../../node/net/containment.ts";
import type { Relay } from "../../ports/call.ts";
import type { BodyReader, Exchange } from "./exchange.ts";
import { MessageMeter } from "./message-meter.ts";
import { UnreadOutput } from "./unread-output.ts";

/** Responses are paused while the client has more than this many unread bytes. */
const UNREAD_BYTES_MAX = 64 << 10;
/** Go's response to a handshake without the necessary headers. */
const BAD_REQUEST = [
  "HTTP/1.1 400 Bad Request",
  "Content-Type: text/plain; charset=utf-8",
  "Sec-Websocket-Version: 13",
  "X-Content-Type-Options: nosniff",
  "Connection: close",
  "Content-Length: 12",
  "",
  "Bad Request\n",
].join("\r\n");

export class WebSockets {
  readonly #payloadBytesMax: number;
  readonly #account: InputAccount;
  readonly #unread: InputAccount;
  readonly #exchanges = new Set<WebSocketExchange>();
  #server: Promise<WebSocketServer> | undefined;
  #isClosed = false;

  constructor(payloadBytesMax: number, account: InputAccount, unread: InputAccount) {
    this.#unread = unread;
    this.#account = account;
    this.#payloadBytesMax = payloadBytesMax;
  }

  accept(request: IncomingMessage, response: ServerResponse, accepted: (exchange: Exchange) => void): void {
    const { socket } = request;
    response.detachSocket(socket);
    this.#server ??= this.#load().catch((error: unknown) => {
      // The package's files are missing for a moment during an upgrade, so the next request tries again.
      this.#server = undefined;
      throw error;
    });
    this.#server
      .then((server) =>
        server.handleUpgrade(request, socket, Buffer.alloc(0), (webSocket) => {
          containEvents(webSocket, exceptionHandlerOf(request));
          const exchange = new WebSocketExchange(webSocket, request, this.#unread);
          this.#chargeMessages(socket, exchange);
          this.#exchanges.add(exchange);
          webSocket.on("close", () => this.#exchanges.delete(exchange));
          if (this.#isClosed) exchange.destroy();
          else accepted(exchange);
        }),
      )
      .catch(exceptionHandlerOf(request));
  }

  close(): void {
    this.#isClosed = true;
    for (const exchange of this.#exchanges) exchange.destroy();
  }

  #chargeMessages(socket: Socket, exchange: Exchange): void {
    const charge = newCharge(() => socket.destroy());
    const meter = new MessageMeter();
    socket.on("data", (bytes: Buffer) => {
      if (socket.destroyed) return;
      if (!this.#account.set(charge, meter.add(bytes))) socket.destroy();
      else if (charge.bytes > 0) exchange.onInput(bytes.length);
    });
    socket.on("close", () => this.#account.set(charge, 0));
  }

  async #load(): Promise<WebSocketServer> {
    const ws = await import("ws");
    const server = new ws.WebSocketServer({
      noServer: true,
      maxPayload: this.#payloadBytesMax,
      handleProtocols: (protocols) => ([...protocols][0]?.startsWith("Bearer") === true ? "Bearer" : false),
    });
    server.on("wsClientError", (_error, socket) => socket.end(BAD_REQUEST));
    return server;
  }
}

/**
 * Browsers cannot set headers on a WebSocket, so the token is passed as a subprotocol (`Bearer, TOKEN`) or in the
 * cookie `token`.
 */
function forwardedHeaders(headers: IncomingHttpHeaders): IncomingHttpHeaders {
  const forwarded: IncomingHttpHeaders = {};
  const protocols = headers["sec-websocket-protocol"];
  if (protocols !== undefined) {
    const at = protocols.indexOf("Bearer,");
    forwarded.authorization = at < 0 ? "" : `Bearer ${protocols.slice(at + "Bearer,".length).trim()}`;
  }
  const cookie = /(?:^|;)\s*token="?([^;"]*)/.exec(headers.cookie ?? "");
  if (cookie !== null) forwarded.authorization = `Bearer ${cookie[1]}`;
  return forwarded;
}

class WebSocketExchange implements Exchange {
  readonly headers: IncomingHttpHeaders;
  readonly onException: ExceptionHandler;
  readonly relay: Relay;
  readonly #socket: WebSocket;
  readonly #unread: UnreadOutput;
  #ended = false;
  onDrain: () => void = () => {};
  onInput: (bytes: number) => void = () => {};
  onGone: () => void = () => {};

  constructor(socket: WebSocket, request: IncomingMessage, unread: InputAccount) {
    this.#unread = new UnreadOutput(unread, request.socket);
    this.headers = forwardedHeaders(request.headers);
    this.relay = relayOf(request, "websocket");
    this.onException = exceptionHandlerOf(socket);
    this.#socket = socket;
    socket.on("close", () => {
      if (!this.#ended) this.onGone();
    });
    // Errors are ignored because a `close` event always follows.
    socket.on("error", () => {});
  }

  read(reader: BodyReader, isSingle: boolean): void {
    this.#socket.on("message", (data: Buffer) => {
      reader.data(Buffer.concat([data, Buffer.from("\n")]));
      if (isSingle) reader.end();
    });
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  respond(_status: number, _headers: ReadonlyMap<string, string>, text: string): void {
    this.write(text, true);
    this.end();
  }

  /** A WebSocket cannot carry status and headers. */
  start(): void {}

  writeLine(text: string, isLast: boolean): boolean {
    return this.write(text, isLast);
  }

  write(text: string, isLast: boolean): boolean {
    const release = this.#unread.hold(text);
    this.#socket.send(text, { fin: isLast }, () => {
      release();
      if (this.#socket.bufferedAmount < UNREAD_BYTES_MAX) contain(this.#socket, this.onDrain);
    });
    return this.#socket.bufferedAmount < UNREAD_BYTES_MAX;
  }

  end(): void {
    this.#ended = true;
    this.#socket.close(1000);
  }

  destroy(): void {
    this.#socket.terminate();
  }
}
