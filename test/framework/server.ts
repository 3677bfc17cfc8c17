// Starts, stops and kills one etcd-compatible server: the server under test or a real etcd. It must never leave a
// process behind and never wait without a timeout.

import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, openSync, readFileSync } from "node:fs";
import { errorText } from "../../src/base/error-text.ts";
import { parseMetrics } from "../../src/tools/doctor/facts/metrics-view.ts";
import type { Certificates } from "./certificates.ts";
import { type HttpResponse, noResponse, request } from "./http.ts";
import { isHealthy, type NetworkNamespace } from "./network.ts";
import { peer } from "./peers/go-programs.ts";
import { freePort } from "./ports.ts";
import { killOnExit } from "./process/children.ts";
import { mustRun, tail } from "./process/command.ts";
import { ownProgram } from "./process/own-programs.ts";
import { until } from "./until.ts";

/** A program with its first arguments; etcd's flags follow. */
export interface ServerCommand {
  readonly label: string;
  readonly argv: readonly string[];
}

/** The initial members of a server without data. */
export interface InitialCluster {
  readonly state: "new" | "existing";
  /** name=url,… */
  readonly initial: string;
}

/** The discovery service of a server without data. */
export interface Discovery {
  readonly discovery: { readonly token: string; readonly endpoints: string };
}

export interface ServerOptions {
  readonly dataDir: string;
  readonly name?: string;
  readonly tls?: Certificates;
  /** TLS between members; "auto" uses self-signed certificates, which are not verified. */
  readonly peerTls?: Certificates | "auto";
  readonly extra?: readonly string[];
  /** NAME:PASSWORD, with which its clients log in. */
  readonly user?: string;
  /**
   * Advertised instead of the real URLs. Two servers that advertise the same URLs get equal member and
   * cluster ids.
   */
  readonly advertise?: { readonly client: string; readonly peer: string };
  /** The port of `--listen-client-http-urls`. By default the client port serves HTTP too. */
  readonly httpPort?: number;
  /** The port to listen on for peers, if a proxy listens on the advertised one. */
  readonly peerListenPort?: number;
  /** Omits the flags for peer URLs. The server then needs a `namespace`, because it uses port 2380. */
  readonly hasDefaultPeerUrls?: boolean;
  readonly logLevel?: string;
  /** For a server that starts slowly, such as an emulated one. */
  readonly readyTimeoutMs?: number;
  /**
   * The server's network namespace; by default the server uses loopback. `clients` is the command prefix for its
   * clients.
   */
  readonly namespace?: NetworkNamespace & { readonly clients: readonly string[] };
}

const readyTimeoutMs = 30_000;

/**
 * The server under test: CAIRN_SUBJECT, split at spaces, or bin/etcd of this checkout. `etcd` and `etcd-3.6`
 * mean the real ones.
 */
export async function subject(text = process.env["CAIRN_SUBJECT"]): Promise<ServerCommand> {
  if (text === undefined || text === "") return { label: "cairn", argv: [ownProgram("etcd")] };
  if (text === "etcd" || text === "etcd-3.6") return { label: text, argv: [await peer(text)] };
  return { label: "subject", argv: text.split(" ") };
}

export async function realEtcd(
  name: "etcd" | "etcd-3.6" | "etcd-3.5" | "etcd-3.5.16" = "etcd",
): Promise<ServerCommand> {
  return { label: name, argv: [await peer(name)] };
}

export class Server {
  /** May be changed between two starts, to run a different binary on the same data. */
  command: ServerCommand;
  /** Additional flags for the next start. */
  more: readonly string[] = [];
  readonly options: ServerOptions;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly logFile: string;
  #child: ChildProcess | undefined;
  /** Undefined for a single-member cluster. */
  cluster: InitialCluster | Discovery | undefined;

  private constructor(command: ServerCommand, options: ServerOptions, clientPort: number, peerPort: number) {
    this.command = command;
    this.options = options;
    this.clientPort = clientPort;
    this.peerPort = peerPort;
    this.logFile = `${options.dataDir}.log`;
  }

