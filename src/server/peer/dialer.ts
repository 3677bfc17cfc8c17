// HTTP/1.1 connections to other members, over TCP, TLS or a unix socket. Each stream has its own connection; other
// requests reuse idle connections. This file must not depend on request paths or message types.
import type { LookupOptions } from "node:dns";
import {
  Agent,
  type AgentOptions,
  type ClientRequestArgs,
  request as httpRequest,
  type IncomingMessage,
  type OutgoingHttpHeaders,
} from "node:http";
import {
  type IpcNetConnectOpts,
  isIP,
  type LookupFunction,
  connect as netConnect,
  type OnReadOpts,
  type Socket,
  type TcpNetConnectOpts,
} from "node:net";
import { connect as tlsConnect } from "node:tls";
import { connectReason, dialledAddress } from "../../base/go/errno.ts";
import { portProblem } from "../../base/host-port.ts";
import { lookupFor } from "../../node/dns/connect.ts";
import { PEER_STALE_AFTER_MILLIS } from "../../node/dns/resolver.ts";
import { unixPathFits } from "../../node/net/unix-path.ts";
import { tlsFailureText } from "../../node/tls/failure.ts";
import type { Clock } from "../../ports/clock.ts";
import { DialPacer } from "./dial-pacer.ts";
import type { DialTls } from "./dial-tls.ts";
import { FrameBuffer } from "./frame-buffer.ts";
import type { PeerTimings } from "./limits.ts";

export type DialerOptions = {
  /** etcd's value: the election timeout plus one second. */
  readonly dialTimeoutMillis: number;
  /** Local address of the connections. If undefined, the system chooses it. */
  readonly localAddress?: string | undefined;
  /** For https and unixs URLs. */
  readonly tls: DialTls;
  readonly clock: Pick<Clock, "after">;
  readonly timings: PeerTimings;
  /** Replaces TCP and TLS, for tests. */
  readonly openSocket?: ((authority: string, onread: OnReadOpts | undefined) => Socket) | undefined;
};

/** Further limited requests to an address wait for a connection. All forwarded requests together need fewer. */
export const LIMITED_SOCKETS_MAX = 128;
const KEEPALIVE = { keepAlive: true, keepAliveInitialDelay: 30_000 };

export type GetOptions = {
  /** A peer URL, without a path. */
  readonly url: string;
  readonly path: string;
  readonly headers: OutgoingHttpHeaders;
};

export type CallOptions = GetOptions & {
  readonly method: "GET" | "POST";
  /** Use a new connection instead of an idle one. */
  readonly once: boolean;
  /** True for requests other than Raft's. They share a bounded pool, and never take a connection that Raft could use. */
  readonly isLimited?: boolean;
};

export class Dialer {
  readonly #options: DialerOptions;
  readonly #kept: Agent;
  readonly #fresh: Agent;
  readonly #limited: Agent;
  readonly #sockets = new Set<Socket>();
  readonly #pacer: DialPacer;
  /** The address to try first, for each peer URL that has several and has failed. */
  readonly #firstAddresses = new Map<string, string>();
  #closed = false;

