// A node on loopback: a member under a systemd unit, and a shell that sees no other unit and no other node's processes.
// systemd itself is the only thing that is imitated.

import { spawn } from "node:child_process";
import * as fs from "node:fs";
import { join } from "node:path";
import { type Holder, holdNamespaces } from "../namespaces.ts";
import { until } from "../until.ts";
import { type GatewayResponse, request, type View, viewOf } from "./gateway.ts";
import { Systemd, withControl } from "./installation/supervisors.ts";
import type { Step } from "./machine.ts";
import { finish, LIMIT_MS, type Machine, type Run, type Shared, track, USERS } from "./machine.ts";
import { serviceOf, unitText } from "./unit-file.ts";

/** These paths are those of the node's shell. The test finds them below the node's home. */
const UNIT_FILE = "/etc/systemd/system/etcd.service";
const FLAGS_FILE = "/etc/systemd/etcd.env";
const IS_ROOT = process.getuid?.() === 0;

export class LoopbackMachine implements Machine {
  readonly name: string;
  readonly home: string;
  isGone = false;
  #address = "127.0.0.1";
  readonly #ports: readonly number[];
  readonly #shared: Shared;
  readonly #systemd: Systemd;
  readonly #holder: Holder;

  static async boot(name: string, home: string, ports: readonly number[], shared: Shared) {
    const holder = await holdNamespaces(IS_ROOT ? [] : ["--map-root-user"], [
      "sh",
      "-c",
      "echo up; exec cat",
    ]);
    return new LoopbackMachine(name, home, ports, shared, holder);
  }

  private constructor(name: string, home: string, ports: readonly number[], shared: Shared, holder: Holder) {
    this.name = name;
    this.home = home;
    this.#ports = ports;
    this.#shared = shared;
    this.#holder = holder;
    this.#systemd = new Systemd(home, name, (argv, variables, uid) => {
      const user = shared.hasUsers ? [`--setuid=${uid}`, `--setgid=${uid}`] : [];
      return this.#spawn([...user, ...argv], variables, argv[0]!);
    });
  }

  #spawn(args: readonly string[], variables: Readonly<Record<string, string>>, what: string): Run {
    const user = IS_ROOT ? [] : ["--user", "--preserve-credentials"];
    const enter = [`--target=${this.#holder.pid}`, "--mount", "--pid", `--wdns=${this.home}`, ...user];
    const child = spawn("nsenter", [...enter, ...args], { env: { ...this.#shared.variables, ...variables } });
    return track(this.#shared, child, `${this.name}: ${what}`);
  }

  close(): Promise<void> {
    return this.#holder.close();
  }

  get url(): string {
    return `http://${this.#address}:${this.#ports[0]}`;
  }

  get peerUrl(): string {
    return `http://${this.#address}:${this.#ports[1]}`;
  }

  get isRunning(): boolean {
    return this.#systemd.isRunning;
  }

  get dataPaths(): string[] {
    return ["data", "wal"].map((name) => join(this.home, name));
  }

  get unit(): string {
    return unitText(this.home);
  }

  get program(): string {
    return fs.realpathSync(serviceOf(this.unit, this.home, this.name).argv[0]!);
  }

  install(program: string): void {
    for (const path of ["/etc/systemd/system", "/run/systemd/system"])
      fs.mkdirSync(this.home + path, { recursive: true });
    const user = this.#shared.hasUsers ? `User=${USERS.member}\n` : "";
    const unit = `[Service]\n${user}EnvironmentFile=${FLAGS_FILE}\nExecStart=${program}\n`;
    fs.writeFileSync(this.home + UNIT_FILE, unit);
    this.#systemd.reload();
  }

  setFlags(flags: Readonly<Record<string, string>>): void {
    for (const [name, value] of Object.entries(flags))
      fs.appendFileSync(this.home + FLAGS_FILE, `ETCD_${name.toUpperCase().replaceAll("-", "_")}=${value}\n`);
  }

  run({ command, isUnprivileged, killAt }: Omit<Step, "on">): Promise<Run> {
    const { hasUsers } = this.#shared;
    const id = USERS.unprivileged;
    const user = isUnprivileged && hasUsers ? `setpriv --reuid=${id} --regid=${id} --clear-groups ` : "";
    const script = `mount -n --bind etc/systemd /etc/systemd && mount -n --bind run /run && exec ${user}${command} 2>&1`;
    const watched = ["wal", "data", "data/member", "etc/systemd"].map((path) => join(this.home, path));
    return withControl(this.#systemd, "127.0.0.1", (control) => {
      const what = `${user && "(not root) "}${command}`;
      return finish(this.#spawn(["unshare", "--mount", "sh", "-c", script], control, what), killAt, watched);
    });
  }

  async start(): Promise<void> {
    this.#systemd.boot();
    await until(
      async () => !this.isRunning || (await request(`${this.peerUrl}/version`)),
      `the start of ${this.name}`,
      LIMIT_MS,
      150,
    );
  }

  stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    return this.#systemd.halt(signal);
  }

  async switchOff(): Promise<void> {
    await this.stop("SIGKILL");
    this.isGone = true;
  }

  async move(): Promise<string> {
    this.#address = "127.0.1.3";
    return this.#address;
  }

  view(): Promise<View | undefined> {
    return viewOf(this);
  }

  async call(method: string, body: object): Promise<GatewayResponse | undefined> {
    if (!this.isRunning) return undefined;
    return await request(`${this.url}/v3/${method}`, { method: "POST", body: JSON.stringify(body) });
  }
}
