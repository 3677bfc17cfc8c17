// One HTTP/2 connection to one endpoint. It connects on demand, reconnects with exponential backoff, and
// checks the server with pings.

import type { ClientHttp2Session } from "node:http2";
import { connect as http2Connect } from "node:http2";
import { isIP, connect as netConnect, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { type ConnectionOptions, type TLSSocket, connect as tlsConnect } from "node:tls";
import { unixPathFits } from "../../node/unix-path.ts";
import { type ClientClock, systemClock } from "../clock.ts";
import type { RpcError } from "../errors.ts";
import { addressFailure, type ConnectFailure, dialFailure, prefaceFailure } from "./connect-failure.ts";
import { authorityOf, type Endpoint } from "./endpoint.ts";
import type { ClientTls, TlsOptions } from "./secure-context.ts";

export type ConnectionSettings = {
  readonly tls: TlsOptions | undefined;
  readonly secureContext: () => ClientTls;
  /** 0 means no pings. */
  readonly keepaliveTimeMillis: number;
  readonly keepaliveTimeoutMillis: number;
  /** Also ping while no call is running. */
  readonly pingsWithoutCalls?: boolean;
  /** This and the following are described in ClientOptions. */
  readonly clock?: ClientClock;
  readonly plainErrors?: boolean | undefined;
  readonly connectTimeoutMillis?: number | undefined;
  readonly dial?: ((endpoint: string) => Duplex | undefined) | undefined;
};

const BACKOFF_MILLIS_MIN = 250;
const BACKOFF_MILLIS_MAX = 10_000;
const BACKOFF_FACTOR = 1.6;
const CONNECT_TIMEOUT_MILLIS = 20_000;
/**
 * HTTP/2 receive window of the connection and of each stream. One stream may use all of it, because lists and
 * snapshots arrive on a single stream.
 */
const WINDOW_BYTES = 4 * 1024 * 1024;

export class Connection {
  readonly endpoint: Endpoint;
  /** The :authority header of its calls. */
  readonly authority: string;
  readonly #settings: ConnectionSettings;
  /** Called when the connection becomes ready, fails or is lost. */
  readonly #changed: () => void;
  session: ClientHttp2Session | undefined;
  readonly clock: ClientClock;
  /** Why the last attempt to connect failed; undefined after a success. */
  failure: ConnectFailure | undefined;
  /** Until this time of the clock, calls prefer other connections. */
  avoidedUntil = 0;
  #failedAt = 0;
  #isHurried = false;
  #backoff = BACKOFF_MILLIS_MIN;
  #timer: { cancel(): void } | undefined;
  #pings: { cancel(): void } | undefined;
  #socket: Socket | undefined;
  #closed = false;
  /** Number of running calls. A connection without calls does not keep the process alive. */
  #calls = 0;

  constructor(endpoint: Endpoint, settings: ConnectionSettings, changed: () => void) {
    this.endpoint = endpoint;
    this.authority = authorityOf(endpoint);
    this.#settings = settings;
    this.#changed = changed;
    this.clock = settings.clock ?? systemClock;
  }

  get hasCalls(): boolean {
    return this.#calls > 0;
  }

  get usesTls(): boolean {
    const { tls } = this.endpoint;
    return tls === "required" || (tls === "optional" && this.#settings.tls !== undefined);
  }

  get ready(): boolean {
    return this.session !== undefined && !this.session.closed && !this.session.destroyed;
  }

  /** Starts to connect, unless the connection is ready, connecting or waiting to retry. */
  wake(): void {
    if (this.#closed || this.session !== undefined || this.#socket !== undefined || this.#timer !== undefined)
      return;
    this.#dial();
  }

  /** A call waits: shortens the backoff, so that a server that is back is used soon. */
  hurry(): void {
    if (this.#timer === undefined || this.#isHurried || this.#closed) return;
    this.#isHurried = true;
    this.#retryAfter(Math.max(0, this.#failedAt + BACKOFF_MILLIS_MIN - this.clock.now()));
  }

  #retryAfter(millis: number): void {
    const retry = (): void => {
      this.#timer = undefined;
      this.wake();
    };
    this.#timer?.cancel();
    this.#timer = this.clock.after(millis, retry, true);
  }

  #dial(): void {
    const { endpoint } = this;
    try {
      const stream = this.#settings.dial?.(endpoint.text);
      if (stream !== undefined) this.#established(stream as Socket, false);
      else if (endpoint.problem !== "") this.#failed(addressFailure(endpoint));
      else this.#dialSocket();
    } catch (error) {
      this.#failed(dialFailure(endpoint, error as Error, false));
    }
  }

  #dialSocket(): void {
    const { endpoint } = this;
    const tls = this.#tlsOptions();
    const where =
      endpoint.path !== "" ? { path: endpoint.path } : { host: endpoint.host, port: endpoint.port };
    const socket: Socket = tls === undefined ? netConnect(where) : tlsConnect({ ...where, ...tls });
    this.#socket = socket;
    socket.setNoDelay(true);
    if (!unixPathFits(endpoint.path)) socket.destroy(new Error("connect: invalid argument"));
    const timer = this.clock.after(
      CONNECT_TIMEOUT_MILLIS,
      () => socket.destroy(new Error("i/o timeout")),
      true,
    );
    const fail = (error: Error): void => {
      timer.cancel();
      socket.removeAllListeners("close");
      this.#failed(dialFailure(endpoint, error, tls !== undefined));
    };
    socket.once("error", fail);
    socket.once("close", () => fail(new Error("EOF")));
    socket.once(tls === undefined ? "connect" : "secureConnect", () => {
      const refusal = tls === undefined ? undefined : this.#refusal(socket as TLSSocket);
      if (refusal !== undefined) {
        socket.destroy(new Error(refusal));
        return;
      }
      timer.cancel();
      socket.removeListener("error", fail);
      socket.removeAllListeners("close");
      this.#established(socket, tls !== undefined);
    });
  }

  #tlsOptions(): ConnectionOptions | undefined {
    if (!this.usesTls) return undefined;
    return {
      ALPNProtocols: ["h2"],
      servername: isIP(this.#serverName) === 0 ? this.#serverName : "",
      rejectUnauthorized: false,
      secureContext: this.#settings.secureContext().context,
    };
  }

  get #serverName(): string {
    return this.#settings.tls?.serverName ?? this.endpoint.serverName;
  }

  #refusal(socket: TLSSocket): string | undefined {
    return this.#settings.secureContext().refusal(socket, this.#serverName);
  }

  #established(socket: Socket, tls: boolean): void {
    this.#socket = socket;
    // node:http2 requires this URL but does not use it: each call sets its own :authority.
    const session = http2Connect(`${tls ? "https" : "http"}://localhost`, {
      createConnection: () => socket,
      maxSessionMemory: 1000,
      settings: { initialWindowSize: WINDOW_BYTES, enablePush: false },
    });
    session.setLocalWindowSize(WINDOW_BYTES);
    let isPreface = true;
    const failPreface = (error?: Error): void => {
      if (!isPreface) return;
      isPreface = false;
      destroyLater(session);
      this.#failed(prefaceFailure(this.endpoint, error, tls));
    };
    session.on("error", () => {});
    session.once("close", () => failPreface());
    // After a TLS alert only the socket reports an error; the session neither fails nor closes (Node 20 to
    // 24).
    socket.on("error", (error) => (isPreface ? failPreface(error) : this.#lost(session)));
    // The connection is ready when the server has sent its settings. A server that expects TLS closes it
    // instead.
    session.once("remoteSettings", () => {
      isPreface = false;
      session.on("error", () => this.#lost(session));
      session.on("goaway", () => this.#lost(session));
      session.on("close", () => this.#lost(session));
      this.#ready(session);
    });
  }

  #ready(session: ClientHttp2Session): void {
    this.#socket = undefined;
    if (this.#closed) {
      destroyLater(session);
      return;
    }
    this.session = session;
    this.#backoff = BACKOFF_MILLIS_MIN;
    this.failure = undefined;
    if (this.#calls === 0) session.unref();
    this.#startPings(session);
    this.#changed();
  }

  #startPings(session: ClientHttp2Session): void {
    const { keepaliveTimeMillis, keepaliveTimeoutMillis, pingsWithoutCalls = false } = this.#settings;
    if (keepaliveTimeMillis <= 0) return;
    this.#pings = this.clock.after(
      keepaliveTimeMillis,
      () => {
        this.#startPings(session);
        if ((this.#calls === 0 && !pingsWithoutCalls) || session.destroyed) return;
        const timer = this.clock.after(keepaliveTimeoutMillis, () => session.destroy(), true);
        session.ping(() => timer.cancel());
      },
      true,
    );
  }

  /** The session accepts no new calls; running calls can still finish. */
  #lost(session: ClientHttp2Session): void {
    if (this.session !== session) return;
    this.session = undefined;
    this.#pings?.cancel();
    if (!session.closed) session.close();
    this.#changed();
  }

  #failed(failure: ConnectFailure): void {
    this.#socket = undefined;
    if (this.#closed) return;
    this.failure = failure;
    this.#failedAt = this.clock.now();
    this.#isHurried = false;
    this.#retryAfter(this.#backoff);
    this.#backoff = Math.min(this.#backoff * BACKOFF_FACTOR, BACKOFF_MILLIS_MAX);
    this.#changed();
  }

  /** Counts a running call, which keeps the process alive. */
  hold(): void {
    if (this.#calls++ === 0) this.session?.ref();
  }

  release(): void {
    if (--this.#calls === 0) this.session?.unref();
  }

  async close(_reason?: () => RpcError): Promise<void> {
    this.#closed = true;
    this.#timer?.cancel();
    this.#pings?.cancel();
    this.#socket?.destroy();
    if (this.session !== undefined) destroyLater(this.session);
    this.session = undefined;
    await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
  }
}

/**
 * Destroys a session in the next turn of the event loop. Destroying it while it reads, for example because a
 * caller closes the client as soon as it has an answer, corrupts the process's memory (Node 20).
 */
function destroyLater(session: ClientHttp2Session): void {
  setImmediate(() => session.destroy());
}
