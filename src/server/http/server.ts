// A node:http server with etcd's limits. It can listen itself, or take over sockets on which the gRPC
// listener detected HTTP/1.1: `server.emit("connection", socket)`, after putting back the bytes already read
// with unshift.

import { createServer, type IncomingMessage, type Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { OnLimit } from "../../base/limits.ts";
import { containRequests } from "../../node/containment.ts";
import { remoteHostPort } from "../../node/socket-address.ts";
import type { RequestHandler } from "./handler.ts";
import { Pipeline } from "./pipeline.ts";

/** Go's DefaultMaxHeaderBytes. */
const HEADER_BYTES_MAX = 1024 * 1024;
/** etcd's ReadHeaderTimeout, also used for idle connections. */
const HEADER_TIMEOUT_MILLIS = 5 * 60 * 1000;
/** How often Node checks for connections that exceed these timeouts. */
const CHECK_INTERVAL_MILLIS = 30 * 1000;

export type HttpLimits = {
  readonly headerTimeoutMillis: number;
  readonly checkIntervalMillis: number;
  readonly onLimit?: OnLimit;
};

const LIMITS: HttpLimits = {
  headerTimeoutMillis: HEADER_TIMEOUT_MILLIS,
  checkIntervalMillis: CHECK_INTERVAL_MILLIS,
};

/** Node 24.9 and later ask here whether to emit `upgrade`; older versions always do. */
const UPGRADES = { shouldUpgradeCallback: isWebSocket };

export function isWebSocket({ headers }: IncomingMessage): boolean {
  const { upgrade = "", connection = "" } = headers;
  return upgrade.toLowerCase() === "websocket" && /\bupgrade\b/i.test(connection);
}

export function createHttpServer(handler: RequestHandler, given: Partial<HttpLimits> = {}): Server {
  const limits = { ...LIMITS, ...given };
  const admits = pipelineLimit(limits.onLimit);
  const server = createServer(
    {
      ...UPGRADES,
      maxHeaderSize: HEADER_BYTES_MAX,
      headersTimeout: limits.headerTimeoutMillis,
      keepAliveTimeout: limits.headerTimeoutMillis,
      connectionsCheckingInterval: limits.checkIntervalMillis,
      // Profiles and watches through the gateway may take any time.
      requestTimeout: 0,
    },
    (request, response) => {
      // Node 24.9 and later answer no further request on a connection whose upgrade was ignored.
      if (request.headers.upgrade !== undefined) response.shouldKeepAlive = false;
      if (response.socket !== null || admits(request.socket, response)) handler(request, response);
    },
  );
  server.on("clientError", (error, socket) => {
    const status = refusal(error);
    if (status?.startsWith("431") && socket.writable)
      limits.onLimit?.("header-size", remoteHostPort(socket as Socket));
    if (status === undefined || !socket.writable) {
      socket.destroy();
      return;
    }
    const head = `HTTP/1.1 ${status}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n`;
    socket.end(head + status);
  });
  server.on("upgrade", (request, socket: Socket, head) => {
    // Node hands the socket over even if it still belongs to the response of an earlier, pipelined request.
    if ((socket as { _httpMessage?: unknown })._httpMessage) socket.on("error", () => {}).destroy();
    else if (isWebSocket(request)) upgrade(handler, request, socket, head);
    else repeatWithoutUpgrade(server, request, socket, head);
  });
  // Node only checks for slow connections after the server's "listening" event. A server that takes over all
  // its sockets never listens, and would keep a client that sends half a header forever.
  server.emit("listening");
  return containRequests(server);
}

/** The returned function queues a pipelined response. False: its connection is closed. */
function pipelineLimit(onLimit: OnLimit | undefined): (socket: Socket, response: ServerResponse) => boolean {
  const pipelines = new WeakMap<Socket, Pipeline>();
  return (socket, response) => {
    if (socket.destroyed) return false;
    if (!pipelines.has(socket)) pipelines.set(socket, new Pipeline(socket));
    if (pipelines.get(socket)!.add(response)) return true;
    onLimit?.("request-memory", remoteHostPort(socket));
    socket.destroy();
    return false;
  };
}

/** Passes the request to the handler, which may take over its socket. */
function upgrade(handler: RequestHandler, request: IncomingMessage, socket: Socket, head: Buffer): void {
  // Node has removed its own listeners from the socket.
  socket.on("error", () => socket.destroy());
  socket.unshift(head);
  const response = new ServerResponse(request);
  response.shouldKeepAlive = false;
  response.assignSocket(socket);
  response.on("finish", () => socket.end());
  handler(request, response);
}

/**
 * Go ignores the offer of another protocol, such as HTTP/2 without TLS by `curl --http2`. Before 24.9, Node does
 * so only if there are no upgrades at all, so the request is read again without the offer.
 */
function repeatWithoutUpgrade(server: Server, request: IncomingMessage, socket: Socket, head: Buffer): void {
  const lines = [`${request.method} ${request.url} HTTP/${request.httpVersion}`];
  const { rawHeaders } = request;
  for (let i = 0; i < rawHeaders.length; i += 2)
    if (rawHeaders[i]!.toLowerCase() !== "upgrade") lines.push(`${rawHeaders[i]}: ${rawHeaders[i + 1]}`);
  socket.unshift(Buffer.concat([Buffer.from(`${lines.join("\r\n")}\r\n\r\n`, "latin1"), head]));
  server.emit("connection", socket);
}

/** Go's response to an invalid request. Undefined for a lost or timed-out connection, which gets none. */
function refusal(error: Error): string | undefined {
  switch ("code" in error ? error.code : undefined) {
    case "ERR_HTTP_REQUEST_TIMEOUT":
    case "ECONNRESET":
    case "EPIPE":
      return undefined;
    case "HPE_HEADER_OVERFLOW":
      return "431 Request Header Fields Too Large";
    default:
      return "400 Bad Request";
  }
}
