// The node:http server behind the peer listeners, with etcd's timeouts between members. Responds with 503
// until the member has started.
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { containRequests } from "../../node/containment.ts";
import { sendError } from "../../node/http-reply.ts";
import type { PeerHandler } from "./handler.ts";
import type { PeerTimings } from "./limits.ts";

/** Go's DefaultMaxHeaderBytes. */
const HEADER_BYTES_MAX = 1024 * 1024;

export class PeerServer {
  readonly #server: Server;
  #handler: PeerHandler = notYet;

  constructor(timings: PeerTimings) {
    this.#server = createServer(
      {
        maxHeaderSize: HEADER_BYTES_MAX,
        headersTimeout: timings.readTimeoutMillis,
        // Probes are more frequent, so the pipeline's connection stays open.
        keepAliveTimeout: timings.readTimeoutMillis,
        connectionsCheckingInterval: timings.readTimeoutMillis,
        // Snapshots may take any time. The readers of the bodies detect silence.
        requestTimeout: 0,
      },
      (request, response) => this.#handler(request, response),
    );
    containRequests(this.#server);
    this.#server.on("clientError", (error, socket) => {
      const malformed = "code" in error && String(error.code).startsWith("HPE_");
      if (malformed && socket.writable) socket.end("HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n");
      else socket.destroy();
    });
    // Node only checks for slow connections after the "listening" event, and this server never listens
    // itself.
    this.#server.emit("listening");
  }

  accept(socket: Socket): void {
    this.#server.emit("connection", socket);
  }

  serve(handler: PeerHandler): void {
    this.#handler = handler;
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

function notYet(_request: IncomingMessage, response: ServerResponse): void {
  response.setHeader("Connection", "close");
  sendError(response, 503, "the member is starting");
}
