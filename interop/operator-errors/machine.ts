// One node of a cluster: a member under a systemd unit, and a shell in which that unit is the machine's only one.
// systemd itself is the only thing that is imitated: `systemctl` passes its arguments to this process.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { MachineFiles } from "../../src/tools/host/settings/machine-files.ts";
import { unitLaunches } from "../../src/tools/host/settings/units.ts";
import { killOnExit } from "../lib/process/children.ts";
import { until } from "../lib/until.ts";
import type { Step } from "./page.ts";

export const USERS = { member: 65534, unprivileged: 65533 } as const;
export const LIMIT_MS = 240_000;
const CALL_MS = 1500;
/** These paths are those of the node's shell. The test finds them below the node's home. */
const UNIT_FILE = "/etc/systemd/system/etcd.service";
const FLAGS_FILE = "/etc/systemd/etcd.env";

export const SYSTEMCTL = `#!/bin/bash
[ "$UID" = 0 ] || { echo "Interactive authentication required." >&2; exit 1; }
exec 3<>/dev/tcp/127.0.0.1/$SYSTEMD_PORT && echo "$*" >&3 && read -r code <&3 && exit "$code"
`;

/** `code` is undefined while the process runs, and null when the test has killed it. */
export type Run = {
  readonly child: ChildProcess;
  readonly what: string;
  readonly closed: Promise<unknown>;
  output: string;
  code?: number | null;
};

export type Shared = {
  readonly variables: Record<string, string>;
  readonly runs: Run[];
  /** If false, everything runs as the test's own user. */
  readonly hasUsers: boolean;
};

/** What a linearizable read of all keys returns. */
export type View = { readonly cluster: string; readonly revision: number; readonly keys: string };

