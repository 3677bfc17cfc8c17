// The proxy's connections to the cluster. Each call carries the metadata of the client that made it, so the cluster
// checks the client's own token, never a token of the proxy.
import { Code, type EtcdError, etcdError } from "../../base/errors.ts";
import { systemClock } from "../../client/clock.ts";
import { RpcError } from "../../client/errors.ts";
import { Call, type CallListener, type CallSettings, callOnce } from "../../client/transport/call.ts";
import { Channel } from "../../client/transport/channel.ts";
import type { Connection } from "../../client/transport/connection.ts";
import { repeatsUnprocessed } from "../../client/transport/repetition.ts";
import { secureContextOf, type TlsOptions } from "../../client/transport/secure-context.ts";
import type { ServerCall } from "../../ports/call.ts";

export type UpstreamOptions = {
  readonly endpoints: readonly string[];
  readonly tls: TlsOptions | undefined;
  readonly keepaliveTimeMillis: number;
  readonly keepaliveTimeoutMillis: number;
  /** Also send keepalive pings on connections without calls. */
  readonly pingsWithoutCalls: boolean;
  readonly sendBytesMax: number;
  readonly receiveBytesMax: number;
  /** Monotonic milliseconds, the time of ServerCall.deadline. */
  readonly now: () => number;
};

/** Metadata that is forwarded: the client's identity, its request options, and its trace. */
const FORWARDED = [
  "token",
  "authorization",
  "hasleader",
  "client-api-version",
  "traceparent",
  "tracestate",
  "baggage",
];
/** How long a call waits for a connection before it fails as unavailable. Clients then try again. */
const CONNECT_MILLIS_MAX = 5000;

export function clientMetadata(call: ServerCall): Record<string, string> {
  const metadata: Record<string, string> = {};
  for (const name of FORWARDED) {
    const value = call.metadata(name);
    if (value !== undefined) metadata[name] = value;
  }
  return metadata;
}

export class Upstream {
  readonly channel: Channel;
  readonly #options: UpstreamOptions;

  constructor(options: UpstreamOptions) {
    const { endpoints, tls, keepaliveTimeMillis, keepaliveTimeoutMillis, pingsWithoutCalls } = options;
    const secureContext = secureContextOf(tls);
    this.#options = options;
    this.channel = new Channel(endpoints, {
      tls,
      secureContext,
      keepaliveTimeMillis,
      keepaliveTimeoutMillis,
      pingsWithoutCalls,
    });
  }

  /**
   * Returns the settings for forwarding a client's call. The upstream call is canceled together with the client's call.
   */
  settings(call: ServerCall, path: string): CallSettings {
    const abort = new AbortController();
    call.cancellation.listen((reason) => abort.abort(reason));
    const deadline = systemClock.now() + call.deadline - this.#options.now();
    return this.detached(path, clientMetadata(call), abort.signal, deadline);
  }

  /** The settings of a call that serves several clients. */
  detached(
    path: string,
    metadata: Record<string, string>,
    signal: AbortSignal,
    deadline: number = Number.POSITIVE_INFINITY,
  ): CallSettings {
    const { sendBytesMax, receiveBytesMax } = this.#options;
    return { path, metadata, deadline, signal, sendBytesMax, receiveBytesMax };
  }

  /** Rejects with an RpcError. A `repeatable` request is sent to another endpoint if the first one is lost. */
  async unary(settings: CallSettings, request: Uint8Array, repeatable: boolean): Promise<Uint8Array> {
    for (let attempt = 1; ; attempt++) {
      const connection = await this.#connection(settings);
      try {
        return await callOnce(connection, settings, request);
      } catch (error) {
        if (!(error instanceof RpcError) || !this.mayRepeat(error, attempt, repeatable)) throw error;
      }
    }
  }

  /** The proxy tries each endpoint only about once, because its clients retry too. */
  mayRepeat(error: RpcError, attempts: number, repeatable: boolean): boolean {
    const { length } = this.channel.endpoints;
    return (
      attempts <= length && (repeatsUnprocessed(error, length) ?? (repeatable && isConnectionLost(error)))
    );
  }

  /** Opens a stream. Rejects with an RpcError if no endpoint can be reached. */
  async stream(settings: CallSettings, listener: CallListener): Promise<Call> {
    return new Call(await this.#connection(settings), settings, listener);
  }

  async #connection({ deadline, signal }: CallSettings): Promise<Connection> {
    const limit = systemClock.now() + CONNECT_MILLIS_MAX;
    try {
      return await this.channel.ready(Math.min(deadline, limit), signal);
    } catch (error) {
      if (!(error instanceof RpcError) || error.code !== Code.DeadlineExceeded || deadline <= limit)
        throw error;
      throw new RpcError(Code.Unavailable, error.description);
    }
  }

  close(): void {
    void this.channel.close();
  }
}

/** True if the error is a connection failure. Errors that the cluster returned must reach the client. */
export function isConnectionLost(error: RpcError): boolean {
  return error.code === Code.Unavailable && !error.description.startsWith("etcdserver: ");
}

/** The status for the client. Errors other than RpcError are bugs, and fail only this call. */
export function statusOf(error: unknown): EtcdError {
  if (error instanceof RpcError) return etcdError(error.code as Code, error.description);
  return etcdError(Code.Internal, error instanceof Error ? error.message : String(error));
}
