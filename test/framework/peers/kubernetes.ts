// A real kube-apiserver on an etcd-compatible server, its kubectl, and an HTTPS client for its API. It
// listens on loopback only, with a fixed token.
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { Agent } from "node:https";
import { join } from "node:path";
import { errorText } from "../../../src/base/error-text.ts";
import { type Certificates, makeCertificates } from "../certificates.ts";
import { type HttpResponse, noResponse, request } from "../http.ts";
import { freePort } from "../ports.ts";
import { killOnExit } from "../process/children.ts";
import { type CommandOptions, type CommandResult, mustRun, runCommand, tail } from "../process/command.ts";
import type { Server } from "../server.ts";
import { until } from "../until.ts";
import { kubectl, peer } from "./go-programs.ts";

const readyTimeoutMs = 90_000;
const token = "interop-token";

/** Starts a component of Kubernetes, and appends its output to the file. */
export function spawnLogged(argv: readonly string[], logFile: string): ChildProcess {
  const log = openSync(logFile, "a");
  const child = spawn(argv[0]!, argv.slice(1), { stdio: ["ignore", log, log] });
  closeSync(log);
  killOnExit(child);
  return child;
}

export class Kubernetes {
  #child: ChildProcess;
  readonly #port: number;
  readonly #logFile: string;
  readonly #kubectl: readonly string[];
  readonly #ca: Buffer;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 16 });

  private constructor(
    child: ChildProcess,
    port: number,
    logFile: string,
    kubectlArgv: readonly string[],
    certificates: Certificates,
  ) {
    this.#child = child;
    this.#port = port;
    this.#logFile = logFile;
    this.#kubectl = kubectlArgv;
    this.#ca = readFileSync(certificates.ca);
  }

  /** `servers` is a single server, or the members of a cluster. */
  static async start(
    servers: readonly Pick<Server, "clientUrl" | "options">[],
    dir: string,
    extra: readonly string[] = [],
    program?: string,
  ): Promise<Kubernetes> {
    const own = await makeCertificates(join(dir, "apiserver-tls"));
    const port = await freePort();
    const tokens = join(dir, "tokens.csv");
    writeFileSync(tokens, `${token},admin,1,"system:masters"\n`, { mode: 0o600 });
    const argv = [
      program ?? (await peer("kube-apiserver")),
      `--etcd-servers=${servers.map(({ clientUrl }) => clientUrl).join(",")}`,
      "--bind-address=127.0.0.1",
      `--secure-port=${port}`,
    ];
    const tls = servers[0]!.options.tls;
    if (tls !== undefined) {
      argv.push(
        `--etcd-cafile=${tls.ca}`,
        `--etcd-certfile=${tls.clientCert}`,
        `--etcd-keyfile=${tls.clientKey}`,
      );
    }
    argv.push(
      `--tls-cert-file=${own.serverCert}`,
      `--tls-private-key-file=${own.serverKey}`,
      `--token-auth-file=${tokens}`,
    );
    argv.push(
      "--endpoint-reconciler-type=none",
      "--authorization-mode=AlwaysAllow",
      "--advertise-address=127.0.0.1",
    );
    argv.push(
      "--service-cluster-ip-range=10.0.0.0/24",
      "--service-account-issuer=https://kubernetes.default.svc",
    );
    argv.push(
      `--service-account-key-file=${own.accountPublicKey}`,
      `--service-account-signing-key-file=${own.accountKey}`,
      ...extra,
    );
    const logFile = join(dir, "apiserver.log");
    const child = spawnLogged(argv, logFile);
    const kubectlArgv = [
      await kubectl(),
      `--server=https://127.0.0.1:${port}`,
      `--certificate-authority=${own.ca}`,
      `--token=${token}`,
    ];
    const kubernetes = new Kubernetes(child, port, logFile, kubectlArgv, own);
    await kubernetes.waitReady();
    return kubernetes;
  }

  async waitReady(): Promise<void> {
    const ready = async () => {
      const exit = this.#child.exitCode ?? this.#child.signalCode;
      if (exit !== null) throw new Error(`it has exited with ${exit}`);
      return (await this.call("GET", "/readyz")).status === 200;
    };
    try {
      await until(ready, "/readyz", readyTimeoutMs, 100);
    } catch (error) {
      const log = tail(readFileSync(this.#logFile, "utf8"), 15);
      await this.stop();
      throw new Error(`kube-apiserver did not become ready (${errorText(error)})\n${log}`);
    }
  }

  async stop(): Promise<void> {
    this.#agent.destroy();
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    const ended = new Promise<void>((resolve) => this.#child.once("exit", () => resolve()));
    this.#child.kill("SIGKILL");
    await ended;
  }

  /** Kills the API server, and starts it on the same port. `extra` overrides earlier flags. */
  async restart(extra: readonly string[]): Promise<void> {
    await this.stop();
    this.#child = spawnLogged([...this.#child.spawnargs, ...extra], this.#logFile);
    await this.waitReady();
  }

  /** A kubeconfig for this API server, as JSON, which is valid YAML. */
  kubeconfig(): string {
    const cluster = {
      server: `https://127.0.0.1:${this.#port}`,
      "certificate-authority-data": this.#ca.toString("base64"),
    };
    return JSON.stringify({
      "current-context": "interop",
      contexts: [{ name: "interop", context: { cluster: "interop", user: "interop" } }],
      clusters: [{ name: "interop", cluster }],
      users: [{ name: "interop", user: { token } }],
    });
  }

  kubectl(args: readonly string[], input?: string): Promise<string> {
    return mustRun([...this.#kubectl, ...args], input === undefined ? {} : { input });
  }

  tryKubectl(args: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
    return runCommand([...this.#kubectl, ...args], options);
  }

  /** Makes one API call. The status is 0 if there was no response. */
  call(method: string, path: string, body?: unknown): Promise<HttpResponse> {
    const type = method === "PATCH" ? "application/merge-patch+json" : "application/json";
    const headers = { authorization: `Bearer ${token}`, "content-type": type };
    const options = { path, method, headers, ca: this.#ca, agent: this.#agent, timeout: 30_000 };
    return request(`https://127.0.0.1:${this.#port}`, { ...options, body: JSON.stringify(body) }).catch(
      noResponse,
    );
  }
}