export class Machine {
  readonly name: string;
  readonly home: string;
  address = "127.0.0.1";
  /** The machine is switched off, so no command can be run on it. */
  isGone = false;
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
    return `http://${this.address}:${this.#ports[0]}`;
  }

  get peerUrl(): string {
    return `http://${this.address}:${this.#ports[1]}`;
  }

  get isRunning(): boolean {
    return this.#member !== undefined && this.#member.code === undefined;
  }

  /** The drop-in that overrides the unit file, or else the unit file. */
  get unit(): string {
    const files = [UNIT_FILE, `${UNIT_FILE}.d/zz-program.conf`].map((path) => this.home + path);
    return fs.readFileSync(files.findLast((path) => fs.existsSync(path))!, "utf8");
  }

  get program(): string {
    return /^ExecStart=(\S+)/m.exec(this.unit)![1]!;
  }

  install(program: string): void {
    for (const path of ["/etc/systemd/system", "/run/systemd/system"])
      fs.mkdirSync(this.home + path, { recursive: true });
    const user = this.#shared.hasUsers ? `User=${USERS.member}\n` : "";
    const unit = `[Service]\n${user}EnvironmentFile=${FLAGS_FILE}\nExecStart=${program}\n`;
    fs.writeFileSync(this.home + UNIT_FILE, unit);
  }

  /** Adds flags to the member's settings. Later ones override earlier ones. */
  setFlags(flags: Readonly<Record<string, string>>): void {
    for (const [name, value] of Object.entries(flags))
      fs.appendFileSync(this.home + FLAGS_FILE, `ETCD_${name.toUpperCase().replaceAll("-", "_")}=${value}\n`);
  }

  /** Runs a command in the node's mount namespace, and resolves when it has exited. */
  async run({ command, isUnprivileged, killAt }: Omit<Step, "on">): Promise<Run> {
    const systemd = createServer((socket) => void this.#control(socket).catch(() => socket.destroy()));
    await once(systemd.listen(0, "127.0.0.1"), "listening");
    const { hasUsers, variables } = this.#shared;
    const id = USERS.unprivileged;
    const user = isUnprivileged && hasUsers ? `setpriv --reuid=${id} --regid=${id} --clear-groups ` : "";
    const script = `mount -n --bind etc/systemd /etc/systemd && mount -n --bind run /run && exec ${user}${command} 2>&1`;
    const env = { ...variables, SYSTEMD_PORT: `${(systemd.address() as AddressInfo).port}` };
    const args = [process.getuid?.() === 0 ? "-m" : "-rm", "sh", "-c", script];
    const run = this.#track(
      spawn("unshare", args, { env, cwd: this.home }),
      `${user && "(not root) "}${command}`,
    );
    if (killAt !== undefined) this.#killAtEvent(run, killAt);
    try {
      await until(() => run.code !== undefined, `${command} to exit`, LIMIT_MS);
      return run;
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
    const { variables, args } = unitLaunches(new MachineFiles(this.home))[0]!;
    const env = { ...this.#shared.variables, ...variables };
    const user = this.#shared.hasUsers ? { uid: USERS.member, gid: USERS.member } : {};
    this.#member = this.#track(spawn(this.program, args, { env, cwd: this.home, ...user }), this.program);
  }

  /** Resolves when the member responds on its peer port, or has exited. */
  async start(): Promise<void> {
    this.#launch();
    await until(
      async () => !this.isRunning || (await call(`${this.peerUrl}/version`)),
      `the start of ${this.name}`,
      LIMIT_MS,
      150,
    );
  }

  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    this.#member?.child.kill(signal);
    await this.#member?.closed;
  }

  /** Undefined if the member does not serve. */
  async view(): Promise<View | undefined> {
    const reply = await this.call("kv/range", { key: "AA==", range_end: "AA==" });
    if (reply === undefined) return undefined;
    const keys = (reply.kvs ?? []).map(({ key }) => atob(key)).join("");
    return { cluster: reply.header.cluster_id, revision: Number(reply.header.revision), keys };
  }

  async call(method: string, request: object): Promise<HttpResponse | undefined> {
    if (!this.isRunning) return undefined;
    return await call(`${this.url}/v3/${method}`, { method: "POST", body: JSON.stringify(request) });
  }

  #track(child: ChildProcess, what: string): Run {
    killOnExit(child);
    const closed = new Promise<void>((resolve) => {
      child.on("close", (code) => {
        run.code = child.killed ? null : (code ?? 128);
        resolve();
      });
    });
    const run: Run = { child, closed, what: `${this.name}: ${what}`, output: "" };
    this.#shared.runs.push(run);
    for (const stream of [child.stdout!, child.stderr!])
      stream.on("data", (chunk) => {
        run.output += chunk;
      });
    return run;
  }

  #killAtEvent({ child }: Run, count: number): void {
    let left = count;
    const isLast = (): boolean => --left === 0 && child.kill("SIGKILL");
    const watch = (path: string): void => {
      try {
        if (!fs.statSync(path).isDirectory()) return;
        // A running member writes to its files all the time, so only new and renamed files count.
        const watcher = fs.watch(path, (event, name) => {
          if (event === "rename" && !isLast() && left > 0) watch(join(path, name ?? ""));
        });
        child.on("exit", () => watcher.close());
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      }
    };
    child.setMaxListeners(0);
    for (const path of ["wal", "data", "data/member", "etc/systemd"]) watch(join(this.home, path));
    child.stdout!.on("data", (chunk) => {
      for (const _ of String(chunk).matchAll(/^\[\d+\/\d+\]/gm)) isLast();
    });
  }
}

type HttpResponse = {
  readonly header: { readonly revision: string; readonly cluster_id: string };
  readonly kvs?: readonly { readonly key: string }[];
  readonly members?: readonly { name?: string; isLearner?: boolean; peerURLs: readonly string[] }[];
};

async function call(url: string, request: RequestInit = {}): Promise<HttpResponse | undefined> {
  try {
    const response = await fetch(url, {
      ...request,
      headers: { connection: "close" },
      signal: AbortSignal.timeout(CALL_MS),
    });
    const text = await response.text();
    return response.ok ? (JSON.parse(text) as HttpResponse) : undefined;
  } catch {
    return undefined;
  }
}
