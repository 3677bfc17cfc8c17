// `etcd grpc-proxy start`: a gRPC server whose methods forward to the cluster. This file only connects the parts.

import { utf8ToBytes } from "../../base/bytes.ts";
import { errorText } from "../../base/error-text.ts";
import type { Code } from "../../base/errors.ts";
import { HeldMemory } from "../../base/held-memory.ts";
import { splitHostPort } from "../../base/host-port.ts";
import type { CommandSpec, Invocation } from "../../cli/command.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { sleep } from "../../client/clock.ts";
import { Namespace } from "../../client/services/namespace.ts";
import { ServiceClient } from "../../client/services/service-client.ts";
import type { TlsOptions } from "../../client/transport/secure-context.ts";
import { listenAddress } from "../../config/listening.ts";
import { nodeClock } from "../../node/clock.ts";
import { createHttpServer, type RequestHandler } from "../../node/http1/server.ts";
import { probeInternals } from "../../node/internals.ts";
import { Listener } from "../../node/listener/listener.ts";
import { createLogger, DEFAULT_LOGGING, type NodeLogger } from "../../node/logger/logger.ts";
import { GrpcMetrics } from "../../node/metrics/grpc.ts";
import { registerProcessMetrics } from "../../node/metrics/process.ts";
import { MetricsRegistry } from "../../node/metrics/registry.ts";
import { limitReporter } from "../../node/net/limit-reporter.ts";
import { parseUrl } from "../../node/net/urls.ts";
import { notifySystemd } from "../../node/process/sd-notify.ts";
import { handleSignals, handleUncaught } from "../../node/process/signals.ts";
import { plainBridge } from "../embed/plain-bridge.ts";
import type { GrpcCall } from "../grpc/call.ts";
import { GrpcServer } from "../grpc/server.ts";
import { discover } from "./discover.ts";
import { flagProblem, GRPC_PROXY_FLAGS } from "./grpc-proxy-flags.ts";
import { clusterTls, type ListenTls, listenTls } from "./grpc-proxy-tls.ts";
import { proxyHandler } from "./http.ts";
import { type ProxiedMethods, proxiedMethods } from "./methods.ts";
import { proxyMembers, type Registration, register } from "./registration.ts";
import { Upstream } from "./upstream.ts";

/** grpc-go's default, which etcd's proxy keeps. */
const RECEIVE_BYTES_MAX = 4 * 1024 * 1024;
/** Time that running calls get to finish when the proxy stops. */
const DRAIN_MILLIS = 1000;
/** Timeout for removing the proxy's registration. If the cluster does not respond, the lease expires by itself. */
const DEREGISTER_MILLIS_MAX = 1000;

export const GRPC_PROXY: CommandSpec = {
  use: "grpc-proxy <subcommand>",
  short: "grpc-proxy related command",
  commands: [{ use: "start", short: "start the grpc proxy", flags: GRPC_PROXY_FLAGS, run: startGrpcProxy }],
};

async function startGrpcProxy({ flags, output }: Invocation): Promise<void> {
  const refuse = (text: string): never => {
    output.err(`${text}\n`);
    return process.exit(1);
  };
  const problem = flagProblem(flags);
  if (problem !== undefined) return refuse(problem);
  const level = flags.bool("debug") ? "debug" : "info";
  const logger = createLogger({ ...DEFAULT_LOGGING, level }, "server/proxy/grpc-proxy.ts");
  handleUncaught(logger);
  try {
    const proxy = await GrpcProxy.start(flags, logger);
    logger.info("started gRPC proxy", { address: flags.string("listen-addr") });
    notifySystemd(logger);
    handleSignals(logger, () => proxy.close());
  } catch (error) {
    refuse(errorText(error));
  }
}

class GrpcProxy {
  readonly #server: GrpcServer;
  readonly #listeners: readonly Listener[];
  readonly #release: () => Promise<void>;

  private constructor(server: GrpcServer, listeners: readonly Listener[], release: () => Promise<void>) {
    this.#server = server;
    this.#listeners = listeners;
    this.#release = release;
  }

