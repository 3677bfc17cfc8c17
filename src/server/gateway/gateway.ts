// The JSON gateway (--enable-grpc-gateway): every method of the client port as a POST with JSON, and over WebSockets.
// It calls the methods inside the process, and must never grant a client more permissions than it has over gRPC.
import type { IncomingMessage, ServerResponse } from "node:http";
import { Code, etcdError } from "../../base/errors.ts";
import type { HeldMemory } from "../../base/held-memory.ts";
import { InputAccount } from "../../base/input-account.ts";
import { isWebSocket } from "../../node/http1/connection.ts";
import { InputQueue, type TurnClock } from "../../node/net/input-queue.ts";
import type { MethodTable } from "../../ports/call.ts";
import { TimeBudget } from "../../ports/time-budget.ts";
import { methodOf } from "../../wire/descriptor.ts";
import { type ClientRequests, type MethodStatsSource, uncounted, uncountedClients } from "../grpc/stats.ts";
import { type CallParts, GatewayCall, type Route } from "./call.ts";
import { type Exchange, HttpExchange } from "./exchange.ts";
import { refuse } from "./response-writer.ts";
import { gatewayRoutes } from "./routes.ts";
import { Uploads } from "./uploads.ts";
import { WebSockets } from "./web-sockets.ts";

const NOT_FOUND = etcdError(Code.NotFound, "Not Found");
const METHOD_NOT_ALLOWED = etcdError(Code.Unimplemented, "Method Not Allowed");

export type GatewayOptions = {
  readonly methods: MethodTable;
  readonly clock: TurnClock;
  /** Memory held for clients, shared with the gRPC server. */
  readonly memory: HeldMemory;
  readonly maxReceiveBytes: number;
  /** If absent, calls are not counted. */
  readonly methodStats?: MethodStatsSource;
  readonly clientRequests?: ClientRequests;
};

export class Gateway {
  readonly traffic: CallParts["traffic"] = { bytesReceived: 0, bytesSent: 0 };
  readonly #parts: CallParts;
  readonly #routes = new Map<string, Route>();
  readonly #clientRequests: ClientRequests;
  readonly #webSockets: WebSockets;

  constructor(options: GatewayOptions) {
    const { methods, clock, memory, maxReceiveBytes, methodStats = uncounted } = options;
    const unread = new InputAccount(
      () => memory.limits.responseBytesMax,
      () => memory.onLimit("unread-answers"),
    );
    this.#parts = {
      clock,
      memory,
      maxReceiveBytes,
      unread,
      traffic: this.traffic,
      account: memory.unfinished,
      queue: new InputQueue(clock),
      timeBudget: new TimeBudget(clock),
      uploads: new Uploads(clock, memory, maxReceiveBytes),
    };
    this.#clientRequests = options.clientRequests ?? uncountedClients;
    this.#webSockets = new WebSockets(2 * maxReceiveBytes, memory.unfinished, unread);
    for (const [path, name] of gatewayRoutes) {
      const method = methods.get(name)!;
      this.#routes.set(path, { method, types: methodOf(name)!, stats: methodStats(name, method.kind) });
    }
  }

  /** Handles a request whose decoded path begins with /v3/. */
  readonly handle = (request: IncomingMessage, response: ServerResponse, path: string): void => {
    // A WebSocket begins with GET and is then treated as a POST.
    if (isWebSocket(request))
      this.#webSockets.accept(request, response, (exchange) => this.#call(path, exchange));
    else if (request.method === "POST" || !this.#routes.has(path))
      this.#call(path, new HttpExchange(request, response, this.#parts.unread));
    else refuse(new HttpExchange(request, response, this.#parts.unread), METHOD_NOT_ALLOWED);
  };

  /** Closes the WebSockets. */
  close(): void {
    this.#webSockets.close();
  }

  #call(path: string, exchange: Exchange): void {
    const route = this.#routes.get(path);
    if (route === undefined) {
      refuse(exchange, NOT_FOUND);
      return;
    }
    const version = exchange.headers["grpc-metadata-client-api-version"];
    this.#clientRequests(
      route.method.kind !== "unary",
      typeof version === "string" ? version : "unknown",
    ).add(1);
    new GatewayCall(this.#parts, route, exchange).start();
  }
}
