// The machines of an incident, the hub whose bridge connects them, and their cgroups. All of it must disappear when this
// process exits.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { Cgroup } from "../../test/framework/cgroup.ts";
import { createLan, type Lan, Namespaces, RUNNER } from "../../test/framework/namespaces.ts";
import { realPeer } from "../../test/framework/peers/go-programs.ts";
import { type CommandResult, mustRun, runCommand } from "../../test/framework/process/command.ts";

const PATH = `${dirname(process.execPath)}:/usr/sbin:/usr/bin:/sbin:/bin`;
const COMMAND_MILLIS = 180_000;

/** Gives a machine the directories of a kubeadm node without systemd, and a /sys that shows its own interfaces. */
const PREPARE = `rm -r /run/systemd
mkdir -p /mnt/log /run/cgroup /run/home; mkdir -m 700 /var/lib/etcd; mount -n --bind /mnt/log /var/log
mount -n --rbind /sys/fs/cgroup /run/cgroup; mount -n -t sysfs -o ro sysfs /sys; mount -n --move /run/cgroup /sys/fs/cgroup`;

/** The hub's process. It removes the cgroup $1 when its input closes, so that none is left even after a crash. */
const HUB = `trap '' INT TERM; echo $$; cat; exec 2> /dev/null
for _ in $(seq 600); do find "$1" -depth -type d -delete; [ -d "$1" ] || exit; sleep 0.1; done`;

/** The hub or a machine. */
export class Machine {
  readonly name: string;
  readonly address: string;
  readonly lan: Lan;
  /** The machine's device on the bridge. */
  readonly port: string;
  /** Undefined for the hub, which has the host's files. */
  readonly #namespaces: Namespaces | undefined;
  readonly #site: Site;

  constructor(site: Site, lan: Lan, number: number, namespaces?: Namespaces) {
    this.#site = site;
    this.lan = lan;
    this.name = `cp${number}`;
    this.address = lan.address(number);
    this.port = `${lan.bridge}-${number}`;
    this.#namespaces = namespaces;
  }

  /** The path under which the host sees a file of this machine. */
  path(file: string): string {
    return this.#namespaces!.root + file;
  }

  write(file: string, text: string): void {
    mkdirSync(dirname(this.path(file)), { recursive: true });
    writeFileSync(this.path(file), text, { mode: 0o600 });
  }

  run(argv: readonly string[]): Promise<CommandResult> {
    return runCommand(this.#entering(argv), { timeoutMs: COMMAND_MILLIS });
  }

  mustRun(argv: readonly string[], input = ""): Promise<string> {
    return mustRun(this.#entering(argv), { input });
  }

  async ip(...commands: string[]): Promise<void> {
    await this.mustRun(["ip", "-batch", "-"], `${commands.join("\n")}\n`);
  }

  /** Starts a command of interop/go/incident, or a link, which runs until the site closes. Resolves when it is ready. */
  async start(command: string, settings: object, onLine?: (line: string) => void): Promise<void> {
    // A real link does not compete with the machines for CPU time.
    const program =
      command === "link" ? ["nice", "-n", "-15", await realPeer("network")] : [await realPeer("incident")];
    const argv = this.#entering([...program, command]);
    await this.#site.spawn(argv, `${JSON.stringify(settings)}\n`, onLine);
  }

  #entering(argv: readonly string[]): string[] {
    const environment = ["env", "-i", `PATH=${PATH}`, "HOME=/run/home"];
    return [...(this.#namespaces ?? this.lan).enter, ...environment, ...argv];
  }
}

/** Owns the processes and cgroups of one incident. */
export class Site {
  readonly directory: string;
  readonly #children: ChildProcess[] = [];
  readonly #machines: Namespaces[] = [];
  readonly #cgroup: Cgroup;

  constructor(directory: string) {
    this.directory = directory;
    this.#cgroup = Cgroup.named(basename(directory), ["cpu"]);
  }

  async addHub(): Promise<Machine> {
    const pid = await this.spawn(
      ["unshare", "--net", "sh", "-c", HUB, "hub", ...this.#cgroup.directories],
      "",
    );
    const hub = new Machine(this, await createLan(["nsenter", `--target=${pid}`, "--net"]), RUNNER);
    await hub.ip("link set dev lo up");
    return hub;
  }

  async addMachine({ lan, address }: Machine, number: number): Promise<Machine> {
    const namespaces = await Namespaces.boot(join(this.directory, `cp${number}`), `cp${number}`, lan, number);
    this.#machines.push(namespaces);
    await namespaces.shell(`${PREPARE}\nip route add default via ${address}`);
    return new Machine(this, lan, number, namespaces);
  }

  /** Returns the CPU cgroup `name`, such as "cp1" or "cp1/etcd", which is created if necessary. It has one directory. */
  cgroup(name: string): Cgroup {
    return name.split("/").reduce((parent, each) => parent.child(each), this.#cgroup.create());
  }

  /** Starts a program that exits when its input closes, and returns its first line of output. */
  spawn(argv: readonly string[], input: string, onLine?: (line: string) => void): Promise<string> {
    const child = spawn(argv[0]!, argv.slice(1));
    this.#children.push(child);
    let errors = "";
    child.stderr.on("data", (bytes) => {
      errors = String(bytes);
    });
    child.stdin.on("error", () => child.kill()).write(input);
    return new Promise((resolve, reject) => {
      createInterface(child.stdout)
        .once("line", resolve)
        .on("line", (line) => onLine?.(line));
      child.once("error", reject).once("close", () => reject(new Error(`${argv.at(-1)}: ${errors}`)));
    });
  }

  /** Returns a function that ends the programs which are started from now on. */
  checkpoint(): () => void {
    const { length } = this.#children;
    return () => {
      for (const child of this.#children.slice(length)) child.stdin!.end();
    };
  }

  async close(): Promise<void> {
    const running = this.#children.filter(
      ({ exitCode, signalCode }) => exitCode === null && signalCode === null,
    );
    for (const child of running) child.stdin!.end();
    await Promise.all([
      ...running.map((child) => once(child, "exit")),
      ...this.#machines.map((each) => each.close()),
    ]);
  }
}
