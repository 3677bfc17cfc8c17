// Sends calls by clientv3's rules: waits for a connection, retries, adds the authentication token, and
// enforces deadlines and size limits.

import { errorText } from "../../base/error-text.ts";
import { Code, errors } from "../../base/errors.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import { DecodeError, messageDecodeError } from "../../wire/decode-error.ts";
import {
  createAuthenticateRequest,
  decodeAuthenticateResponse,
  encodeAuthenticateRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { type ClientClock, systemClock } from "../clock.ts";
import { canceled, clientError, RpcError } from "../errors.ts";
import { Call, type CallListener, type CallSettings, callOnce } from "./call.ts";
import { Channel } from "./channel.ts";
import type { Connection } from "./connection.ts";
import { type ClientTls, secureContextOf, type TlsOptions } from "./secure-context.ts";

export type CallOptions = {
  /** Timeout in milliseconds; 0 or absent for the client's default. */
  readonly timeoutMillis?: number;
  readonly signal?: AbortSignal;
  /** Fails with "etcdserver: no leader" if the member has no leader, instead of waiting for one. */
  readonly requireLeader?: boolean;
};

export type ClientOptions = {
  /** Each as host:port, http://…, https://…, unix:path or unixs:path. */
  readonly endpoints: readonly string[];
  readonly tls?: TlsOptions;
  readonly username?: string;
  readonly password?: string;
  /** An existing authentication token, such as a JWT, instead of username and password. */
  readonly token?: string;
  /** Default timeout of calls in milliseconds; 0 or absent for none. */
  readonly timeoutMillis?: number;
  /** Timeout of the authentication request in milliseconds; 0 or absent for none. */
  readonly dialTimeoutMillis?: number;
  /** Interval of pings to the server in milliseconds; 0 or absent for none. */
  readonly keepaliveTimeMillis?: number;
  /** Time to wait for the answer to a ping in milliseconds, by default 20 s. */
  readonly keepaliveTimeoutMillis?: number;
  /** Maximum size of a request, by default 2 MiB. */
  readonly sendBytesMax?: number;
  /** Maximum size of a response, by default 2 GiB. */
  readonly receiveBytesMax?: number;
  /** The source of time, by default the system's. For tests that move time. */
  readonly clock?: ClientClock;
  /** Called for each failed attempt, whether it is retried or not. */
  readonly onFailedAttempt?: (attempt: FailedAttempt) => void;
};

export type FailedAttempt = {
  readonly path: string;
  readonly attempt: number;
  readonly error: RpcError;
  /** Both addresses of the connection; undefined if there was none. */
  readonly remoteAddress: string | undefined;
  readonly localAddress: string | undefined;
  readonly tls: boolean;
};

/** "repeatable": may be sent again after an error, because the request only reads or can be applied twice. */
export type RetryPolicy = "repeatable" | "once";

const SEND_BYTES_MAX = 2 * 1024 * 1024;
const RECEIVE_BYTES_MAX = 2 ** 31 - 1;
const ATTEMPTS_MAX = 100;
const BACKOFF_MILLIS = 25;
const BACKOFF_JITTER = 0.1;
const API_VERSION = "3.7";
const AUTHENTICATE = "/etcdserverpb.Auth/Authenticate";

export class Rpc {
  readonly options: ClientOptions;
  readonly channel: Channel;
  readonly clock: ClientClock;
  #token = "";
  /** A token was requested. The cluster may have returned none, because authentication is off. */
  #isTokenRequested = false;
  #authenticating: Promise<void> | undefined;

  constructor(options: ClientOptions) {
    if (options.endpoints.length === 0) throw clientError("etcdclient: no available endpoints");
    const { token, username, password, sendBytesMax = 0, receiveBytesMax = 0 } = options;
    if ((token ?? "") !== "" && (username ?? password ?? "") !== "") {
      throw clientError("username/password and token are mutually exclusive");
    }
    if (receiveBytesMax > 0 && sendBytesMax > receiveBytesMax) {
      throw clientError(
        `gRPC message recv limit (${receiveBytesMax} bytes) must be greater than send limit (${sendBytesMax} bytes)`,
      );
    }
    const secureContext = secureContextOf(options.tls);
    if (options.tls !== undefined) checkTls(secureContext);
    this.options = options;
    this.clock = options.clock ?? systemClock;
    this.#token = token ?? "";
    this.channel = new Channel(options.endpoints, {
      tls: options.tls,
      secureContext,
      keepaliveTimeMillis: options.keepaliveTimeMillis ?? 0,
      keepaliveTimeoutMillis: options.keepaliveTimeoutMillis ?? 20_000,
    });
  }

  get #hasCredentials(): boolean {
    return (this.options.username ?? "") !== "" && (this.options.password ?? "") !== "";
  }

  /** Whether a new token may help: the member does not know the current one, or users and roles have changed. */
  mayRenewToken(error: { readonly message: string }): boolean {
    const isStale = [errors.invalidAuthToken, errors.authOldRevision].some(
      ({ message }) => error.message === message || error.message.endsWith(` desc = ${message}`),
    );
    return isStale && this.#hasCredentials;
  }

  /**
   * Requests a token if a user is configured. Calls do this themselves; calling it earlier reports a wrong
   * password sooner.
   */
  authenticate(signal?: AbortSignal): Promise<void> {
    if (!this.#hasCredentials) return Promise.resolve();
    this.#authenticating ??= this.#fetchToken(signal).finally(() => {
      this.#authenticating = undefined;
    });
    return this.#authenticating;
  }

  async #fetchToken(signal: AbortSignal | undefined): Promise<void> {
    const request = createAuthenticateRequest();
    request.name = this.options.username!;
    request.password = this.options.password!;
    const timeoutMillis = this.options.dialTimeoutMillis ?? 0;
    try {
      const bytes = encodeAuthenticateRequest(request);
      const options = { timeoutMillis, ...(signal === undefined ? {} : { signal }) };
      const response = await this.unary(AUTHENTICATE, bytes, decodeAuthenticateResponse, "once", options);
      this.#token = response.token;
      this.#isTokenRequested = true;
    } catch (error) {
      if (!(error instanceof RpcError) || !error.is(errors.authNotEnabled)) throw error;
      this.#token = "";
      this.#isTokenRequested = true;
    }
  }

  settings(path: string, options: CallOptions | undefined, deadline: number): CallSettings {
    return {
      path,
      metadata: {
        "client-api-version": API_VERSION,
        ...(this.#token === "" || path === AUTHENTICATE ? {} : { token: this.#token }),
        ...(options?.requireLeader === true ? { hasleader: "true" } : {}),
      },
      deadline,
      signal: options?.signal,
      sendBytesMax: (this.options.sendBytesMax ?? 0) > 0 ? this.options.sendBytesMax! : SEND_BYTES_MAX,
      receiveBytesMax:
        (this.options.receiveBytesMax ?? 0) > 0 ? this.options.receiveBytesMax! : RECEIVE_BYTES_MAX,
    };
  }

  #deadline(options: CallOptions | undefined): number {
    const millis = options?.timeoutMillis ?? this.options.timeoutMillis ?? 0;
    return millis > 0 ? Date.now() + millis : Number.POSITIVE_INFINITY;
  }

  async unary<T>(
    path: string,
    request: Uint8Array,
    decode: (bytes: Uint8Array) => T,
    policy: RetryPolicy,
    options?: CallOptions,
  ): Promise<T> {
    const deadline = this.#deadline(options);
    if (this.#hasCredentials && !this.#isTokenRequested && path !== AUTHENTICATE) await this.authenticate();
    for (let attempt = 0; ; attempt++) {
      if (attempt > 0) await this.#backoff(attempt, deadline, options?.signal);
      const connection: { it: Connection | undefined } = { it: undefined };
      try {
        connection.it = await this.channel.ready(deadline, options?.signal);
        const reply = await callOnce(connection.it, this.settings(path, options, deadline), request);
        return decodeMessage(reply, decode);
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        this.#report(path, attempt, error, connection.it);
        if (attempt + 1 >= ATTEMPTS_MAX || !(await this.#mayRetry(error, policy, path, deadline)))
          throw error;
      }
    }
  }

  #report(path: string, attempt: number, error: RpcError, connection: Connection | undefined): void {
    const socket = connection?.session?.socket;
    const address = (host?: string, port?: number): string => `${host ?? ""}:${port ?? ""}`;
    this.options.onFailedAttempt?.({
      path,
      attempt,
      error,
      remoteAddress: socket === undefined ? undefined : address(socket.remoteAddress, socket.remotePort),
      localAddress: socket === undefined ? undefined : address(socket.localAddress, socket.localPort),
      tls: socket !== undefined && (socket as { encrypted?: boolean }).encrypted === true,
    });
  }

  async #mayRetry(error: RpcError, policy: RetryPolicy, path: string, deadline: number): Promise<boolean> {
    if (Date.now() >= deadline) return false;
    if (path !== AUTHENTICATE && (this.options.token ?? "") === "") {
      const stale = error.is(errors.invalidAuthToken) || error.is(errors.authOldRevision);
      if (error.is(errors.userEmpty) && this.#hasCredentials) {
        await this.authenticate();
        return true;
      }
      if (stale) {
        await this.authenticate();
        return true;
      }
    }
    // The member is a learner, which cannot serve this request. Another endpoint may be a voting member.
    if (error.is(errors.notSupportedForLearner)) return this.channel.endpoints.length > 1;
    return policy === "repeatable" && error.code === Code.Unavailable;
  }

  #backoff(attempt: number, deadline: number, signal: AbortSignal | undefined): Promise<void> {
    const quorum = quorumOf(this.options.endpoints.length);
    if (attempt % quorum !== 0) return Promise.resolve();
    const millis = BACKOFF_MILLIS * (1 + BACKOFF_JITTER * (Math.random() * 2 - 1));
    return sleep(Math.min(millis, Math.max(0, deadline - Date.now())), signal);
  }

  /**
   * Opens a stream on a ready connection. Requests a new token first, because a stream can outlive the
   * current one.
   */
  async stream(path: string, listener: CallListener, options?: CallOptions): Promise<Call> {
    const deadline =
      (options?.timeoutMillis ?? 0) > 0 ? Date.now() + options!.timeoutMillis! : Number.POSITIVE_INFINITY;
    await this.authenticate(options?.signal);
    const connection = await this.channel.ready(deadline, options?.signal);
    return new Call(connection, this.settings(path, options, deadline), listener);
  }

  /**
   * Opens a server stream as an async iterable. Leaving the loop cancels the call. `opened` is called when
   * the stream is open.
   */
  async *serverStream<T>(
    path: string,
    request: Uint8Array,
    decode: (bytes: Uint8Array) => T,
    options?: CallOptions,
    opened?: () => void,
  ): AsyncGenerator<T, void, undefined> {
    const queue = new MessageQueue();
    const call = await this.stream(path, queue, options);
    opened?.();
    queue.attach(call);
    call.send(request);
    call.endRequests();
    try {
      for (let message = await queue.next(); message !== undefined; message = await queue.next()) {
        yield decodeMessage(message, decode);
      }
    } finally {
      call.cancel();
    }
  }

  close(): void {
    this.channel.close();
  }
}