  static async start(flags: FlagSet, logger: NodeLogger): Promise<GrpcProxy> {
    const tls = clusterTls(flags, logger);
    const own = await listenTls(flags, logger);
    const cluster = await connectCluster(flags, tls, logger);
    const { client, upstream, registration } = cluster;
    const metrics = new MetricsRegistry();
    const processMetrics = registerProcessMetrics(metrics);
    await probeInternals(logger, metrics, own !== undefined);
    const isAdvertised = registration.address !== "";
    const methods = proxiedMethods({
      upstream,
      namespace: namespaceOf(flags),
      isOrdered: flags.bool("experimental-serializable-ordering"),
      memberList: isAdvertised ? proxyMembers(registration) : undefined,
    });
    registerProxyMetrics(metrics, methods);
    const proxyClient = isAdvertised ? ownClient(registration.address, own) : undefined;
    const handler = proxyHandler({
      client,
      proxyClient,
      tls,
      metrics,
      processMetrics,
      enablePprof: flags.bool("enable-pprof"),
    });
    const server = grpcServer(flags, methods, metrics, handler, logger, processMetrics.turnEnded);
    const listeners = await listen(flags, own, server, handler, { logger, metrics });
    const stop = new AbortController();
    const registered = registration.prefix === "" ? Promise.resolve() : register(registration, stop.signal);
    return new GrpcProxy(server, listeners, async () => {
      stop.abort();
      await Promise.race([registered, sleep(DEREGISTER_MILLIS_MAX)]);
      cluster.close();
      proxyClient?.close();
      processMetrics.stop();
    });
  }

