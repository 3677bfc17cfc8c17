// A node on loopback: a member under a systemd unit, and a shell in which that unit is the machine's only one.
// systemd itself is the only thing that is imitated: `systemctl` passes its arguments to this process.
import { spawn } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { until } from "../../test/framework/until.ts";
import { type GatewayResponse, request, type View, viewOf } from "./gateway.ts";
import { finish, LIMIT_MS, type Machine, type Run, type Shared, track, USERS } from "./machine.ts";
import type { Step } from "./page.ts";
import { serviceOf, TRIAL_UNITS, unitText } from "./unit-file.ts";

/** These paths are those of the node's shell. The test finds them below the node's home. */
const UNIT_FILE = "/etc/systemd/system/etcd.service";
const FLAGS_FILE = "/etc/systemd/etcd.env";

export const SYSTEMCTL = `#!/bin/bash
[ "$UID" = 0 ] || { echo "Interactive authentication required." >&2; exit 1; }
${TRIAL_UNITS}
exec 3<>/dev/tcp/127.0.0.1/$SYSTEMD_PORT && echo "$*" >&3 && read -r code <&3 && exit "$code"
`;

export class LoopbackMachine implements Machine {
  readonly name: string;
  readonly home: string;
  isGone = false;
  #address = "127.0.0.1";
  readonly #ports: readonly number[];
  readonly #shared: Shared;
  #member: Run | undefined;

  constructor(name: string, home: string, ports: readonly number[], shared: Shared) {
    this.name = name;
    this.home = home;
    this.#ports = ports;
    this.#shared = shared;
  }

  get url(): string {
    return `http://${this.#address}:${this.#ports[0]}`;
  }

  get peerUrl(): string {
    return `http://${this.#address}:${this.#ports[1]}`;
  }

  get isRunning(): boolean {
    return this.#member !== undefined && this.#member.code === undefined;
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
  }

  setFlags(flags: Readonly<Record<string, string>>): void {
    for (const [name, value] of Object.entries(flags))
      fs.appendFileSync(this.home + FLAGS_FILE, `ETCD_${name.toUpperCase().replaceAll("-", "_")}=${value}\n`);
  }

  async run({ command, isUnprivileged, killAt }: Omit<Step, "on">): Promise<Run> {
    const systemd = createServer((socket) => void this.#control(socket).catch(() => socket.destroy()));
    await once(systemd.listen(0, "127.0.0.1"), "listening");
    const { hasUsers, variables } = this.#shared;
    const id = USERS.unprivileged;
    const user = isUnprivileged && hasUsers ? `setpriv --reuid=${id} --regid=${id} --clear-groups ` : "";
    const script = `mount -n --bind etc/systemd /etc/systemd && mount -n --bind run /run && exec ${user}${command} 2>&1`;
    const env = { ...variables, SYSTEMD_PORT: `${(systemd.address() as AddressInfo).port}` };
    const args = [process.getuid?.() === 0 ? "-m" : "-rm", "sh", "-c", script];
    const child = spawn("unshare", args, { env, cwd: this.home });
    const run = track(this.#shared, child, `${this.name}: ${user && "(not root) "}${command}`);
    const watched = ["wal", "data", "data/member", "etc/systemd"].map((path) => join(this.home, path));
    try {
      return await finish(run, killAt, watched);
    } finally {
      systemd.close();
    }
  }

  async #control(socket: Socket): Promise<void> {
    socket.on("error", () => socket.destroy());
    const verb = String(await once(socket, "data")).split(/\s/)[0]!;
    if (verb === "stop") await this.stop();
    if (verb === "start") this.#launch();
    socket.end(["stop", "start", "daemon-reload", "reset-failed"].includes(verb) ? "0\n" : "1\n");
  }

  #launch(): void {
    if (this.isRunning) return;
    const { variables, argv } = serviceOf(this.unit, this.home, this.name);
    const env = { ...this.#shared.variables, ...variables };
    const user = this.#shared.hasUsers ? { uid: USERS.member, gid: USERS.member } : {};
    const child = spawn(argv[0]!, argv.slice(1), { env, cwd: this.home, ...user });
    this.#member = track(this.#shared, child, `${this.name}: ${argv[0]}`);
  }

  async start(): Promise<void> {
    this.#launch();
    await until(
      async () => !this.isRunning || (await request(`${this.peerUrl}/version`)),
      `the start of ${this.name}`,
      LIMIT_MS,
      150,
    );
  }

  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    this.#member?.kill(signal);
    await this.#member?.closed;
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