  constructor(options: DialerOptions) {
    this.#options = options;
    this.#pacer = new DialPacer(options.clock);
    const connect = (target: Target): Socket => this.#connect(target);
    this.#kept = new Pool({ keepAlive: true, scheduling: "lifo" }, connect);
    this.#limited = new Pool(
      { keepAlive: true, maxSockets: LIMITED_SOCKETS_MAX, scheduling: "lifo" },
      connect,
    );
    this.#fresh = new Pool({ keepAlive: false }, connect);
  }

  /**
   * Starts a request. The caller writes its body, and ends or destroys it. Errors have Go's messages where these are
   * known.
   */
  call(
    options: CallOptions,
    onResponse: (response: IncomingMessage) => void,
    failed: (error: Error) => void,
  ): Call {
    const target = parseTarget(options.url);
    const call = httpRequest({
      agent: options.once ? this.#fresh : options.isLimited === true ? this.#limited : this.#kept,
      host: target.host,
      port: target.port,
      socketPath: target.socketPath,
      defaultPort: target.secure ? 443 : 80,
      method: options.method,
      path: options.path,
      headers: { Host: target.authority, ...options.headers },
      target,
    } as PooledRequest);
    call.setNoDelay(true);
    call.on("error", (error) => failed(dialError(error, target)));
    call.on("response", onResponse);
    return call;
  }

  get closed(): boolean {
    return this.#closed;
  }

  /**
   * Called when the member with these peer URLs has connected to us. The member is evidently running, so the next
   * attempt to dial it is not delayed.
   */
  resetBackoff(urls: readonly string[]): void {
    for (const url of urls) this.#pacer.reset(parseTarget(url).authority);
  }

  /** Closes all connections immediately. */
  close(): void {
    this.#closed = true;
    this.#pacer.close();
    this.#kept.destroy();
    this.#fresh.destroy();
    this.#limited.destroy();
    for (const socket of this.#sockets) socket.destroy();
  }

  /**
   * Sends a GET on a new connection. The caller parses the response (http-response.ts), which arrives through `onread`.
   * Errors have the same messages as in `call`.
   */
  get({ url, path, headers }: GetOptions, onread: OnReadOpts, failed: (error: Error) => void): Socket {
    const target = parseTarget(url);
    const socket = this.#connect(target, { onread });
    socket.on("error", (error) => failed(dialError(error, target)));
    const lines = Object.entries({ Host: target.authority, ...headers });
    const head = lines.map(([name, value]) => `${name}: ${value}\r\n`).join("");
    socket.write(`GET ${path} HTTP/1.1\r\n${head}\r\n`, "latin1");
    return socket;
  }

  #connect(target: Target, reading: { readonly onread?: OnReadOpts } = {}): Socket {
    const { dialTimeoutMillis, localAddress, timings } = this.#options;
    // If the host name has IPv4 and IPv6 addresses, only those of the local address's family can be dialled.
    const from = localAddress === undefined ? {} : { localAddress, family: isIP(localAddress) };
    const isPaced = target.secure && target.socketPath === undefined;
    // Callers need the socket immediately, so the backoff delay is implemented inside the socket's DNS lookup function.
    // The lookup must be forced for an IP address, because Node would skip it.
    const lookup: LookupFunction = (_name, options, callback) =>
      queueMicrotask(() => {
        if (isPaced) this.#dialInTurn(socket, target, options, callback);
        else this.#lookUp(socket, target, options, callback);
      });
    const host = { host: isPaced ? "paced.invalid" : target.host, lookup };
    const where =
      target.socketPath === undefined
        ? { ...host, port: target.port, ...from, ...KEEPALIVE }
        : { path: target.socketPath };
    const socket =
      this.#options.openSocket?.(target.authority, reading.onread) ??
      attempt(target, () =>
        target.secure ? this.#secure({ ...where, ...reading }, target) : netConnect({ ...where, ...reading }),
      );
    socket.setNoDelay(true);
    if (!isPaced) deadline(socket, "connect", dialTimeoutMillis, "i/o timeout");
    if (target.secure) {
      const millis = dialTimeoutMillis + timings.handshakeTimeoutMillis;
      deadline(socket, "secureConnect", millis, "net/http: TLS handshake timeout");
    }
    if (this.#closed) socket.destroy();
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    return socket;
  }

  #dialInTurn(socket: Socket, target: Target, options: LookupOptions, callback: LookupCallback): void {
    if (socket.destroyed) return;
    this.#pacer.add(target.authority, socket, () => {
      deadline(socket, "connect", this.#options.dialTimeoutMillis, "i/o timeout");
      this.#lookUp(socket, target, options, callback);
    });
  }

  /**
   * Starts with the next address after a dial has failed. Node gives each address but the last only a fraction of a second,
   * and tries only the first if the local address is set, so in a fixed order it might never reach the one that works.
   */
  #lookUp(socket: Socket, target: Target, options: LookupOptions, callback: LookupCallback): void {
    const arrange = (addresses: readonly string[]): readonly string[] => {
      if (addresses.length === 1) return addresses;
      const first = Math.max(0, addresses.indexOf(this.#firstAddresses.get(target.authority) ?? ""));
      const order = [...addresses.slice(first), ...addresses.slice(0, first)];
      const failed = (): void => void this.#firstAddresses.set(target.authority, order[1]!);
      socket.once("close", failed).once("connect", () => socket.off("close", failed));
      return order;
    };
    lookupFor(() => socket, PEER_STALE_AFTER_MILLIS, arrange)(target.host || "localhost", options, callback);
  }

  #secure(where: TcpNetConnectOpts | IpcNetConnectOpts, target: Target): Socket {
    const { tls } = this.#options;
    // Like Go, send no server name for an IP address; Node would throw.
    const named = isIP(target.host) > 0 || target.socketPath !== undefined ? {} : { servername: target.host };
    const socket = tlsConnect({ ...tls.connectOptions(), ...named, ...where });
    socket.once("secureConnect", () => {
      const refusal = tls.refusal(socket, target.socketPath === undefined ? target.host : "localhost");
      if (refusal !== undefined) socket.destroy(new Error(refusal));
    });
    return socket;
  }
}

/** Node passes the options of a request on to the agent, including our target. */
type PooledRequest = ClientRequestArgs & { readonly target: Target };

