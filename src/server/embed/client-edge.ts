// The client-facing side of the server: the sockets of all client and metrics URLs, and the gRPC and HTTP servers
// behind them. It must be opened after the member is opened, and closed before the member is closed.

import type { Socket } from "node:net";
import { goDuration } from "../../base/go/duration.ts";
import type { HeldMemory } from "../../base/held-memory.ts";
import type { Config } from "../../config/config.ts";
import { connectionLimit } from "../../config/connection-limit.ts";
import { type ListenTarget, listenTargets } from "../../config/listening.ts";
import type { Member } from "../../member/member.ts";
import { publish } from "../../member/membership/publish.ts";
import { createHttpServer, type HttpServer } from "../../node/http1/server.ts";
import { Listener } from "../../node/listener/listener.ts";
import type { NodeLogger } from "../../node/logger/logger.ts";
import { GrpcMetrics } from "../../node/metrics/grpc.ts";
import { fileDescriptorLimit, type ProcessMetrics } from "../../node/metrics/process.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import { type EndpointUrl, urlTexts } from "../../node/net/urls.ts";
import type { TlsContext } from "../../node/tls/context.ts";
import type { MethodTable } from "../../ports/call.ts";
import type { HealthService } from "../../service/health.ts";
import { methodTable } from "../../service/methods.ts";
import { MESSAGE_OVERHEAD_BYTES } from "../../service/watch.ts";
import { Gateway, type GatewayOptions } from "../gateway/gateway.ts";
import type { CallHost } from "../grpc/call.ts";
import { GrpcServer, type GrpcServerOptions } from "../grpc/server.ts";
import { createClientHandler, createMetricsHandler, type HttpOptions } from "../http/handler.ts";
import { clientRequestCounters } from "../metrics/member.ts";
import { type AuditLog, auditorOf } from "./audit.ts";
import { healthSource } from "./health-source.ts";
import { isPassedInParts, plainBridge } from "./plain-bridge.ts";
import { StartError } from "./start-error.ts";
import type { Tracing } from "./tracing.ts";

/** Time that running calls get to finish when the server stops. */
const DRAIN_MILLIS = 1000;

export type ClientEdgeOptions = {
  readonly config: Config;
  readonly member: Member;
  /** The `clientMemory` with which the member was opened. */
  readonly memory: HeldMemory;
  readonly health: HealthService;
  /** For URLs with https or unixs. */
  readonly tls: TlsContext | undefined;
  readonly metrics: MetricsRegistry;
  readonly processMetrics: ProcessMetrics;
  readonly logger: NodeLogger;
  /** Undefined if calls are not traced. */
  readonly tracing: Tracing | undefined;
  /** Absent if there is no audit log. */
  readonly audit?: AuditLog | undefined;
  /** The command line, for /debug/vars. */
  readonly args: readonly string[];
  /** For fault injection: replaces methods, and is called for every connection. */
  readonly intercept?: { methods(table: MethodTable): MethodTable; connection(socket: Socket): void };
};

type Shared = GatewayOptions & Pick<GrpcServerOptions, "clock">;

/** What a socket serves, as named in etcd's log. */
type Traffic = "grpc" | "http" | "grpc+http";
type ClientListener = {
  readonly listener: Listener;
  readonly target: ListenTarget;
  readonly traffic: Traffic;
};

export class ClientEdge {
  readonly grpc: GrpcServer;
  readonly #options: ClientEdgeOptions;
  readonly #clientHttp: HttpServer;
  readonly #metricsHttp: HttpServer;
  readonly #gateway: Gateway;
  /** gRPC and HTTP are served on separate URLs. */
  readonly #separateHttp: boolean;
  readonly #connectionsMax: number;
  /** In the order of the URLs: first --listen-client-urls, then --listen-client-http-urls. */
  readonly #clientListeners: ClientListener[] = [];
  readonly #listeners: Listener[] = [];

