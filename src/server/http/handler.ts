// HTTP endpoints of a member: the paths of each kind of listener, and the checks before them (host whitelist,
// CORS).
import type { IncomingMessage, ServerResponse } from "node:http";
import { gzip } from "node:zlib";
import { SERVER_VERSION } from "../../base/version.ts";
import { socketOf } from "../../node/http1/connection.ts";
import type { RequestHandler } from "../../node/http1/server.ts";
import type { ProcessMetrics } from "../../node/metrics/process.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import {
  checkMethod,
  cleanPath,
  type Handler,
  parseQuery,
  send,
  sendError,
  sendJson,
  sendNotFound,
  sendRedirect,
} from "../../node/net/http-reply.ts";
import { peerCommonName } from "../../node/tls/peer-certificate.ts";
import type { Logger } from "../../ports/logger.ts";
import { debugVarsHandler } from "./debug-vars.ts";
import { healthHandlers } from "./health.ts";
import type { HealthSource } from "./health-source.ts";
import { pprofHandlers } from "./pprof.ts";

export type GatewayHandler = (request: IncomingMessage, response: ServerResponse, path: string) => void;

export type HttpOptions = {
  readonly source: HealthSource;
  readonly logger: Logger;
  readonly metrics: MetricsRegistry;
  readonly processMetrics: ProcessMetrics | undefined;
  /** Every origin is allowed if this is empty or contains "*". */
  readonly corsOrigins: ReadonlySet<string>;
  /** Every host is allowed if this is empty or contains "*". Only checked for plain HTTP. */
  readonly hostWhitelist: ReadonlySet<string>;
  readonly clientCertAuth: boolean;
  readonly enablePprof: boolean;
  readonly enableGrpcGateway: boolean;
  /** The JSON gateway. Gets requests whose path begins with /v3/, and their decoded path. */
  readonly gateway: GatewayHandler;
  /** The command line, program first. */
  readonly args: readonly string[];
};

/** All endpoints, for --listen-client-urls and --listen-client-http-urls. */
export function createClientHandler(options: HttpOptions): RequestHandler {
  const handlers = healthHandlers(options);
  handlers.set("/metrics", metricsHandler(options));
  handlers.set("/version", versionHandler(options.source));
  handlers.set("/debug/vars", debugVarsHandler(options.source, options.args));
  if (options.enablePprof)
    for (const [path, handler] of pprofHandlers(options.args)) handlers.set(path, handler);
  const gateway = options.enableGrpcGateway ? options.gateway : undefined;
  return (request, response) => {
    const url = splitTarget(request);
    if (url === undefined) return sendBadRequest(response);
    if (url.path.startsWith("/v3beta/")) url.path = `/v3/${url.path.slice("/v3beta/".length)}`;
    if (!admit(options, request, response, url.path)) return;
    // Go's mux redirects to a path that ends with a slash.
    const isGateway = gateway !== undefined && /^\/v3(\/|$)/.test(url.path);
    if (redirect(request, response, url, isGateway && url.path === "/v3" ? "/v3/" : cleanPath(url.path)))
      return;
    if (isGateway) gateway(request, response, url.path);
    else route(handlers, request, response, url);
  };
}

/** Only /metrics and the health paths, for --listen-metrics-urls. No whitelist and no CORS, like etcd. */
export function createMetricsHandler(options: HttpOptions): RequestHandler {
  const handlers = healthHandlers(options);
  handlers.set("/metrics", metricsHandler(options));
  return pathHandler(handlers);
}

/** Serves these paths, and no others. */
export function pathHandler(handlers: ReadonlyMap<string, Handler>): RequestHandler {
  return (request, response) => {
    const url = splitTarget(request);
    if (url === undefined) sendBadRequest(response);
    else if (!redirect(request, response, url, cleanPath(url.path))) route(handlers, request, response, url);
  };
}

type Target = {
  path: string;
  readonly rawQuery: string;
};