/** node:http's connection pool, with our sockets. */
class Pool extends Agent {
  readonly #connect: (target: Target) => Socket;

  constructor(options: AgentOptions, connect: (target: Target) => Socket) {
    super(options);
    this.#connect = connect;
  }

  override createConnection(options: ClientRequestArgs): Socket {
    return this.#connect((options as PooledRequest).target);
  }
}

type LookupCallback = Parameters<LookupFunction>[2];

export type Call = ReturnType<typeof httpRequest>;

/**
 * Connects, and converts any exception from Node into a socket that fails. A committed membership change can contain
 * any URL, so an exception here would crash the member at every start.
 */
function attempt(target: Target, connect: () => Socket): Socket {
  if (target.problem !== undefined) return failing(new Error(`dial tcp: ${target.problem}`));
  if (!unixPathFits(target.socketPath ?? ""))
    return failing(Object.assign(new Error("the path is too long"), { code: "EINVAL" }));
  try {
    return connect();
  } catch (error) {
    return failing(error instanceof Error ? error : new Error(String(error)));
  }
}

/**
 * Returns a socket that fails in a later turn, because node:http only listens for errors from the next tick
 * on.
 */
function failing(error: Error): Socket {
  const lookup: LookupFunction = (_name, _options, callback) => void setImmediate(callback, error, "", 0);
  return netConnect({ host: "nowhere.invalid", port: 1, lookup });
}

type Target = {
  /** Go's error message if the address cannot be dialled. */
  readonly problem: string | undefined;
  readonly secure: boolean;
  readonly host: string;
  readonly port: number;
  readonly socketPath: string | undefined;
  /** For the Host header. */
  readonly authority: string;
};

export function isSecure(url: string): boolean {
  return parseTarget(url).secure;
}

/**
 * Never throws: peer URLs were validated when they were added, and an invalid one fails when it is dialled.
 */
function parseTarget(text: string): Target {
  const match = /^(https?|unixs?):\/\/([^/?#]*)([^?#]*)/.exec(text);
  const nothing = { problem: undefined, socketPath: undefined, port: 0 };
  if (match === null)
    return { ...nothing, secure: false, host: "", authority: "", problem: "missing address" };
  const [, scheme = "", given = "", path = ""] = match;
  // The value becomes a header, so characters other than visible ASCII are replaced.
  const authority = given.replace(/[^!-~]/g, "_");
  const secure = scheme === "https" || scheme === "unixs";
  if (scheme.startsWith("unix"))
    return { ...nothing, secure, host: given, socketPath: given + path, authority };
  const [, bracketed, plain = "", port] = /^(?:\[([^\]]*)\]|([^:]*))(?::(\d+))?$/.exec(given) ?? [];
  return {
    problem: portProblem(port ?? ""),
    secure,
    host: bracketed ?? plain,
    port: port === undefined ? (secure ? 443 : 80) : Number(port),
    socketPath: undefined,
    authority,
  };
}

function deadline(socket: Socket, until: string, millis: number, text: string): void {
  const timer = setTimeout(() => socket.destroy(new Error(text)), millis).unref();
  socket.once(until, () => clearTimeout(timer));
  socket.once("close", () => clearTimeout(timer));
}

/** Uses Go's error messages, because operators search for them. */
function dialError(error: Error, target: Target): Error {
  if (target.problem !== undefined) return error;
  const code = "code" in error ? String(error.code) : "";
  const reason = code === "ENOTFOUND" ? `lookup ${target.host}: no such host` : connectReason(code);
  if (reason === undefined) return new Error(tlsFailureText(error), { cause: error });
  const where =
    target.socketPath === undefined
      ? `tcp ${dialledAddress(error) ?? target.authority}`
      : `unix ${target.socketPath}`;
  return new Error(`dial ${where}: ${reason}`, { cause: error });
}

/** Reads the whole body. Rejects if it is larger than `bytesMax` or the connection closes early. */
export function readBody(message: IncomingMessage, bytesMax: number): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    // Use one buffer, because a list of chunks would cost one object per byte if the body arrives a byte at a time.
    const body = new FrameBuffer();
    message.on("data", (chunk: Buffer) => {
      if (body.length + chunk.length > bytesMax) {
        message.destroy();
        reject(new BodyTooLarge());
        return;
      }
      body.push(chunk);
    });
    message.once("end", () => resolve(Buffer.from(body.bytes.buffer, body.bytes.byteOffset, body.length)));
    message.once("error", reject);
    message.once("close", () => reject(new Error("unexpected EOF")));
  });
}

export class BodyTooLarge extends Error {
  override readonly name = "BodyTooLarge";
  constructor() {
    super("response body exceeds its limit");
  }
}