  /** Throws a StartError if the file descriptor limit leaves no descriptors for connections. */
  constructor(options: ClientEdgeOptions) {
    this.#options = options;
    const { config, member } = options;
    this.#connectionsMax = checkedConnectionsMax();
    this.#separateHttp = config.listenClientHttpUrls.length > 0;
    const shared = sharedByProtocols(options);
    const { onLimit, unfinished: account } = shared.memory;
    member.replica.counters.onLimit = onLimit;
    this.#gateway = new Gateway(shared);
    const http = httpOptions(options, this.#gateway);
    const clientHandler = createClientHandler(http);
    this.#clientHttp = createHttpServer(clientHandler, { onLimit, account });
    this.#metricsHttp = createHttpServer(createMetricsHandler(http), { onLimit, account });
    const onPlainRequest = this.#separateHttp ? undefined : plainBridge(clientHandler);
    this.grpc = grpcServer(options, shared, this.#separateHttp, onPlainRequest);
    member.batchReplied.add(() => this.grpc.flush());
    member.leaderWatch.onLeaderless = () => this.grpc.drainClients();
    member.replica.ranOutOfMemory.add(() => this.grpc.drainClients());
  }

  /** Rejects if an address cannot be bound. close() must still be called in that case. */
  async listen(): Promise<void> {
    const { listenClientUrls, listenClientHttpUrls, listenMetricsUrls } = this.#options.config;
    await this.#listenForClients(listenClientUrls, this.#separateHttp ? "grpc" : "grpc+http");
    await this.#listenForClients(listenClientHttpUrls, "http");
    for (const target of listenTargets(listenMetricsUrls, this.#options.config.socketReusePort)) {
      await this.#listenOn(target, "http", this.#metricsHttp);
    }
  }

  /** The bound ports of --listen-client-urls, in order and without duplicates; 0 for unix sockets. */
  get clientPorts(): number[] {
    return this.#clientListeners.flatMap(({ listener, traffic }) =>
      traffic === "http" ? [] : [listener.port],
    );
  }

  /** --advertise-client-urls, with port 0 replaced by the port that the system chose. */
  get advertisedUrls(): string[] {
    const chosen = this.#clientListeners.filter(
      ({ target: { address } }) => address.kind === "tcp" && address.port === 0,
    );
    return urlTexts(this.#options.config.advertiseClientUrls).map((url) => {
      const serving = chosen.filter(({ target }) =>
        url.startsWith("https:") ? target.secure : target.plain,
      );
      const sameHost = serving.find(({ listener }) =>
        url.endsWith(`//${listener.address.replace(/(?<!\d)\d+$/, "0")}`),
      );
      return url.replace(/^(http.*):0$/, `$1:${(sameHost ?? serving[0])?.listener.port ?? 0}`);
    });
  }

