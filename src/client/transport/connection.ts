// One HTTP/2 connection to one endpoint. It connects on demand, reconnects with exponential backoff, and
// checks the server with pings.

import type { ClientHttp2Session } from "node:http2";
import { connect as http2Connect } from "node:http2";
import { isIP, connect as netConnect, type Socket } from "node:net";
import { type ConnectionOptions, type TLSSocket, connect as tlsConnect } from "node:tls";
import { connectReason, dialledAddress } from "../../base/go/errno.ts";
import { goQuote } from "../../base/go/quote.ts";
import { tlsFailureText } from "../../node/tls/failure.ts";
import { unixPathFits } from "../../node/unix-path.ts";
import { authorityOf, dialAddress, type Endpoint } from "./endpoint.ts";
import type { ClientTls, TlsOptions } from "./secure-context.ts";

export type ConnectionSettings = {
  readonly tls: TlsOptions | undefined;
  readonly secureContext: () => ClientTls;
  /** 0 means no pings. */
  readonly keepaliveTimeMillis: number;
  readonly keepaliveTimeoutMillis: number;
  /** Also ping while no call is running. */
  readonly pingsWithoutCalls?: boolean;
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
  /** Text of the last connect error, as grpc-go formats it. */
  lastError = "";
  #backoff = BACKOFF_MILLIS_MIN;
  #timer: NodeJS.Timeout | undefined;
  #pings: NodeJS.Timeout | undefined;
  #socket: Socket | undefined;
  #closed = false;
  /** Number of running calls. A connection without calls does not keep the process alive. */
  #calls = 0;

  constructor(endpoint: Endpoint, settings: ConnectionSettings, changed: () => void) {
    this.endpoint = endpoint;
    this.authority = authorityOf(endpoint);
    this.#settings = settings;
    this.#changed = changed;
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

  #dial(): void {
    const { endpoint } = this;
    if (endpoint.problem !== "") {
      const text = `transport: Error while dialing: ${dialAddress(endpoint)}: ${endpoint.problem}`;
      this.#failed(connectionError(text));
      return;
    }
    const tls = this.#tlsOptions();
    const where =
      endpoint.path !== "" ? { path: endpoint.path } : { host: endpoint.host, port: endpoint.port };
    const socket: Socket = tls === undefined ? netConnect(where) : tlsConnect({ ...where, ...tls });
    this.#socket = socket;
    socket.setNoDelay(true);
    if (!unixPathFits(endpoint.path)) socket.destroy(new Error("connect: invalid argument"));
    const timer = setTimeout(() => socket.destroy(new Error("i/o timeout")), CONNECT_TIMEOUT_MILLIS);
    timer.unref();
    const fail = (error: Error): void => {
      clearTimeout(timer);
      socket.removeAllListeners("close");
      this.#failed(connectErrorText(endpoint, error, tls !== undefined));
    };
    socket.once("error", fail);
    socket.once("close", () => fail(new Error("EOF")));
    socket.once(tls === undefined ? "connect" : "secureConnect", () => {
      const refusal = tls === undefined ? undefined : this.#refusal(socket as TLSSocket);
      if (refusal !== undefined) {
        socket.destroy(new Error(refusal));
        return;
      }
      clearTimeout(timer);
      socket.removeListener("error", fail);
      socket.removeAllListeners("close");
      this.#established(socket, tls !== undefined);
    });
  }

  #tlsOptions(): ConnectionOptions | undefined {
    const { endpoint } = this;
    const { tls, secureContext } = this.#settings;
    if (endpoint.tls === "off" || (tls === undefined && endpoint.tls === "optional")) return undefined;
    return {
      ALPNProtocols: ["h2"],
      servername: isIP(this.#serverName) === 0 ? this.#serverName : "",
      rejectUnauthorized: false,
      secureContext: secureContext().context,
    };
  }

  get #serverName(): string {
    return this.#settings.tls?.serverName ?? this.endpoint.serverName;
  }

  #refusal(socket: TLSSocket): string | undefined {
    return this.#settings.secureContext().refusal(socket, this.#serverName);
  }

  #established(socket: Socket, tls: boolean): void {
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
      const reason = error === undefined ? "EOF" : tlsFailureText(error);
      this.#failed(connectionError(`error reading server preface: ${reason}`));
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
    this.lastError = "";
    if (this.#calls === 0) session.unref();
    this.#startPings(session);
    this.#changed();
  }

  #startPings(session: ClientHttp2Session): void {
    const { keepaliveTimeMillis, keepaliveTimeoutMillis, pingsWithoutCalls = false } = this.#settings;
    if (keepaliveTimeMillis <= 0) return;
    this.#pings = setInterval(() => {
      if ((this.#calls === 0 && !pingsWithoutCalls) || session.destroyed) return;
      const timer = setTimeout(() => session.destroy(), keepaliveTimeoutMillis);
      timer.unref();
      session.ping(() => clearTimeout(timer));
    }, keepaliveTimeMillis);
    this.#pings.unref();
  }

  /** The session accepts no new calls; running calls can still finish. */
  #lost(session: ClientHttp2Session): void {
    if (this.session !== session) return;
    this.session = undefined;
    clearInterval(this.#pings);
    if (!session.closed) session.close();
    this.#changed();
  }

  #failed(text: string): void {
    this.#socket = undefined;
    this.lastError = text;
    if (this.#closed) return;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      this.wake();
    }, this.#backoff);
    this.#timer.unref();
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

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
    clearInterval(this.#pings);
    this.#socket?.destroy();
    if (this.session !== undefined) destroyLater(this.session);
    this.session = undefined;
  }
}

/**
 * Destroys a session in the next turn of the event loop. Destroying it while it reads, for example because a
 * caller closes the client as soon as it has an answer, corrupts the process's memory (Node 20).
 */
function destroyLater(session: ClientHttp2Session): void {
  setImmediate(() => session.destroy());
}

function connectErrorText(endpoint: Endpoint, error: Error & { code?: string }, tls: boolean): string {
  const code = error.code ?? "";
  const reset = !tls && code === "ECONNRESET" ? "read: connection reset by peer" : undefined;
  const reason = connectReason(code) ?? reset;
  if (reason !== undefined) {
    const dialled = endpoint.host !== "" ? dialledAddress(error) : undefined;
    const where = dialled === undefined ? dialAddress(endpoint) : `dial tcp ${dialled}`;
    return connectionError(`transport: Error while dialing: ${where}: ${reason}`);
  }
  if (code === "ENOTFOUND" || code === "EAI_AGAIN") {
    return connectionError(`transport: Error while dialing: dial tcp: lookup ${endpoint.host}: no such host`);
  }
  if (tls) return connectionError(`transport: authentication handshake failed: ${tlsFailureText(error)}`);
  return connectionError(`transport: Error while dialing: ${dialAddress(endpoint)}: ${error.message}`);
}

function connectionError(text: string): string {
  return `connection error: desc = ${goQuote(text)}`;
}
