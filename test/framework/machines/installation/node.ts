// A node of a generated installation: a machine of its own, with a layout's files and a supervisor. The member is started
// only from those files, and never from what Cairn makes of them.
import * as fs from "node:fs";
import { createInterface } from "node:readline";
import { type Lan, type Namespaces, RUNNER } from "../../namespaces.ts";
import { until } from "../../until.ts";
import { type GatewayResponse, type Request, request, type View, viewOf } from "../gateway.ts";
import type { Step } from "../machine.ts";
import { finish, LIMIT_MS, type Machine, type Run, type Shared, track, USERS } from "../machine.ts";
import { unitText } from "../unit-file.ts";
import type { Authority } from "./authority.ts";
import type { Flags, Layout } from "./layouts.ts";
import { Kubelet, type Launch, MANIFEST, type Supervisor, Systemd, withControl } from "./supervisors.ts";
import { type UrlStyle, urlsOf } from "./urls.ts";
import type { Version } from "./versions.ts";

const JOURNAL = "/run/etcd.log";
export const JOURNALCTL = `#!/bin/sh\ncase "$*" in *etcd*) cat ${JOURNAL} 2> /dev/null;; esac\n`;

export function podLog(host: string, name: string, restarts = 0): string {
  return `/var/log/pods/kube-system_${name}-${host}_${"5e".repeat(16)}/${name}/${restarts}.log`;
}

/** What all nodes of an installation have in common. */
export type Surroundings = {
  readonly shared: Shared;
  readonly layout: Layout;
  readonly urls: UrlStyle;
  readonly lan: Lan;
  readonly authority: Authority | undefined;
  /** The program of each image. */
  readonly programs: ReadonlyMap<string, string>;
};

export class Node implements Machine {
  readonly name: string;
  readonly hostname: string;
  readonly box: Namespaces;
  /** The real data directory and WAL directory, as the node sees them. */
  directories: readonly string[] = [];
  isGone = false;
  hasPeerTls: boolean;
  /** The directory of the member's cgroup. */
  cgroup: string | undefined;
  /** Changes the command with which the supervisor starts the member. */
  wrap = (argv: readonly string[]): readonly string[] => argv;
  readonly #around: Surroundings;
  readonly #supervisor: Supervisor;
  #host: number;
  #hasMoved = false;
  #starts = 0;
  #flags: Flags = {};
  #version: Version | undefined;

  constructor(at: number, box: Namespaces, around: Surroundings) {
    const { layout, programs } = around;
    ({ member: this.name, host: this.hostname } = layout.names(at));
    this.box = box;
    this.hasPeerTls = layout.tls !== undefined;
    this.#around = around;
    this.#host = at + 1;
    const launch: Launch = (argv, variables, uid) => {
      const what = `${argv[0]} (${this.#version?.name} was installed)`;
      return this.#log(this.#spawn(this.wrap(argv), variables, uid, what, this.cgroup));
    };
    this.#supervisor =
      layout.program === undefined
        ? new Kubelet(box.root, programs, launch)
        : new Systemd(box.root, this.hostname, launch);
    this.#flags = { name: this.name, "log-level": "warn" };
  }

  get home(): string {
    return this.box.root;
  }

  get dataPaths(): string[] {
    return this.directories.map((path) => this.home + path);
  }

  get address(): string {
    return this.#around.lan.address(this.#host);
  }

  get url(): string {
    return `${this.#around.authority === undefined ? "http" : "https"}://${this.address}:2379`;
  }

  get peerUrl(): string {
    return this.urlFlags["initial-advertise-peer-urls"]!;
  }

  get urlFlags(): Flags {
    const { listenClient, advertiseClient, listenPeer, advertisePeer } = this.#around.urls;
    const [client, peer] = [this.url.split(":")[0]!, this.hasPeerTls ? "https" : "http"];
    // `cairn member set-address` is given an address, which then replaces the host name.
    const host = this.#hasMoved ? this.address : this.hostname;
    return {
      "listen-client-urls": urlsOf(listenClient, client, this.address, host),
      "advertise-client-urls": urlsOf(advertiseClient, client, this.address, host),
      "listen-peer-urls": urlsOf(listenPeer, peer, this.address, host),
      "initial-advertise-peer-urls": urlsOf(advertisePeer, peer, this.address, host),
    };
  }