  /** Creates a server without starting it. */
  static plan(command: ServerCommand, options: ServerOptions, clientPort: number, peerPort: number): Server {
    return new Server(command, options, clientPort, peerPort);
  }

  /** Starts the server and resolves when it is healthy. */
  static async start(command: ServerCommand, options: ServerOptions): Promise<Server> {
    const server = new Server(command, options, await freePort(), await freePort());
    await server.restart();
    return server;
  }

  get endpoint(): string {
    return `${this.options.namespace?.clientHost ?? "127.0.0.1"}:${this.clientPort}`;
  }

  get clientUrl(): string {
    return `${this.options.tls === undefined ? "http" : "https"}://${this.endpoint}`;
  }

  get #httpUrl(): string {
    const { httpPort } = this.options;
    return httpPort === undefined ? this.clientUrl : this.clientUrl.replace(/:\d+$/, `:${httpPort}`);
  }

  get peerUrl(): string {
    return this.#peerUrlWith(this.peerPort, this.options.namespace?.peerName);
  }

  #peerUrlWith(port: number, host = this.options.namespace?.peerHost ?? "127.0.0.1"): string {
    const scheme = this.options.peerTls === undefined ? "http" : "https";
    return `${scheme}://${host}:${port}`;
  }

  get pid(): number {
    return this.#child?.pid ?? 0;
  }

  get running(): boolean {
    return this.#child !== undefined && this.#child.exitCode === null && this.#child.signalCode === null;
  }

  /** The flags that etcd's clients need to reach this server. */
  get clientFlags(): string[] {
    const tls = this.options.tls;
    const flags = ["--endpoints", tls === undefined ? this.endpoint : this.clientUrl];
    if (tls !== undefined) flags.push("--cacert", tls.ca, "--cert", tls.clientCert, "--key", tls.clientKey);
    if (this.options.user !== undefined) flags.push("--user", this.options.user);
    return flags;
  }

  flags(): string[] {
    const { dataDir, tls, extra, advertise, logLevel } = this.options;
    const name = this.options.name ?? "default";
    const listenPeer = this.#peerUrlWith(this.options.peerListenPort ?? this.peerPort);
    const advertisedPeer = advertise?.peer ?? this.peerUrl;
    const flags = ["--name", name, "--data-dir", dataDir, "--log-level", logLevel ?? "warn"];
    flags.push("--listen-client-urls", this.clientUrl);
    if (this.options.httpPort !== undefined) flags.push("--listen-client-http-urls", this.#httpUrl);
    flags.push("--advertise-client-urls", advertise?.client ?? this.clientUrl);
    if (this.options.hasDefaultPeerUrls !== true)
      flags.push("--listen-peer-urls", listenPeer, "--initial-advertise-peer-urls", advertisedPeer);
    flags.push(...this.#clusterFlags(`${name}=${advertisedPeer}`));
    if (tls !== undefined) {
      flags.push("--cert-file", tls.serverCert, "--key-file", tls.serverKey);
      flags.push("--trusted-ca-file", tls.ca, "--client-cert-auth");
    }
    return [...flags, ...this.#peerSecurity(), ...(extra ?? []), ...this.more];
  }

  #clusterFlags(alone: string): string[] {
    // Replicas find each other through the journal.
    if (this.command.argv.includes("--journal-url")) return [];
    const cluster = this.cluster ?? { state: "new", initial: alone };
    if ("discovery" in cluster) {
      const { token, endpoints } = cluster.discovery;
      return ["--discovery-token", token, "--discovery-endpoints", endpoints];
    }
    return ["--initial-cluster", cluster.initial, "--initial-cluster-state", cluster.state];
  }

  #peerSecurity(): string[] {
    const { peerTls } = this.options;
    if (peerTls === undefined) return [];
    if (peerTls === "auto") return ["--peer-auto-tls"];
    return [
      ...["--peer-cert-file", peerTls.serverCert, "--peer-key-file", peerTls.serverKey],
      ...["--peer-trusted-ca-file", peerTls.ca, "--peer-client-cert-auth"],
    ];
  }

  /** Starts the process again with the same data and ports. */
  async restart(): Promise<void> {
    this.spawn();
    await this.waitReady();
  }

  /** Starts the process without waiting until it is ready. */
  spawn(): void {
    if (this.#child !== undefined) throw new Error("the server is already running");
    const log = openSync(this.logFile, "a");
    const argv = [...(this.options.namespace?.exec ?? []), ...this.command.argv, ...this.flags()];
    const child = spawn(argv[0]!, argv.slice(1), {
      stdio: ["ignore", log, log],
    });
    closeSync(log);
    child.on("error", () => {
      // waitReady reports the error, together with the log.
    });
    killOnExit(child);
    this.#child = child;
  }

  async waitReady(timeoutMs = this.options.readyTimeoutMs ?? readyTimeoutMs): Promise<void> {
    try {
      await until(async () => !this.running || this.#healthy(), "a response", timeoutMs, 10);
      if (!this.running) throw new Error(`${this.#child?.exitCode ?? this.#child?.signalCode ?? "stopped"}`);
    } catch (error) {
      await this.kill();
      throw new Error(
        `${this.command.label} did not become ready (${errorText(error)})\n${tail(this.log())}`,
      );
    }
  }

  async #healthy(): Promise<boolean> {
    const { namespace } = this.options;
    if (namespace !== undefined) return isHealthy(namespace.clients, this.clientFlags);
    return (await this.httpStatus("/health")) === 200;
  }

  log(): string {
    return readFileSync(this.logFile, "utf8");
  }

  /** Requests a clean shutdown and waits for it. */
  stop(): Promise<void> {
    return this.#end("SIGTERM");
  }

  kill(): Promise<void> {
    return this.#end("SIGKILL");
  }

  /** Freezes (SIGSTOP) or resumes (SIGCONT) the process. */
  signal(signal: "SIGSTOP" | "SIGCONT"): void {
    this.#child?.kill(signal);
  }

  /** Waits until the process exits on its own, and returns its exit code. */
  async ended(limitMs = 30_000): Promise<number> {
    const child = this.#child;
    if (child === undefined) throw new Error("the server is not running");
    await until(() => child.exitCode !== null || child.signalCode !== null, "the process to exit", limitMs);
    this.#child = undefined;
    return child.exitCode ?? -1;
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    const child = this.#child;
    this.#child = undefined;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
    const ended = new Promise<void>((resolve) => child.once("exit", () => resolve()));
    child.kill(signal);
    const timer = setTimeout(() => child.kill("SIGKILL"), 30_000);
    await ended;
    clearTimeout(timer);
  }

  /** The body of a page on the client port or on another URL of the server; empty if there is no response. */
  async httpText(path: string, url = this.#httpUrl): Promise<string> {
    return (await this.#http(`${url}${path}`)).text;
  }

  /** The value of each series of /metrics, by its name with labels. Empty if the server does not respond. */
  async metrics(url = this.#httpUrl): Promise<Record<string, number>> {
    return parseMetrics(await this.httpText("/metrics", url));
  }

  async httpStatus(path: string): Promise<number> {
    return (await this.#http(`${this.#httpUrl}${path}`)).status;
  }

  #http(url: string): Promise<HttpResponse> {
    // The server's address exists only in its namespace, so a request from here would leave through the host's default
    // route.
    if (this.options.namespace !== undefined)
      throw new Error(`${url} exists only inside its network namespace`);
    const tls = this.options.tls && { ...readTls(this.options.tls), allowPartialTrustChain: true };
    return request(url, { timeout: 5_000, ...tls }).catch(noResponse);
  }
}

export function readTls(tls: Certificates): { ca: Buffer; cert: Buffer; key: Buffer } {
  return { ca: readFileSync(tls.ca), cert: readFileSync(tls.clientCert), key: readFileSync(tls.clientKey) };
}

export async function etcdctl(server: Server, ...args: string[]): Promise<string> {
  return mustRun([await peer("etcdctl"), ...server.clientFlags, "--command-timeout=30s", ...args]);
}
