// The client-facing side of the server: the gRPC and HTTP servers behind the sockets of all client and metrics
// URLs. It must be opened after the member is opened, and closed before the member is closed.

import type { Socket } from "node:net";
import { goDuration } from "../../base/go/duration.ts";
import type { HeldMemory } from "../../base/held-memory.ts";
import type { Config } from "../../config/config.ts";
import { listenTargets } from "../../config/listening.ts";
import type { Member } from "../../member/member.ts";
import { publish } from "../../member/membership/publish.ts";
import { Listener } from "../../node/listener/listener.ts";
import type { NodeLogger } from "../../node/logger/logger.ts";
import { GrpcMetrics } from "../../node/metrics/grpc.ts";
import type { ProcessMetrics } from "../../node/metrics/process.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import { urlTexts } from "../../node/net/urls.ts";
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
import { ClientListeners, type Handlers } from "./client-listeners.ts";
import { healthSource } from "./health-source.ts";
import { isPassedInParts, plainBridge } from "./plain-bridge.ts";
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
  /** The sockets, if they were created before the member. */
  readonly listeners?: ClientListeners;
  /** For fault injection: replaces methods, and is called for every connection. */
  readonly intercept?: { methods(table: MethodTable): MethodTable; connection(socket: Socket): void };
};

type Shared = GatewayOptions & Pick<GrpcServerOptions, "clock">;

export class ClientEdge {
  readonly grpc: GrpcServer;
  readonly gateway: Gateway;
  readonly #options: ClientEdgeOptions;
  readonly #listeners: ClientListeners;
  readonly #handlers: Handlers;

  /** Throws a StartError if the file descriptor limit leaves no descriptors for connections. */
  constructor(options: ClientEdgeOptions) {
    this.#options = options;
    const { config, member, intercept } = options;
    this.#listeners =
      options.listeners ?? new ClientListeners({ ...options, onConnection: intercept?.connection });
    const separateHttp = config.listenClientHttpUrls.length > 0;
    const shared = sharedByProtocols(options);
    member.replica.counters.onLimit = shared.memory.onLimit;
    this.gateway = new Gateway(shared);
    const http = httpOptions(options, this.gateway);
    const client = createClientHandler(http);
    this.grpc = grpcServer(options, shared, separateHttp, separateHttp ? undefined : plainBridge(client));
    this.#handlers = {
      client,
      metrics: createMetricsHandler(http),
      grpc: (socket, head) => this.grpc.accept(socket, head),
    };
    member.batchReplied.add(() => this.grpc.flush());
    member.leaderWatch.onLeaderless = () => this.grpc.drainClients();
    const { conditions } = member.replica;
    conditions.changed.add(() => {
      if (conditions.refusal !== undefined) this.grpc.drainClients();
    });
  }

  /** Rejects if an address cannot be bound. close() must still be called in that case. */
  listen(): Promise<void> {
    const { conditions, membership } = this.#options.member.replica;
    // Hold client connections until a new member has joined, because scripts treat any response as proof of joining. A
    // member that is rebuilding has nothing to serve either, but must not be restarted for that.
    const hasJoined = (membership.local?.clientUrls.length ?? 0) > 0;
    const holds = hasJoined ? "nothing" : "all";
    this.#listeners.serve(this.#handlers, conditions.has("rebuilding") ? "all but liveness probes" : holds);
    return this.#listeners.open();
  }

  /** The bound ports of --listen-client-urls, in order and without duplicates; 0 for unix sockets. */
  get clientPorts(): number[] {
    return this.#listeners.clients.flatMap(({ listener, traffic }) =>
      traffic === "http" ? [] : [listener.port],
    );
  }

  /** --advertise-client-urls, with port 0 replaced by the port that the system chose. */
  get advertisedUrls(): string[] {
    const chosen = this.#listeners.clients.filter(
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
    this.#listeners.release();
  }

  /** Logs the startup lines that external tools wait for before they connect. */
  announce(logger: NodeLogger): void {
    for (const { listener, target, traffic } of this.#listeners.clients) {
      const fields = { traffic, address: listener.address };
      logger.info("ready to serve client requests");
      if (target.plain)
        logger.info("serving client traffic insecurely; this is strongly discouraged!", fields);
      if (target.secure) logger.info("serving client traffic securely", fields);
    }
  }

  async close(): Promise<void> {
    await this.#listeners.close();
    this.gateway.close();
    await this.grpc.drain(DRAIN_MILLIS);
    this.#listeners.closeHttpConnections();
  }
}

/** Rejects if an address for clients or metrics is already in use. */
export async function probeAddresses(config: Config): Promise<void> {
  for (const urls of [config.listenClientUrls, config.listenClientHttpUrls, config.listenMetricsUrls])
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
    logger.write("warn", "request stats", () => ({
      "start time": new Date(Date.now() - millis).toISOString(),
      "time spent": goDuration(millis),
      remote: call.peer.remoteAddress,
      "response type": call.route.path,
      "request count": -1,
      "request size": call.requestBytes,
      "response count": -1,
      "response size": responseBytes,
      "request content": "",
    }));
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