  get flags(): Flags {
    return { ...this.#around.layout.flags?.(this.#version!), ...this.#flags };
  }

  get isRunning(): boolean {
    return this.#supervisor.isRunning;
  }

  get program(): string {
    return this.#supervisor.program;
  }

  get unit(): string | undefined {
    return this.#around.layout.program === undefined ? undefined : unitText(this.home);
  }

  /** Replaces the program, as a package or a new image does. A running member is not restarted. */
  install(version: Version): void {
    const { layout, programs } = this.#around;
    this.#version = version;
    if (layout.program !== undefined) this.box.write(layout.program, `->${programs.get(version.image)}`);
    this.setFlags({});
  }

  /** An empty value removes the flag. A running member is not restarted. */
  setFlags(flags: Flags): void {
    this.#flags = Object.fromEntries(
      Object.entries({ ...this.#flags, ...flags }).filter(([, value]) => value !== ""),
    );
    const [path, text] = this.#around.layout.settings(this.flags, this.#version!);
    // While a command has stopped the pod, the operator edits the manifest where that command has put it.
    const aside = "/etc/kubernetes/etcd.yaml";
    const isAside = path === MANIFEST && !fs.existsSync(this.home + path) && fs.existsSync(this.home + aside);
    this.box.write(isAside ? aside : path, text);
    this.#supervisor.reload();
  }

  run({ command, isUnprivileged, killAt }: Omit<Step, "on">): Promise<Run> {
    const [uid, note] = isUnprivileged ? [USERS.unprivileged, "(not root) "] : [0, ""];
    return withControl(this.#supervisor, this.#around.lan.address(RUNNER), (variables) => {
      const run = this.#spawn(["sh", "-c", `exec ${command} 2>&1`], variables, uid, note + command);
      return finish(run, killAt, [...this.dataPaths, `${this.dataPaths[0]}/member`]);
    });
  }

  /** Copies the member's output to the journal, or to a new log of its pod. */
  #log(member: Run): Run {
    const isPod = this.#around.layout.program === undefined;
    const path = isPod ? podLog(this.hostname, "etcd", this.#starts++) : JOURNAL;
    if (isPod) this.box.write(path, "");
    const file = fs.openSync(this.home + path, "a");
    createInterface(member.child.stderr!).on("line", (line) =>
      fs.writeSync(file, `${isPod ? `${new Date().toISOString()} stderr F ` : ""}${line}\n`),
    );
    member.child.on("close", () => fs.closeSync(file));
    return member;
  }

  #spawn(argv: readonly string[], variables: Flags, uid: number, what: string, cgroup?: string): Run {
    const { shared } = this.#around;
    const child = this.box.spawn(
      argv,
      { ...shared.variables, ...variables },
      shared.hasUsers ? uid : 0,
      cgroup,
    );
    return track(shared, child, `${this.name}: ${what}`);
  }

  async start(): Promise<void> {
    if (this.isGone) await this.box.ip("link set eth0 up");
    this.#supervisor.boot();
    const peerUrl = `${this.hasPeerTls ? "https" : "http"}://${this.address}:2380`;
    const url = `${this.flags["listen-peer-urls"] === "http://127.0.0.1:2380" ? this.url : peerUrl}/version`;
    await until(
      async () => !this.isRunning || (await this.#request(url)),
      `the start of ${this.name}`,
      LIMIT_MS,
      300,
    );
  }

  stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    return this.#supervisor.halt(signal);
  }

  /** Packets to the machine are dropped from now on. */
  async switchOff(): Promise<void> {
    await this.box.ip("link set eth0 down");
    await this.stop("SIGKILL");
    this.isGone = true;
  }

  async move(): Promise<string> {
    this.#host += 10;
    this.#hasMoved = true;
    await this.box.ip("address flush dev eth0", `address add ${this.address}/24 dev eth0`);
    return this.address;
  }

  view(): Promise<View | undefined> {
    return viewOf(this);
  }

  call(method: string, body: object): Promise<GatewayResponse | undefined> {
    return this.http(`/v3/${method}`, { method: "POST", body: JSON.stringify(body) });
  }

  async http(path: string, options: Request = {}): Promise<GatewayResponse | undefined> {
    return this.isRunning ? await this.#request(this.url + path, options) : undefined;
  }

  #request(url: string, options: Request = {}): Promise<GatewayResponse | undefined> {
    return request(url, { ...options, secureContext: this.#around.authority?.context });
  }

  async close(): Promise<void> {
    const halted = this.stop("SIGKILL");
    this.#supervisor.close();
    await halted;
    await this.box.close();
  }
}
