// Sends calls by clientv3's rules: waits for a connection, retries, adds the authentication token, and
// enforces deadlines and size limits.

import type { Duplex } from "node:stream";
import { errorText } from "../../base/error-text.ts";
import { APPLIED_SUFFIX, Code, errors, MEMBER_REFUSALS } from "../../base/errors.ts";
import { joinHostPort, unmapped } from "../../base/host-port.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import { DecodeError, messageDecodeError } from "../../wire/decode-error.ts";
import {
  createAuthenticateRequest,
  decodeAuthenticateResponse,
  encodeAuthenticateRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { type RetryPolicy, traitsOf } from "../../wire/rpcs.ts";
import { type ClientClock, systemClock } from "../clock.ts";
import { type Attempt, clientError, deadlineExceeded, RpcError, UnprocessedError } from "../errors.ts";
import { Call, type CallListener, type CallSettings, callOnce } from "./call.ts";
import { Channel } from "./channel.ts";
import type { Connection } from "./connection.ts";
import { HedgedRead } from "./hedged-read.ts";
import type { Metadata } from "./http2/request-headers.ts";
import { Login } from "./login.ts";
import { timedOut } from "./plain-errors.ts";
import { repeatsUnprocessed } from "./repetition.ts";
import { type ClientTls, secureContextOf, type TlsOptions } from "./secure-context.ts";

export type CallOptions = {
  /** Timeout in milliseconds; 0 or absent for the client's default. */
  readonly timeoutMillis?: number;
  /** If true, the timeout of a unary call starts again whenever its request or response makes progress. */
  readonly extendOnProgress?: boolean;
  readonly signal?: AbortSignal;
  /** Fails with "etcdserver: no leader" if the member has no leader, instead of waiting for one. */
  readonly requireLeader?: boolean;
  /** Sends the call only to this endpoint, which need not be among the client's endpoints. */
  readonly endpoint?: string;
  /** If true, a stream logs in only if there is no token yet. */
  readonly reuseToken?: boolean;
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
  /** The default of the call option, for calls without a timeout of their own. */
  readonly extendOnProgress?: boolean;
  /** Timeout of the authentication request in milliseconds; 0 or absent for none. */
  readonly dialTimeoutMillis?: number;
  /** Interval of pings to an idle server in milliseconds, at least 6 s; 0 or absent for none. */
  readonly keepaliveTimeMillis?: number;
  /** Time to wait for the response to a ping in milliseconds, by default 20 s. */
  readonly keepaliveTimeoutMillis?: number;
  /** Maximum size of a request, by default 2 MiB. */
  readonly sendBytesMax?: number;
  /** Maximum size of a response, by default 2 GiB. */
  readonly receiveBytesMax?: number;
  /** The source of time, by default the system's. For tests that move time. */
  readonly clock?: ClientClock;
  /** Longest wait of a call or stream for a connection in milliseconds; 0 or absent for no limit. */
  readonly connectTimeoutMillis?: number;
  /** Uses Node-style error messages instead of grpc-go's, and steers calls away from failing members. */
  readonly plainErrors?: boolean;
  /** For tests: returns a connected stream, or undefined for a real socket. Throws if the server is down. */
  readonly dial?: (endpoint: string) => Duplex | undefined;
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

const SEND_BYTES_MAX = 2 * 1024 * 1024;
const RECEIVE_BYTES_MAX = 2 ** 31 - 1;
const ATTEMPTS_MAX = 100;
const ATTEMPTS_KEPT = 16;
const BACKOFF_MILLIS = 25;
const BACKOFF_JITTER = 0.1;
const API_VERSION = "3.7";
const AUTHENTICATE = "/etcdserverpb.Auth/Authenticate";

/** Temporary errors that a member returns before it proposes a request. */
const REFUSALS = [
  errors.noLeader,
  errors.tooManyRequests,
  errors.invalidAuthToken,
  errors.authOldRevision,
  ...MEMBER_REFUSALS,
];

/** A unary call, and the state of its latest attempt. */
type Unary = {
  readonly path: string;
  readonly policy: RetryPolicy;
  readonly options: CallOptions | undefined;
  readonly deadline: number;
  attempt: number;
  connection: Connection | undefined;
  token: string;
  failures: readonly Attempt[] | undefined;
};

export class Rpc {
  readonly options: ClientOptions;
  readonly channel: Channel;
  readonly clock: ClientClock;
  readonly #login: Login;
  /** Reused until the token changes, because sessions cache their header blocks by the identity of these objects. */
  #metadata = metadataOf("");
  /** Each function ends one retry backoff early. */
  readonly #sleepers = new Set<() => void>();
  #isClosed = false;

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
    this.#login = new Login(token ?? "", this.clock, (signal) => this.#fetchToken(signal));
    this.channel = new Channel(options.endpoints, {
      tls: options.tls,
      secureContext,
      keepaliveTimeMillis: options.keepaliveTimeMillis ?? 0,
      keepaliveTimeoutMillis: options.keepaliveTimeoutMillis ?? 20_000,
      clock: this.clock,
      plainErrors: options.plainErrors,
      connectTimeoutMillis: options.connectTimeoutMillis,
      dial: options.dial,
    });
  }

  get #hasCredentials(): boolean {
    return (this.options.username ?? "") !== "" && (this.options.password ?? "") !== "";
  }

  /** Whether a new token may help: the member does not recognize the current token, or users and roles have changed. */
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
    return this.#logIn(Number.POSITIVE_INFINITY, signal);
  }

  async #logIn(deadline: number, signal: AbortSignal | undefined): Promise<void> {
    if (!this.#hasCredentials) return;
    if (this.options.plainErrors !== true) return this.#login.renew(deadline, signal, deadlineExceeded);
    const millis = deadline - this.clock.now();
    // A caller that times out before the shared login finishes should still learn why there is no connection.
    if (this.channel.pick() === undefined) await this.channel.ready(deadline, signal);
    await this.#login.renew(deadline, signal, () =>
      timedOut(AUTHENTICATE, this.channel.endpoints.join(", "), millis),
    );
  }

  async #fetchToken(signal: AbortSignal): Promise<string> {
    const request = createAuthenticateRequest();
    request.name = this.options.username!;
    request.password = this.options.password!;
    const { plainErrors = false, dialTimeoutMillis, timeoutMillis = 0 } = this.options;
    const options = { timeoutMillis: dialTimeoutMillis ?? (plainErrors ? timeoutMillis : 0), signal };
    const bytes = encodeAuthenticateRequest(request);
    const policy = plainErrors ? "read" : "once";
    return (await this.unary(AUTHENTICATE, bytes, decodeAuthenticateResponse, options, policy)).token;
  }

  settings(
    path: string,
    options: CallOptions | undefined,
    deadline: number,
    stallMillis?: number,
  ): CallSettings {
    const token = path === AUTHENTICATE ? "" : this.#login.token;
    if (this.#metadata.token !== token) this.#metadata = metadataOf(token);
    return {
      path,
      metadata: options?.requireLeader === true ? this.#metadata.withLeader : this.#metadata.plain,
      deadline,
      timeoutMillis: options?.timeoutMillis ?? this.options.timeoutMillis,
      stallMillis,
      signal: options?.signal,
      sendBytesMax: (this.options.sendBytesMax ?? 0) > 0 ? this.options.sendBytesMax! : SEND_BYTES_MAX,
      receiveBytesMax:
        (this.options.receiveBytesMax ?? 0) > 0 ? this.options.receiveBytesMax! : RECEIVE_BYTES_MAX,
    };
  }

  #deadline(options: CallOptions | undefined): number {
    const millis = options?.timeoutMillis ?? this.options.timeoutMillis ?? 0;
    return millis > 0 ? this.clock.now() + millis : Number.POSITIVE_INFINITY;
  }

  #stallMillis(options: CallOptions | undefined): number | undefined {
    const own = options?.timeoutMillis;
    const isExtended = options?.extendOnProgress ?? (own === undefined && this.options.extendOnProgress);
    return isExtended === true ? (own ?? this.options.timeoutMillis) || undefined : undefined;
  }

  async unary<T>(
    path: string,
    request: Uint8Array,
    decode: (bytes: Uint8Array) => T,
    options?: CallOptions,
    policy: RetryPolicy = traitsOf(path).retry ?? "once",
  ): Promise<T> {
    const deadline = this.#deadline(options);
    if (!this.#login.isDone && this.#hasCredentials && path !== AUTHENTICATE)
      await this.#logIn(deadline, options?.signal);
    const call: Unary = {
      path,
      policy,
      options,
      deadline,
      attempt: 0,
      connection: undefined,
      token: "",
      failures: undefined,
    };
    for (; ; call.attempt++) {
      try {
        call.connection =
          options?.signal?.aborted === true ? undefined : this.channel.pick(options?.endpoint);
        call.connection ??= await this.channel.ready(deadline, options?.signal, options?.endpoint);
        if (this.#hasCredentials && this.options.plainErrors === true && path !== AUTHENTICATE) {
          if (this.#login.mayBeStale) {
            call.connection = undefined;
            await this.#login.refresh(deadline, options?.signal);
            call.connection = await this.channel.ready(deadline, options?.signal, options?.endpoint);
          }
          this.#login.lastUse = call.connection.session?.socket;
        }
        call.token = this.#login.token;
        const reply = await this.#send(call, call.connection, request);
        return decodeMessage(reply, decode);
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        this.#failed(call, error);
        if (!(await this.#mayRetry(call, error))) {
          // The error was created in a socket or timer callback. A stack captured here leads to the caller.
          Error.captureStackTrace(error);
          throw error;
        }
        await this.#backoff(call.attempt + 1, deadline);
      }
    }
  }

  #send(call: Unary, first: Connection, request: Uint8Array): Promise<Uint8Array> {
    const settings = this.settings(call.path, call.options, call.deadline, this.#stallMillis(call.options));
    const mayHedge = call.policy === "read" && first.hasPlainErrors && call.options?.endpoint === undefined;
    if (!mayHedge || !this.channel.hasAlternatives) return callOnce(first, settings, request);
    return new HedgedRead(this.channel, first, settings, request).outcome.then(({ connection, result }) => {
      call.connection = connection;
      if (result instanceof RpcError) throw result;
      return result;
    });
  }

  /** Records a failed attempt in its error. */
  #failed(call: Unary, error: RpcError): void {
    const { connection } = call;
    const isUnprocessed = error instanceof UnprocessedError;
    // grpc-go transparently retries calls that the server did not process, so clientv3 does not log them.
    if (!isUnprocessed || !error.temporary) this.#report(call.path, call.attempt, error, connection);
    const latest =
      connection === undefined
        ? error.attempts
        : [{ endpoint: connection.endpoint.text, error: error.message }];
    call.failures = [...(call.failures ?? []), ...latest].slice(-ATTEMPTS_KEPT);
    error.attempts = call.failures;
    if (connection === undefined || isUnprocessed) return;
    if (error.code === Code.DeadlineExceeded && call.token === this.#login.token)
      this.#login.lastUse = "timeout";
    error.maybeApplied = call.policy === "once" && leavesOutcomeOpen(error);
    this.#avoid(connection, error);
  }

  #avoid(connection: Connection, error: RpcError | undefined): void {
    if (this.options.plainErrors !== true || error === undefined) return;
    const isMemberUnwell = error.code === Code.Unavailable && error.description.startsWith("etcdserver: ");
    if (isMemberUnwell || error.code === Code.DeadlineExceeded) connection.avoid();
  }

  #report(path: string, attempt: number, error: RpcError, connection: Connection | undefined): void {
    const socket = connection?.session?.socket;
    const address = (host?: string, port?: number): string => joinHostPort(unmapped(host ?? ""), port ?? "");
    this.options.onFailedAttempt?.({
      path,
      attempt,
      error,
      remoteAddress: socket === undefined ? undefined : address(socket.remoteAddress, socket.remotePort),
      localAddress: socket === undefined ? undefined : address(socket.localAddress, socket.localPort),
      tls: socket !== undefined && (socket as { encrypted?: boolean }).encrypted === true,
    });
  }

  async #mayRetry(call: Unary, error: RpcError): Promise<boolean> {
    const { path, options, deadline, attempt } = call;
    if (call.connection === undefined || attempt + 1 >= ATTEMPTS_MAX || this.clock.now() >= deadline)
      return false;
    const endpoints = this.#endpointCount(options);
    const repeats = repeatsUnprocessed(error, endpoints);
    if (repeats !== undefined) return repeats;
    if (path !== AUTHENTICATE && (this.options.token ?? "") === "") {
      const stale = error.is(errors.invalidAuthToken) || error.is(errors.authOldRevision);
      if (stale || (error.is(errors.userEmpty) && this.#hasCredentials)) {
        // Another call may have renewed the token meanwhile.
        if (call.token === this.#login.token) await this.#logIn(deadline, options?.signal);
        return true;
      }
    }
    if (call.policy !== "once") return error.code === Code.Unavailable;
    const isRefused = options?.requireLeader === true && error.is(errors.noLeader);
    return isRefused && this.options.plainErrors === true && attempt + 1 < endpoints;
  }

  #endpointCount(options: CallOptions | undefined): number {
    return options?.endpoint === undefined ? this.channel.endpoints.length : 1;
  }

  async #backoff(attempt: number, deadline: number): Promise<void> {
    if (this.#isClosed || attempt % quorumOf(this.options.endpoints.length) !== 0) return;
    const millis = BACKOFF_MILLIS * (1 + BACKOFF_JITTER * (Math.random() * 2 - 1));
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        timer.cancel();
        this.#sleepers.delete(wake);
        resolve();
      };
      const timer = this.clock.after(Math.min(millis, Math.max(0, deadline - this.clock.now())), wake);
      this.#sleepers.add(wake);
    });
  }

  /**
   * Opens a stream on a ready connection. Requests a new token first, because a stream can outlive the current token.
   */
  stream(path: string, listener: CallListener, options?: CallOptions): Promise<Call> {
    return this.#openStream(path, listener, options, this.#streamDeadline(options));
  }

  /** The client's default timeout does not apply to streams. */
  #streamDeadline(options: CallOptions | undefined): number {
    return this.#deadline({ timeoutMillis: options?.timeoutMillis ?? 0 });
  }

  async #openStream(
    path: string,
    listener: CallListener,
    options: CallOptions | undefined,
    deadline: number,
  ): Promise<Call> {
    if (options?.reuseToken !== true || !this.#login.isDone) await this.#logIn(deadline, options?.signal);
    const connection = await this.channel.ready(deadline, options?.signal, options?.endpoint);
    return new Call(connection, this.settings(path, options, deadline), {
      onMessage: (message) => listener.onMessage(message),
      onDrain: () => listener.onDrain?.(),
      onEnd: (error) => {
        if (error !== undefined)
          error.attempts = [{ endpoint: connection.endpoint.text, error: error.message }];
        this.#avoid(connection, error);
        listener.onEnd(error);
      },
    });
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
    const deadline = this.#streamDeadline(options);
    for (let attempt = 1; ; attempt++) {
      const queue = new MessageQueue();
      const call = await this.#openStream(path, queue, options, deadline);
      if (attempt === 1) opened?.();
      queue.attach(call);
      call.send(request);
      call.endRequests();
      let hasReceived = false;
      try {
        for (let message = await queue.next(); message !== undefined; message = await queue.next()) {
          hasReceived = true;
          yield decodeMessage(message, decode);
        }
        return;
      } catch (error) {
        if (hasReceived || attempt >= ATTEMPTS_MAX || !(error instanceof RpcError)) throw error;
        if (repeatsUnprocessed(error, this.#endpointCount(options)) !== true) throw error;
      } finally {
        call.cancel();
      }
      await this.#backoff(attempt, deadline);
    }
  }

  /** Rejects the pending calls. Resolves when no socket or timer is left. */
  close(): Promise<void> {
    this.#isClosed = true;
    for (const wake of this.#sleepers) wake();
    return this.channel.close();
  }
}

function metadataOf(token: string): { token: string; plain: Metadata; withLeader: Metadata } {
  const plain = { "client-api-version": API_VERSION, ...(token === "" ? {} : { token }) };
  return { token, plain, withLeader: { ...plain, hasleader: "true" } };
}

/** Whether a request that was sent and ended with this error may have been applied. */
function leavesOutcomeOpen(error: RpcError): boolean {
  if (error.temporary) return !REFUSALS.some((refusal) => error.is(refusal));
  if (error.description.endsWith(APPLIED_SUFFIX)) return true;
  // An oversized response has the same error message as an oversized request, so only `maybeApplied` tells them apart.
  return error.maybeApplied || error.code === Code.Canceled || error.code === Code.Internal;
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

  /** Returns the next message, or undefined after a successful end. Only one call may be pending at a time. */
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