/** Returns the decoded path and the query, or undefined for an invalid escape or a control character. */
function splitTarget(request: IncomingMessage): Target | undefined {
  const target = (request.url ?? "/").replace(/^https?:\/\/[^/?#]*/i, "");
  if (/[^ -~\x80-\xff]/.test(target)) return undefined;
  const at = target.indexOf("?");
  const rawPath = (at < 0 ? target : target.slice(0, at)) || "/";
  const rawQuery = at < 0 ? "" : target.slice(at + 1);
  try {
    return { path: decodeURIComponent(rawPath), rawQuery };
  } catch {
    return undefined;
  }
}

function sendBadRequest(response: ServerResponse): void {
  response.setHeader("Connection", "close");
  response.setHeader("Content-Type", "text/plain; charset=utf-8");
  send(response, 400, "400 Bad Request");
}

/** Redirects the request if its path is not the canonical one. Returns true if a response was sent. */
function redirect(request: IncomingMessage, response: ServerResponse, url: Target, path: string): boolean {
  if (path === url.path || request.method === "CONNECT") return false;
  sendRedirect(request, response, encodeURI(path) + (url.rawQuery === "" ? "" : `?${url.rawQuery}`));
  return true;
}

function route(
  handlers: ReadonlyMap<string, Handler>,
  request: IncomingMessage,
  response: ServerResponse,
  url: Target,
): void {
  const handler =
    handlers.get(url.path) ??
    (url.path.startsWith("/debug/pprof/") ? handlers.get("/debug/pprof/") : undefined);
  if (handler === undefined) sendNotFound(response);
  else handler(request, response, parseQuery(url.rawQuery));
}

/** Checks that apply to all paths. Returns false if a response was already sent. */
function admit(
  options: HttpOptions,
  request: IncomingMessage,
  response: ServerResponse,
  path: string,
): boolean {
  const socket = socketOf(request);
  const secure = "encrypted" in socket;
  const host =
    secure || allows(options.hostWhitelist, "*") ? undefined : hostname(request.headers.host ?? "");
  if (host !== undefined && !options.hostWhitelist.has(host)) {
    options.logger.warn("rejecting HTTP request to prevent DNS rebinding attacks", { host });
    sendError(response, 421, rebindingText(host));
    return false;
  }
  const guarded = options.clientCertAuth && options.enableGrpcGateway && path.startsWith("/v3/");
  if (secure && guarded && options.source.authEnabled() && (peerCommonName(socket) ?? "") !== "") {
    const ignored =
      "CommonName of client sending a request against gateway will be ignored and not used as expected";
    sendError(response, 400, ignored);
    return false;
  }
  const origin = request.headers.origin ?? "";
  if (allows(options.corsOrigins, "*")) addCors(response, "*");
  else if (allows(options.corsOrigins, origin)) addCors(response, origin);
  if (request.method !== "OPTIONS") return true;
  send(response, 200, "");
  return false;
}

function allows(list: ReadonlySet<string>, name: string): boolean {
  return list.size === 0 || list.has("*") || list.has(name);
}

function addCors(response: ServerResponse, origin: string): void {
  response.setHeader("Access-Control-Allow-Headers", "accept, content-type, authorization");
  response.setHeader("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE");
  response.setHeader("Access-Control-Allow-Origin", origin);
}

/** The host of Go's net.SplitHostPort, or the whole text if it has no port. */
function hostname(host: string): string {
  return /^\[([^\]]*)\]:\d*$/.exec(host)?.[1] ?? /^([^:[\]]*):[^:]*$/.exec(host)?.[1] ?? host;
}

function rebindingText(host: string): string {
  return `
etcd received your request, but the Host header was unrecognized.

To fix this, choose one of the following options:
- Enable TLS, then any HTTPS request will be allowed.
- Add the hostname you want to use to the whitelist in settings.
  - e.g. etcd --host-whitelist ${JSON.stringify(host)}

This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).
`;
}

function versionHandler(source: HealthSource): Handler {
  return (request, response) => {
    if (!checkMethod("GET", request, response)) return;
    const versions = {
      etcdserver: SERVER_VERSION,
      etcdcluster: source.clusterVersion() ?? "not_decided",
      storage: source.storageVersion() ?? "unknown",
    };
    sendJson(response, 200, JSON.stringify(versions));
  };
}

const METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";

/**
 * Serves /metrics for any HTTP method, like promhttp. Compression runs in the thread pool. The dashboard uses `?peek`,
 * which does not reset per-scrape metrics.
 */
export function metricsHandler(options: Pick<HttpOptions, "metrics" | "processMetrics">): Handler {
  return (request, response) => {
    options.processMetrics?.scrapeStarted();
    const text = options.metrics.text(request.url?.endsWith("?peek"));
    options.processMetrics?.scrapeEnded();
    response.setHeader("Content-Type", METRICS_TYPE);
    if (!acceptsGzip(request)) {
      send(response, 200, text);
      return;
    }
    gzip(text, { level: 1 }, (error, compressed) => {
      if (error !== null) {
        sendError(response, 500, `An error has occurred while serving metrics:\n\n${error.message}`);
        return;
      }
      response.setHeader("Content-Encoding", "gzip");
      send(response, 200, compressed);
    });
  };
}

function acceptsGzip(request: IncomingMessage): boolean {
  const accepted = request.headers["accept-encoding"];
  return typeof accepted === "string" && /(^|,)\s*gzip\s*(;\s*q=(?!0(\.0*)?\s*(,|$))|,|$)/.test(accepted);
}
