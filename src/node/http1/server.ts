// The HTTP/1.1 server of every port, with Go's limits. It can listen on its own, or take over sockets from a Listener.
// To hand over a socket, unshift the bytes already read, then call `server.emit("connection", socket)`.

import { createServer as createParser, type IncomingMessage, type Server, ServerResponse } from "node:http";
import { createServer, type Socket, type Server as SocketServer } from "node:net";
import type { Duplex } from "node:stream";
import { MEMORY_LIMITS } from "../../base/held-memory.ts";
import { InputAccount } from "../../base/input-account.ts";
import { nodeClock } from "../clock.ts";
import { contain, containEvents, exceptionHandlerOf } from "../net/containment.ts";
import { InputQueue } from "../net/input-queue.ts";
import { type ConnectionParts, HttpConnection } from "./connection.ts";
import { BAD_REQUEST, HEAD_BYTES_MAX } from "./framing.ts";

/** etcd's ReadHeaderTimeout, also used for idle connections. */
const HEADER_TIMEOUT_MILLIS = 5 * 60 * 1000;
const LINGER_MILLIS = 1000;

export type RequestHandler = (request: IncomingMessage, response: ServerResponse) => void;

export type HttpServer = SocketServer & { closeAllConnections(): void };

/** By default the server has its own memory account for unfinished input, and reports no limits. */
export function createHttpServer(
  handler: RequestHandler,
  given: Partial<Omit<ConnectionParts, "queue">> = {},
): HttpServer {
  const parts: ConnectionParts = {
    account: new InputAccount(() => MEMORY_LIMITS.unfinishedBytesMax),
    onLimit: () => {},
    headerTimeoutMillis: HEADER_TIMEOUT_MILLIS,
    lingerMillis: LINGER_MILLIS,
    ...given,
    queue: new InputQueue(nodeClock()),
  };
  const parser = requestParser(handler);
  const connections = new Set<HttpConnection>();
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
    const connection = new HttpConnection(socket, parts);
    connections.add(connection);
    connection.on("close", () => connections.delete(connection));
    parser.emit("connection", connection);
    connection.on("data", () => connection.parsed());
  });
  const closeAllConnections = (): void => {
    for (const connection of connections) connection.destroy();
  };
  return Object.assign(server, { closeAllConnections });
}

/** node:http only parses requests and writes responses. Timeouts and limits belong to the connection. */
function requestParser(handler: RequestHandler): Server {
  const serve = (request: IncomingMessage, response: ServerResponse): void => {
    for (const emitter of [request, response]) containEvents(emitter, exceptionHandlerOf(request.socket));
    contain(request, () => handler(request, response));
  };
  const parser = createParser(
    { maxHeaderSize: HEAD_BYTES_MAX, requireHostHeader: false, keepAliveTimeout: 0, requestTimeout: 0 },
    (request, response) => {
      if (connectionOf(request.socket).begin(request, response)) serve(request, response);
    },
  );
  // Disable Node's header limit, because Node silently ignores headers beyond it, even a Content-Length.
  parser.maxHeadersCount = 0;
  parser.on("checkExpectation", ({ socket }) => connectionOf(socket).refuse("417 Expectation Failed"));
  parser.on("clientError", (error: NodeJS.ErrnoException, socket) => {
    if (error.code?.startsWith("HPE_") === true) connectionOf(socket).refuse(BAD_REQUEST);
    else socket.destroy();
  });
  parser.on("upgrade", (request) => {
    const socket: Socket = request.socket;
    connectionOf(socket).upgrade();
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    response.assignSocket(socket);
    response.on("finish", () => socket.destroySoon());
    serve(request, response);
  });
  return parser;
}

function connectionOf(socket: Duplex): HttpConnection {
  return socket as HttpConnection;
}