  /**
   * Publishes the member's client URLs through the log. Once the member has applied that entry, it has all earlier data
   * and starts to serve clients.
   */
  async publish(): Promise<void> {
    await publish(this.#options.member.replica, this.advertisedUrls);
    for (const { listener } of this.#clientListeners) listener.release();
  }

  /** Logs the startup lines that external tools wait for before they connect. */
  announce(logger: NodeLogger): void {
    for (const { listener, target, traffic } of this.#clientListeners) {
      const fields = { traffic, address: listener.address };
      logger.info("ready to serve client requests");
      if (target.plain)
        logger.info("serving client traffic insecurely; this is strongly discouraged!", fields);
      if (target.secure) logger.info("serving client traffic securely", fields);
    }
  }

  async close(): Promise<void> {
    for (const listener of this.#listeners) listener.close();
    this.#gateway.close();
    await this.grpc.drain(DRAIN_MILLIS);
    for (const server of [this.#clientHttp, this.#metricsHttp]) server.closeAllConnections();
  }

  async #listenForClients(urls: readonly EndpointUrl[], traffic: Traffic): Promise<void> {
    for (const target of listenTargets(urls, this.#options.config.socketReusePort)) {
      const listener = await this.#listenOn(target, traffic, this.#clientHttp);
      this.#clientListeners.push({ listener, target, traffic });
    }
  }

  async #listenOn(target: ListenTarget, traffic: Traffic, http: HttpServer): Promise<Listener> {
    const { tls, logger, member } = this.#options;
    // Hold client connections until a new member has joined, because scripts treat any response as proof of joining
    // (decision 135). A member that is rebuilding has nothing to serve either.
    const hasJoined =
      !member.replica.ownDamage.isRebuilding && (member.replica.membership.local?.clientUrls.length ?? 0) > 0;
    const listener = await Listener.open({
      address: target.address,
      tls: target.secure ? tls : undefined,
      isHeld: !hasJoined && http === this.#clientHttp,
      alsoPlain: target.plain,
      onConnection: this.#options.intercept?.connection,
      onHttp2: traffic === "http" ? undefined : (socket, head) => this.grpc.accept(socket, head),
      onHttp1: traffic === "grpc" ? undefined : (socket: Socket) => http.emit("connection", socket),
      logger: logger.named("node/listener/listener.ts"),
      metrics: this.#options.metrics,
      endpoint: http === this.#metricsHttp ? "metrics" : "client",
      connectionsMax: this.#connectionsMax,
      account: this.grpc.memory.unfinished,
    });
    this.#listeners.push(listener);
    return listener;
  }
}

/** Rejects if an address for clients or metrics is already in use. */
export async function probeAddresses(config: Config): Promise<void> {
  for (const urls of [
    config.listenClientUrls,
    config.listenClientHttpUrls,
    config.listenMetricsUrls,
    config.listenDashboardUrls,
  ])
    for (const { address } of listenTargets(urls, config.socketReusePort)) await Listener.probe(address);
}

/** What gRPC and the JSON gateway have in common: methods, limits and counters. */
function sharedByProtocols({
  config,
  member,
  health,
  metrics,
  memory,
  intercept,
  tracing,
  audit,
}: ClientEdgeOptions): Shared {
  const maxReceiveBytes = config.member.requestBytesMax + MESSAGE_OVERHEAD_BYTES;
  const methods = methodTable(member, health, memory, {
    trace: tracing,
    audit: audit && auditorOf(audit, member),
  });
  return {
    methods: intercept?.methods(methods) ?? methods,
    memory,
    clientRequests: clientRequestCounters(metrics),
    methodStats: new GrpcMetrics(metrics, config.metricsExtensive).method,
    clock: member.replica.clock,
    maxReceiveBytes,
  };
}

function grpcServer(
  { config, logger }: ClientEdgeOptions,
  shared: Shared,
  separateHttp: boolean,
  onPlainRequest: ReturnType<typeof plainBridge> | undefined,
): GrpcServer {
  return new GrpcServer({
    ...shared,
    slowUnaryMillis: config.warningUnaryRequestDurationMillis,
    onSlowUnary: slowUnaryLine(logger.named("server/grpc/server.ts")),
    maxConcurrentStreams: config.concurrentStreamsMax,
    pingLimits: { minTimeMs: config.grpcKeepaliveMinTimeMillis, permitWithoutStream: false },
    keepaliveIntervalMs: config.grpcKeepaliveIntervalMillis,
    keepaliveTimeoutMs: config.grpcKeepaliveTimeoutMillis,
    // If gRPC shares its TLS port with HTTP, pings are not limited, because etcd then uses Go's HTTP/2 server, which
    // has no such limit.
    enforcePingsOverTls: separateHttp,
    onPlainRequest,
    plainRequestsWithoutTls: true,
    plainInParts: isPassedInParts,
  });
}

/**
 * Logs etcd's line about a slow unary call. The request's content and its number of keys are not known here.
 */
function slowUnaryLine(logger: NodeLogger): CallHost["slowUnary"] {
  return (call, millis, responseBytes) =>
    logger.warn("request stats", {
      "start time": new Date(Date.now() - millis).toISOString(),
      "time spent": goDuration(millis),
      remote: call.peer.remoteAddress,
      "response type": call.route.path,
      "request count": -1,
      "request size": call.requestBytes,
      "response count": -1,
      "response size": responseBytes,
      "request content": "",
    });
}

/** Returns the limit of connections per listener. Like etcd, refuses to start if the limit is 0. */
function checkedConnectionsMax(): number {
  const limit = connectionLimit(fileDescriptorLimit());
  if (!limit.ok) throw new StartError(limit.error, limit.fields);
  return limit.connectionsMax;
}

function httpOptions(options: ClientEdgeOptions, gateway: Gateway): HttpOptions {
  const { config, member, metrics, processMetrics, logger, args } = options;
  return {
    source: healthSource(member),
    logger: logger.named("server/http/health.ts"),
    metrics,
    processMetrics: {
      ...processMetrics,
      scrapeStarted: () => {
        member.replica.rangeTimer.settle();
        processMetrics.scrapeStarted();
      },
    },
    corsOrigins: config.corsOrigins,
    hostWhitelist: config.hostWhitelist,
    clientCertAuth: config.clientTls.clientCertAuth,
    enablePprof: config.enablePprof,
    enableGrpcGateway: config.enableGrpcGateway,
    gateway: gateway.handle,
    args,
  };
}
