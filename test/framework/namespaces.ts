// A machine made of Linux namespaces: its own processes, host name, network, /etc, /usr, /mnt, /run and parts of /var. Its
// network is a bridge in a private network namespace, so nothing here may touch the host's interfaces or files.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { dirname } from "node:path";
import { check } from "./case.ts";
import { killOnExit } from "./process/children.ts";
import { mustRun } from "./process/command.ts";

/** Set in a process that was started in a new network namespace. */
export const PRIVATE_NETWORK = "CAIRN_PRIVATE_NETWORK";

/** Runs this program again, because its bridges must not appear among the host's interfaces. */
export async function runInPrivateNetwork(): Promise<void> {
  const env = { ...process.env, [PRIVATE_NETWORK]: "1" };
  const child = spawn("unshare", ["--net", process.execPath, ...process.argv.slice(1)], {
    env,
    stdio: "inherit",
  });
  killOnExit(child);
  process.exitCode = (await once(child, "exit"))[0] ?? 1;
}

/** The first process ends with its standard input, and the kernel then kills the others and drops the mounts. */
const BOOT = `for path in /run /var/log /var/backups; do mount -n -t tmpfs -o mode=755 tmpfs $path; done
for top in etc usr; do
  mkdir -p /run/.$top/upper /run/.$top/work
  mount -n -t overlay -o lowerdir=/$top,upperdir=/run/.$top/upper,workdir=/run/.$top/work overlay /$top
done
mkdir -p "$1/lib" "$1/mnt" /run/systemd/system
mount -n --bind "$1/lib" /var/lib
mount -n --bind "$1/mnt" /mnt
echo "$2" >/proc/sys/kernel/hostname
echo up
exec cat`;

export type Lan = {
  readonly bridge: string;
  readonly address: (host: number) => string;
  /** The command prefix that enters the bridge's namespace. It is empty if that is the runner's own. */
  readonly enter: readonly string[];
};
/** The host number of the test itself. */
export const RUNNER = 254;

let lans = 0;

export async function createLan(enter: readonly string[] = []): Promise<Lan> {
  check(enter.length > 0 || PRIVATE_NETWORK in process.env, "machines need a network namespace of their own");
  const number = ++lans;
  const lan: Lan = {
    enter,
    bridge: `lan${number}`,
    address: (host) => `10.${(number >> 8) & 255}.${number & 255}.${host}`,
  };
  await ip(
    enter,
    `link add ${lan.bridge} address 02:00:00:00:00:01 up type bridge`,
    `address add ${lan.address(RUNNER)}/24 dev ${lan.bridge}`,
  );
  return lan;
}

export async function removeLan({ bridge, enter }: Lan): Promise<void> {
  await ip(enter, `link delete ${bridge}`);
}

export function ip(prefix: readonly string[], ...commands: readonly string[]): Promise<string> {
  return mustRun([...prefix, "ip", "-batch", "-"], { input: `${commands.join("\n")}\n` });
}

/** unshare and nsenter fork, and do not pass signals on. Undefined before the fork and after the exit. */
function childOf({ pid, exitCode, signalCode }: ChildProcess): number | undefined {
  if (exitCode !== null || signalCode !== null) return undefined;
  return Number(fs.readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8")) || undefined;
}

/** Sends a signal to the program that `Namespaces.spawn` has started. */
export function signalInside(parent: ChildProcess, signal: NodeJS.Signals): void {
  if (parent.exitCode !== null || parent.signalCode !== null) return;
  const pid = childOf(parent);
  if (pid === undefined) return void setTimeout(signalInside, 20, parent, signal);
  try {
    process.kill(pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}

/** Runs the first process of new namespaces, which must print a line. They last until `close`. */
export async function holdNamespaces(
  flags: readonly string[],
  argv: readonly string[],
): Promise<{ readonly pid: number; close(): Promise<void> }> {
  const always = ["--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];
  const holder = spawn("unshare", [...flags, ...always, ...argv], { stdio: ["pipe", "pipe", "inherit"] });
  killOnExit(holder);
  await once(holder.stdout, "readable");
  check(holder.stdout.read() !== null, "cannot create the namespaces of a machine");
  holder.stdout.resume();
  return {
    pid: childOf(holder)!,
    async close() {
      const exited = holder.exitCode ?? holder.signalCode ?? once(holder, "exit");
      holder.stdin.end();
      await exited;
    },
  };
}

export type Holder = Awaited<ReturnType<typeof holdNamespaces>>;

export class Namespaces {
  /** The machine's root directory. An absolute symbolic link below it would lead to the host's files. */
  readonly root: string;
  /** The command prefix that runs a program on the machine. */
  readonly enter: readonly string[];
  readonly #holder: Holder;

  private constructor(holder: Holder) {
    this.root = `/proc/${holder.pid}/root`;
    this.#holder = holder;
    this.enter = ["nsenter", `--target=${holder.pid}`, "--mount", "--net", "--uts", "--pid"];
  }

  /** /var/lib and /mnt are kept in `directory`. */
  static async boot(directory: string, hostname: string, lan: Lan, host: number): Promise<Namespaces> {
    const holder = await holdNamespaces(["--net", "--uts"], ["sh", "-ec", BOOT, "boot", directory, hostname]);
    const machine = new Namespaces(holder);
    await ip(
      lan.enter,
      `link add ${lan.bridge}-${host} up master ${lan.bridge} type veth peer name eth0 netns ${holder.pid}`,
    );
    await machine.ip("link set lo up", "link set eth0 up", `address add ${lan.address(host)}/24 dev eth0`);
    return machine;
  }

  ip(...commands: readonly string[]): Promise<string> {
    return ip(this.enter, ...commands);
  }

  shell(script: string): Promise<string> {
    return mustRun([...this.enter, "sh", "-ec", script], { timeoutMs: 240_000 });
  }

  /** The process joins the `cgroup` with this directory. */
  spawn(
    argv: readonly string[],
    env: Readonly<Record<string, string>>,
    uid = 0,
    cgroup?: string,
  ): ChildProcess {
    const user = uid === 0 ? [] : [`--setuid=${uid}`, `--setgid=${uid}`];
    const join = cgroup ? ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', cgroup] : [];
    const [program, ...args] = [...join, ...this.enter, ...user, ...argv];
    return spawn(program!, args, { env });
  }

  /** Replaces a file. A text that begins with "->" makes a symbolic link. */
  write(path: string, text: string, mode = 0o644): void {
    fs.mkdirSync(dirname(this.root + path), { recursive: true });
    fs.rmSync(this.root + path, { force: true });
    if (text.startsWith("->")) fs.symlinkSync(text.slice(2), this.root + path);
    else fs.writeFileSync(this.root + path, text, { mode });
  }

  close(): Promise<void> {
    return this.#holder.close();
  }
}
