// The sockets of all client and metrics URLs. They can be opened while the member is still reading its data: a liveness
// probe then gets its response, and every other request waits for the member, as it does in etcd.
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { HeldMemory } from "../../base/held-memory.ts";
import type { Config } from "../../config/config.ts";
import { connectionLimit } from "../../config/connection-limit.ts";
import { type ListenTarget, listenTargets } from "../../config/listening.ts";
import { createHttpServer, type HttpServer, type RequestHandler } from "../../node/http1/server.ts";
import { Listener } from "../../node/listener/listener.ts";
import type { NodeLogger } from "../../node/logger/logger.ts";
import { fileDescriptorLimit } from "../../node/metrics/process.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import { contain } from "../../node/net/containment.ts";
import type { TlsContext } from "../../node/tls/context.ts";
import { answerWhileStarting } from "../http/health.ts";
import { StartError } from "./start-error.ts";

export type ListenerParts = {
  readonly config: Config;
  readonly memory: HeldMemory;
  /** For URLs with https or unixs. */
  readonly tls: TlsContext | undefined;
  readonly metrics: MetricsRegistry;
  readonly logger: NodeLogger;
  /** Called for every connection. */
  readonly onConnection?: ((socket: Socket) => void) | undefined;
};

const HELD_MILLIS_MAX = 120_000;

type Endpoint = "client" | "metrics";
export type Handlers = Record<Endpoint, RequestHandler> & { grpc(socket: Socket, head: Buffer): void };

/** What a socket serves, as named in etcd's log. */
type Traffic = "grpc" | "http" | "grpc+http";
type ClientListener = {
  readonly listener: Listener;
  readonly target: ListenTarget;
  readonly traffic: Traffic;
};
type Early = { readonly socket: Socket; readonly endpoint: Endpoint; readonly serve: (to: Handlers) => void };

export class ClientListeners {
  /** In the order of the URLs: first --listen-client-urls, then --listen-client-http-urls. */
  readonly clients: ClientListener[] = [];
  readonly #parts: ListenerParts;
  readonly #all: Listener[] = [];
  readonly #http: Record<Endpoint, HttpServer>;
  readonly #connectionsMax: number;
  /** At most one for each connection. */
  readonly #early = new Set<Early>();
  #handlers: Handlers | undefined;
  #opened: Promise<void> | undefined;
  #isHeld = false;
  #answersOnlyLiveness = false;

  /** Like etcd, throws a StartError if the file descriptor limit leaves no descriptors for connections. */
  constructor(parts: ListenerParts) {
    this.#parts = parts;
    const limit = connectionLimit(fileDescriptorLimit());
    if (!limit.ok) throw new StartError(limit.error, limit.fields);
    this.#connectionsMax = limit.connectionsMax;
    const { onLimit, unfinished: account } = parts.memory;
    const server = (endpoint: Endpoint): HttpServer =>
      createHttpServer((request, response) => this.#request(endpoint, request, response), {
        onLimit,
        account,
      });
    this.#http = { client: server("client"), metrics: server("metrics") };
  }

  /** May be called again. Rejects if an address cannot be bound, and `close` must still be called then. */
  open(): Promise<void> {
    this.#opened ??= this.#open();
    return this.#opened;
  }

  /** Until `release`, what is held on the client ports gets no response, not even an HTTP/2 handshake. */
  serve(handlers: Handlers, holds: "nothing" | "all" | "all but liveness probes"): void {
    const isHeld = holds === "all";
    this.#answersOnlyLiveness = holds === "all but liveness probes";
    this.#handlers = handlers;
    this.#isHeld = isHeld;
    if (isHeld) {
      for (const { listener } of this.clients) listener.hold();
      this.#http.client.closeAllConnections();
    }
    this.#serveEarly();
  }

  release(): void {
    for (const { listener } of this.clients) listener.release();
    this.#answersOnlyLiveness = false;
    this.#serveEarly();
  }

  #serveEarly(): void {
    for (const early of this.#early) {
      const { socket, endpoint, serve } = early;
      const handlers = this.#handlersOf(endpoint);
      if (handlers === undefined) continue;
      this.#early.delete(early);
      if (this.#isHeld && endpoint === "client") socket.destroy();
      else if (!socket.destroyed) contain(socket, () => serve(handlers));
    }
  }

  #handlersOf(endpoint: Endpoint): Handlers | undefined {
    return endpoint === "client" && this.#answersOnlyLiveness ? undefined : this.#handlers;
  }

  /** Stops listening, and closes the connections that wait for the member. */
  async close(): Promise<void> {
    await this.#opened?.catch(() => undefined);
    for (const listener of this.#all) listener.close();
    for (const { socket } of this.#early) socket.destroy();
    if (this.#handlers === undefined) this.closeHttpConnections();
  }

  closeHttpConnections(): void {
    for (const server of Object.values(this.#http)) server.closeAllConnections();
  }

  async #open(): Promise<void> {
    const { listenClientUrls, listenClientHttpUrls, listenMetricsUrls, socketReusePort } = this.#parts.config;
    const listenForClients = async (urls: typeof listenClientUrls, traffic: Traffic): Promise<void> => {
      for (const target of listenTargets(urls, socketReusePort)) {
        const listener = await this.#listenOn(target, traffic, "client");
        if (this.#isHeld) listener.hold();
        this.clients.push({ listener, target, traffic });
      }
    };
    await listenForClients(listenClientUrls, listenClientHttpUrls.length > 0 ? "grpc" : "grpc+http");
    await listenForClients(listenClientHttpUrls, "http");
    for (const target of listenTargets(listenMetricsUrls, socketReusePort))
      await this.#listenOn(target, "http", "metrics");
  }

  async #listenOn(target: ListenTarget, traffic: Traffic, endpoint: Endpoint): Promise<Listener> {
    const { tls, logger, metrics, memory, onConnection } = this.#parts;
    const listener = await Listener.open({
      address: target.address,
      tls: target.secure ? tls : undefined,
      isHeld: this.#isHeld && endpoint === "client",
      alsoPlain: target.plain,
      onConnection,
      onHttp2: traffic === "http" ? undefined : (socket, head) => this.#grpc(socket, head),
      onHttp1: traffic === "grpc" ? undefined : (socket) => this.#http[endpoint].emit("connection", socket),
      logger: logger.named("node/listener/listener.ts"),
      metrics,
      endpoint,
      connectionsMax: this.#connectionsMax,
      account: memory.unfinished,
    });
    this.#all.push(listener);
    return listener;
  }

  #grpc(socket: Socket, head: Buffer): void {
    const handlers = this.#handlersOf("client");
    if (handlers !== undefined) {
      handlers.grpc(socket, head);
      return;
    }
    socket.pause().on("error", () => socket.destroy());
    // A paused socket does not notice that its client has left.
    const timer = setTimeout(() => socket.destroy(), HELD_MILLIS_MAX).unref();
    const serve = ({ grpc }: Handlers): void => {
      clearTimeout(timer);
      grpc(socket, head);
      socket.resume();
    };
    this.#wait({ socket, endpoint: "client", serve });
  }

  #request(endpoint: Endpoint, request: IncomingMessage, response: ServerResponse): void {
    const handlers = this.#handlersOf(endpoint);
    if (handlers !== undefined) handlers[endpoint](request, response);
    else if (!answerWhileStarting(request, response))
      this.#wait({ socket: request.socket, endpoint, serve: (to) => to[endpoint](request, response) });
  }

  #wait(early: Early): void {
    this.#early.add(early);
    early.socket.once("close", () => this.#early.delete(early));
  }
}
