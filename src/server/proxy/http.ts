// HTTP endpoints of the gRPC proxy: /metrics and /health report on the cluster, /proxy/metrics and /proxy/health on the
// proxy itself.
import { get, type IncomingMessage, type RequestOptions, type ServerResponse } from "node:http";
import { errors } from "../../base/errors.ts";
import { joinHostPort } from "../../base/host-port.ts";
import { RpcError } from "../../client/errors.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { parseEndpoint } from "../../client/transport/endpoint.ts";
import { connectSecurely, type TlsOptions } from "../../client/transport/secure-context.ts";
import { httpAgent } from "../../node/dns/http-agent.ts";
import type { RequestHandler } from "../../node/http1/server.ts";
import type { ProcessMetrics } from "../../node/metrics/process.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import { exceptionHandlerOf } from "../../node/net/containment.ts";
import { checkMethod, type Handler, send, sendError, sendText } from "../../node/net/http-reply.ts";
import { metricsHandler, pathHandler } from "../http/handler.ts";
import { pprofHandlers } from "../http/pprof.ts";

const READ_MILLIS_MAX = 1000;
const WATCH_MILLIS_MAX = 3000;
const METRICS_MILLIS_MAX = 5000;
/** The content type with which etcd's proxy sends the cluster's metrics. */
const METRICS_TYPE = "text/plain; version=0.0.4";

/** Any of these errors shows that the cluster has responded. */
const REFUSALS = [errors.permissionDenied, errors.userEmpty, errors.invalidAuthToken];

export type ProxyHttpOptions = {
  /** A client of the cluster. */
  readonly client: ServiceClient;
  /** A client that connects to the proxy's own advertised address; undefined if it has none. */
  readonly proxyClient: ServiceClient | undefined;
  readonly tls: TlsOptions | undefined;
  readonly metrics: MetricsRegistry;
  readonly processMetrics: ProcessMetrics;
  readonly enablePprof: boolean;
};

export function proxyHandler(options: ProxyHttpOptions): RequestHandler {
  const { client, proxyClient, enablePprof } = options;
  const handlers = new Map<string, Handler>([
    [
      "/metrics",
      (request, response) => void sendClusterMetrics(options, response).catch(exceptionHandlerOf(request)),
    ],
    ["/health", healthHandler(() => clusterProblem(client))],
    ["/proxy/metrics", metricsHandler(options)],
    ["/proxy/health", healthHandler(() => proxyProblem(proxyClient))],
    ...(enablePprof ? pprofHandlers(process.argv.slice(1)) : []),
  ]);
  return pathHandler(handlers);
}

function healthHandler(problemOf: () => Promise<string>): Handler {
  return (request, response) => {
    if (!checkMethod("GET", request, response)) return;
    void problemOf()
      .then((reason) => {
        if (reason === "") sendText(response, `{"health":"true","reason":""}`);
        else sendError(response, 503, `{"health":"false","reason":${JSON.stringify(reason)}}`);
      })
      .catch(exceptionHandlerOf(request));
  };
}

/** Returns "" if the cluster serves a linearizable read. */
async function clusterProblem(client: ServiceClient): Promise<string> {
  try {
    await client.kv.get("a", { timeoutMillis: READ_MILLIS_MAX });
    return "";
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    return REFUSALS.some((refusal) => error.is(refusal)) ? "" : `GET ERROR:${error.message}`;
  }
}

async function proxyProblem(client: ServiceClient | undefined): Promise<string> {
  if (client === undefined) return "no connection to proxy";
  const problem = await clusterProblem(client);
  if (problem !== "") return problem;
  const watcher = client.watch("a", { progressNotify: true });
  const timer = setTimeout(() => watcher.cancel(), WATCH_MILLIS_MAX);
  try {
    client.requestProgress();
    const { done } = await watcher.next();
    return done === true ? "WATCH TIMEOUT" : "";
  } finally {
    clearTimeout(timer);
    watcher.cancel();
  }
}

/** Passes on the metrics of the first endpoint that responds. */
async function sendClusterMetrics(
  { client, tls }: ProxyHttpOptions,
  response: ServerResponse,
): Promise<void> {
  for (const endpoint of client.endpoints) {
    const text = await fetchMetrics(endpoint, tls);
    if (text === undefined) continue;
    response.setHeader("Content-Type", METRICS_TYPE);
    send(response, 200, text);
    return;
  }
  sendError(response, 500, "Internal server error");
}

function fetchMetrics(text: string, tls: TlsOptions | undefined): Promise<Buffer | undefined> {
  const endpoint = parseEndpoint(text);
  const isSecure = endpoint.tls === "required" || (endpoint.tls === "optional" && tls !== undefined);
  const { host, port, path: socketPath } = endpoint;
  const where: RequestOptions = socketPath !== "" ? { socketPath } : { host, port, setHost: true };
  const url = new URL(`https://${joinHostPort(host === "" ? "localhost" : host, port)}`);
  // Node ignores `createConnection` if the request has an agent.
  const transport: RequestOptions = isSecure
    ? { createConnection: () => connectSecurely(url, tls) }
    : { agent: httpAgent() };
  return new Promise((resolve) => {
    const collect = (response: IncomingMessage): void => {
      const chunks: Buffer[] = [];
      response.on("data", (chunk: Buffer) => chunks.push(chunk));
      response.on("end", () => resolve(response.statusCode === 200 ? Buffer.concat(chunks) : undefined));
      response.on("error", () => resolve(undefined));
    };
    const options = { ...where, ...transport, path: "/metrics", timeout: METRICS_MILLIS_MAX };
    const request = get(options, collect);
    request.on("timeout", () => request.destroy());
    request.on("error", () => resolve(undefined));
  });
}
