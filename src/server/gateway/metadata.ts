// The metadata and the timeout of a gateway call, from its HTTP headers, as grpc-gateway passes them on
// (runtime/context.go, v2.29.0).
import type { IncomingHttpHeaders } from "node:http";
import { Code, type EtcdError, etcdError } from "../../base/errors.ts";

const PREFIX = "grpc-metadata-";
const UNIT_MILLIS: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};

export function metadataOf(headers: IncomingHttpHeaders): Readonly<Record<string, string>> {
  const metadata: Record<string, string> = {};
  for (const name in headers) {
    const value = headers[name];
    const text = Array.isArray(value) ? value[0] : value;
    if (text === undefined) continue;
    if (name === "authorization") metadata[name] = text;
    else if (name.startsWith(PREFIX)) metadata[name.slice(PREFIX.length)] = text;
  }
  // Marks the call as coming from the gateway, so that the client's certificate is not used for authentication.
  metadata["grpcgateway-accept"] = headers.accept ?? "*/*";
  return metadata;
}

/** Milliseconds from now; Infinity without a timeout. */
export function timeoutOf(headers: IncomingHttpHeaders): number | EtcdError {
  const value = headers["grpc-timeout"];
  if (typeof value !== "string" || value === "") return Number.POSITIVE_INFINITY;
  const [, count, unit = ""] = /^([+-]?[0-9]+)([HMSmun])$/.exec(value) ?? [];
  if (count === undefined) return etcdError(Code.InvalidArgument, `invalid grpc-timeout: ${value}`);
  return Number(count) === 0 ? Number.POSITIVE_INFINITY : Number(count) * UNIT_MILLIS[unit]!;
}