  async close(): Promise<void> {
    for (const listener of this.#listeners) listener.close();
    await this.#server.drain(DRAIN_MILLIS);
    await this.#release();
  }
}

function namespaceOf(flags: FlagSet): Namespace | undefined {
  const prefix = flags.string("namespace");
  return prefix === "" ? undefined : new Namespace(utf8ToBytes(prefix));
}

type Cluster = {
  readonly client: ServiceClient;
  readonly upstream: Upstream;
  readonly registration: Registration;
  close(): void;
};

async function connectCluster(
  flags: FlagSet,
  tls: TlsOptions | undefined,
  logger: NodeLogger,
): Promise<Cluster> {
  const found = await discover({
    domain: flags.string("discovery-srv"),
    serviceName: flags.string("discovery-srv-name"),
    trustedCaFile: flags.string("cacert"),
    insecure: flags.bool("insecure-discovery"),
    logger,
  });
  const endpoints = found.length > 0 ? found.map(({ endpoint }) => endpoint) : flags.strings("endpoints");
  const common = {
    endpoints,
    keepaliveTimeMillis: flags.durationMillis("dial-keepalive-time"),
    keepaliveTimeoutMillis: flags.durationMillis("dial-keepalive-timeout"),
  };
  const client = new ServiceClient({ ...common, ...(tls === undefined ? {} : { tls }) });
  const clock = nodeClock();
  const upstream = new Upstream({
    ...common,
    tls,
    pingsWithoutCalls: flags.bool("permit-without-stream"),
    sendBytesMax: flags.number("max-send-bytes") || Number.POSITIVE_INFINITY,
    receiveBytesMax: flags.number("max-recv-bytes") || Number.POSITIVE_INFINITY,
    now: () => clock.now(),
  });
  const stopSync = syncEndpoints(
    flags.durationMillis("endpoints-auto-sync-interval"),
    client,
    upstream,
    logger,
  );
  const prefix = flags.string("resolver-prefix");
  const registration: Registration = {
    client,
    address: flags.string("advertise-client-url"),
    prefix: prefix === "" ? "" : flags.string("namespace") + prefix,
    ttlSeconds: flags.number("resolver-ttl"),
    logger,
  };
  const close = (): void => {
    stopSync();
    client.close();
    upstream.close();
  };
  return { client, upstream, registration, close };
}

/** Follows the client URLs that the cluster's members advertise. Returns a function that stops the syncing. */
function syncEndpoints(
  intervalMillis: number,
  client: ServiceClient,
  upstream: Upstream,
  logger: NodeLogger,
): () => void {
  let logged = "";
  const logChange = (): void => {
    const endpoints = [...client.endpoints].sort();
    // grpc-go's message, which tools wait for in the log of etcd's proxy.
    if (String(endpoints) !== logged) logger.info("Resolver state updated", { endpoints });
    logged = String(endpoints);
  };
  logChange();
  if (intervalMillis <= 0) return () => undefined;
  const timer = setInterval(() => {
    client.sync({ timeoutMillis: intervalMillis }).then(
      async () => {
        await upstream.channel.learnEndpoints(client.endpoints);
        logChange();
        logger.debug("set etcd endpoints by autoSync", { endpoints: client.endpoints });
      },
      // The endpoints stay as they are until the cluster responds.
      (error: unknown) => logger.info("Auto sync endpoints failed.", { error: errorText(error) }),
    );
  }, intervalMillis);
  return () => clearInterval(timer);
}

function ownClient(address: string, own: ListenTls | undefined): ServiceClient {
  return new ServiceClient({ endpoints: [address], ...(own === undefined ? {} : { tls: own.client }) });
}

function registerProxyMetrics(metrics: MetricsRegistry, { reads, watches }: ProxiedMethods): void {
  const gauge = (name: string, read: () => number): void => metrics.observed("gauge", name, "", read);
  gauge("etcd_grpc_proxy_cache_hits_total", () => reads.shared);
  gauge("etcd_grpc_proxy_cache_misses_total", () => reads.forwarded);
  gauge("etcd_grpc_proxy_cache_keys_total", () => reads.running);
  gauge("etcd_grpc_proxy_watchers_coalescing_total", () => watches.savedWatches);
  const name = "etcd_grpc_proxy_events_coalescing_total";
  metrics.observed("counter", name, "", () => watches.savedResponses);
}

function grpcServer(
  flags: FlagSet,
  methods: ProxiedMethods,
  metrics: MetricsRegistry,
  handler: RequestHandler,
  logger: NodeLogger,
  onTurnEnded: () => void,
): GrpcServer {
  const minTimeMs = flags.durationMillis("grpc-keepalive-min-time");
  return new GrpcServer({
    methods: methods.table,
    memory: new HeldMemory({}, limitReporter(logger, metrics)),
    methodStats: new GrpcMetrics(metrics, false).method,
    clock: nodeClock(onTurnEnded),
    maxReceiveBytes: RECEIVE_BYTES_MAX,
    maxConcurrentStreams: flags.number("max-concurrent-streams"),
    pingLimits: minTimeMs > 0 ? { minTimeMs, permitWithoutStream: false } : undefined,
    keepaliveIntervalMs: flags.durationMillis("grpc-keepalive-interval"),
    keepaliveTimeoutMs: flags.durationMillis("grpc-keepalive-timeout"),
    onPlainRequest: plainBridge(handler),
    plainRequestsWithoutTls: true,
    ...(flags.bool("experimental-enable-grpc-logging") ? { onHandled: callLine(logger) } : {}),
  });
}

/** Logs each call without its content, which may be secret. */
function callLine(logger: NodeLogger): (call: GrpcCall, code: Code, responseBytes: number) => void {
  return (call, code, responseBytes) => {
    const [, service = "", method = ""] = call.route.path.split("/");
    logger.info("finished call", {
      "grpc.service": service,
      "grpc.method": method,
      "grpc.code": code,
      "peer.address": call.peer.remoteAddress,
      "request size": call.requestBytes,
      "response size": responseBytes,
    });
  };
}

async function listen(
  flags: FlagSet,
  own: ListenTls | undefined,
  server: GrpcServer,
  handler: RequestHandler,
  { logger, metrics }: { logger: NodeLogger; metrics: MetricsRegistry },
): Promise<readonly Listener[]> {
  const { onLimit, unfinished: account } = server.memory;
  const http = createHttpServer(handler, { onLimit, account });
  const onHttp1 = (socket: object): void => void http.emit("connection", socket);
  const text = flags.string("listen-addr");
  const address = splitHostPort(text);
  if (address.problem !== undefined) throw new Error(`listen tcp: ${address.problem}`);
  const main = await Listener.open({
    address: { kind: "tcp", host: address.host, port: address.port },
    tls: own?.context,
    onHttp2: (socket, head) => server.accept(socket, head),
    onHttp1,
    account,
    metrics,
    logger,
  });
  logger.info("listening for gRPC proxy client requests", { address: text });
  const metricsText = flags.string("metrics-addr");
  if (metricsText === "") return [main];
  const url = parseUrl(metricsText);
  if (!url.ok) throw new Error(`cannot parse "${metricsText}"`);
  const isSecure = url.value.scheme === "https" || url.value.scheme === "unixs";
  const second = await Listener.open({
    address: listenAddress(url.value),
    tls: isSecure ? own?.context : undefined,
    onHttp2: undefined,
    onHttp1,
    account,
    metrics,
    endpoint: "metrics",
    logger,
  });
  logger.info("gRPC proxy listening for metrics", { address: metricsText });
  return [main, second];
}
