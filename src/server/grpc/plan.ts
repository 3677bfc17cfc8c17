// Decides from the header list how a request is handled: its method and timeout, or an error. The result is cached in
// head.route, so a repeated header block is checked once. Error messages and the order of checks are grpc-go's
// (http2_server.go operateHeaders, server.go handleStream).
import { Code, type EtcdError, errors, etcdError } from "../../base/errors.ts";
import { FieldKind } from "../../node/http2/header-field.ts";
import type { Method, MethodTable } from "../../ports/call.ts";
import type { Counter } from "../../ports/metrics.ts";
import type { RequestHead } from "../http2/request-head.ts";
import { type ClientRequests, type MethodStats, type MethodStatsSource, uncountedClients } from "./stats.ts";
import { quote, unknownMethod } from "./status.ts";
import { parseTimeout } from "./timeout.ts";

export class Route {
  readonly path: string;
  readonly method: Method;
  readonly bidi: boolean;
  readonly stats: MethodStats;
  constructor(path: string, method: Method, stats: MethodStats) {
    this.path = path;
    this.method = method;
    this.bidi = method.kind === "bidi";
    this.stats = stats;
  }
}

export type Routes = {
  readonly byPath: ReadonlyMap<string, Route>;
  readonly services: ReadonlySet<string>;
  readonly clientRequests: ClientRequests;
};

export function routesOf(
  table: MethodTable,
  stats: MethodStatsSource,
  clientRequests: ClientRequests = uncountedClients,
): Routes {
  const byPath = new Map<string, Route>();
  const services = new Set<string>();
  for (const [path, method] of table) {
    byPath.set(path, new Route(path, method, stats(path, method.kind)));
    services.add(path.slice(1, path.lastIndexOf("/")));
  }
  return { byPath, services, clientRequests };
}

export class Plan {
  /** Undefined if the request is rejected with `error`. */
  readonly route: Route | undefined;
  /** Infinity without a timeout. */
  readonly timeoutMs: number;
  /** Requests may be compressed with gzip, the only encoding that we support. */
  readonly gzip: boolean;
  /** The error of a rejected request. */
  readonly error: EtcdError | undefined;
  readonly httpStatus: number;
  /** True if this is not a gRPC request. It goes to the plain HTTP handler, if there is one. */
  readonly plain: boolean;
  /** Counts requests of this kind and client version. Looked up once, so that counting costs one addition. */
  readonly requests: Counter | undefined;
  constructor(
    route: Route | undefined,
    timeoutMs: number,
    gzip: boolean,
    error: EtcdError | undefined,
    httpStatus: number,
    plain: boolean,
    requests?: Counter,
  ) {
    this.route = route;
    this.timeoutMs = timeoutMs;
    this.gzip = gzip;
    this.error = error;
    this.httpStatus = httpStatus;
    this.plain = plain;
    this.requests = requests;
  }
}

function refuse(error: EtcdError, httpStatus: number): Plan {
  return new Plan(undefined, Number.POSITIVE_INFINITY, false, error, httpStatus, false);
}

/** application/grpc, alone or with a subtype or parameters. */
function isGrpc(contentType: string | undefined): boolean {
  if (contentType === "application/grpc") return true;
  if (contentType === undefined) return false;
  return /^application\/grpc([+;]|$)/.test(contentType.toLowerCase());
}

/** Offset of the first invalid base64 character, or -1. */
function badBase64(value: string): number {
  const bad = value.search(/[^A-Za-z0-9+/=]/);
  if (bad >= 0) return bad;
  const bare = value.replace(/={1,2}$/, "");
  if (bare.includes("=")) return bare.indexOf("=");
  if (bare.length % 4 === 1) return bare.length;
  return bare.length !== value.length && value.length % 4 !== 0 ? value.length : -1;
}

function badMetadata(head: RequestHead): EtcdError | undefined {
  for (const field of head.fields) {
    if (!field.name.endsWith("-bin")) continue;
    const bad = badBase64(field.value);
    if (bad < 0) continue;
    const reason = `illegal base64 data at input byte ${bad}`;
    return etcdError(
      Code.Internal,
      `malformed binary metadata ${quote(field.value)} in header ${quote(field.name)}: ${reason}`,
    );
  }
  return undefined;
}

/**
 * gRFC A41 requires a request to name its host exactly once. Two :authority headers are already rejected as malformed
 * HTTP/2.
 */
function severalHosts(authorities: number, hosts: number): EtcdError {
  const counts = `num values of :authority: ${authorities}, num values of host: ${hosts}`;
  return etcdError(Code.Internal, `${counts}, both must only have 1 value as per HTTP/2 spec`);
}

const NO_HOST = etcdError(Code.Internal, "no host or :authority header present");

export function planRequest(head: RequestHead, routes: Routes): Plan {
  if (!isGrpc(head.contentType)) {
    const error = etcdError(
      Code.InvalidArgument,
      `invalid gRPC request content-type ${quote(head.contentType ?? "")}`,
    );
    return new Plan(undefined, Number.POSITIVE_INFINITY, false, error, 415, true);
  }
  const authorities = head.authority === undefined ? 0 : 1;
  const hosts = head.fields.filter((field) => field.kind === FieldKind.Host).length;
  if (hosts > 1) return refuse(severalHosts(authorities, hosts), 400);
  const timeout = head.timeout === undefined ? Number.POSITIVE_INFINITY : parseTimeout(head.timeout);
  if (typeof timeout !== "number") return refuse(timeout, 400);
  const metadata = badMetadata(head);
  if (metadata !== undefined) return refuse(metadata, 400);
  if (authorities + hosts === 0) return refuse(NO_HOST, 400);
  if (head.method !== "POST") {
    const text = `Received a HEADERS frame with :method ${quote(head.method)} which should be POST`;
    return refuse(etcdError(Code.Internal, text), 405);
  }
  const route = routes.byPath.get(head.path);
  if (route === undefined) return refuse(unknownMethod(head.path, routes.services), 200);
  const encoding = head.encoding;
  if (encoding !== undefined && encoding !== "" && encoding !== "identity" && encoding !== "gzip") {
    const text = `grpc: Decompressor is not installed for grpc-encoding ${quote(encoding)}`;
    return refuse(etcdError(Code.Unimplemented, text), 200);
  }
  const version = clientVersion(head);
  const gzip = encoding === "gzip";
  if (version === undefined) {
    return new Plan(refusing(route, errors.invalidClientApiVersion), timeout, gzip, undefined, 200, false);
  }
  const requests = routes.clientRequests(route.method.kind !== "unary", version);
  return new Plan(route, timeout, gzip, undefined, 200, false, requests);
}

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The client's API version; undefined if it is not valid UTF-8. */
function clientVersion(head: RequestHead): string | undefined {
  const value = head.value("client-api-version");
  if (value === undefined) return "unknown";
  if (!/[\x80-\xff]/.test(value)) return value;
  try {
    return utf8.decode(Buffer.from(value, "latin1"));
  } catch {
    return undefined;
  }
}

/** Returns a route that updates the same counters as `route` but always fails with `error`. */
function refusing(route: Route, error: EtcdError): Route {
  const nobody = { message(): void {}, requestsEnded(): void {} };
  const { kind } = route.method;
  const method: Method =
    kind === "bidi"
      ? {
          kind,
          open: (call) => {
            call.fail(error);
            return nobody;
          },
        }
      : { kind, handle: (call) => call.fail(error) };
  return new Route(route.path, method, route.stats);
}