/** Reports unusable certificates and keys when the client is created, not with its first call. */
function checkTls(secureContext: () => ClientTls): void {
  try {
    secureContext();
  } catch (error) {
    throw clientError(`tls: ${errorText(error)}`);
  }
}

/** Decodes a response. Malformed bytes throw the same error as in grpc-go. */
export function decodeMessage<T>(bytes: Uint8Array, decode: (bytes: Uint8Array) => T): T {
  try {
    return decode(bytes);
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    const status = messageDecodeError(error);
    throw new RpcError(status.code, status.message);
  }
}

export function sleep(millis: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const stop = (): void => {
      clearTimeout(timer);
      reject(canceled());
    };
    const timer = setTimeout(() => {
      signal?.removeEventListener("abort", stop);
      resolve();
    }, millis);
    if (signal?.aborted === true) stop();
    else signal?.addEventListener("abort", stop, { once: true });
  });
}

/** Number of unread messages at which the stream is paused. */
const QUEUE_MESSAGES_MAX = 64;

/** Buffers the messages of a stream for one reader. */
export class MessageQueue implements CallListener {
  readonly #messages: Uint8Array[] = [];
  #call: Call | undefined;
  #paused = false;
  #ended = false;
  #error: RpcError | undefined;
  #waiting: { resolve(message: Uint8Array | undefined): void; reject(error: RpcError): void } | undefined;

  attach(call: Call): void {
    this.#call = call;
  }

  onMessage(message: Uint8Array): void {
    const waiting = this.#waiting;
    if (waiting !== undefined) {
      this.#waiting = undefined;
      waiting.resolve(message);
      return;
    }
    this.#messages.push(message);
    if (this.#messages.length >= QUEUE_MESSAGES_MAX && !this.#paused) {
      this.#paused = true;
      this.#call?.pause();
    }
  }

  onEnd(error: RpcError | undefined): void {
    this.#ended = true;
    this.#error = error;
    const waiting = this.#waiting;
    this.#waiting = undefined;
    if (waiting === undefined) return;
    if (error === undefined) waiting.resolve(undefined);
    else waiting.reject(error);
  }

  /** Returns the next message, or undefined after a successful end. Allows one pending call at a time. */
  next(): Promise<Uint8Array | undefined> {
    const message = this.#messages.shift();
    if (message !== undefined) {
      if (this.#paused && this.#messages.length === 0) {
        this.#paused = false;
        this.#call?.resume();
      }
      return Promise.resolve(message);
    }
    if (this.#ended)
      return this.#error === undefined ? Promise.resolve(undefined) : Promise.reject(this.#error);
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
    });
  }
}
