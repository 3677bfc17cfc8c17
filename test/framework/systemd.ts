// A real systemd, as process 1 of new namespaces, with no units but those that a test writes. Nothing that it mounts,
// writes or starts may reach the host.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { Cgroup } from "./cgroup.ts";
import { CGROUPS, type Need, programs, ROOT } from "./needs.ts";
import { killOnExit } from "./process/children.ts";
import { mustRun } from "./process/command.ts";
import { until } from "./until.ts";

export const SYSTEMD: readonly Need[] = [
  ROOT,
  CGROUPS,
  ...programs("/lib/systemd/systemd", "nsenter", "setpriv"),
];

/** Lines for sh. The first run while the host's directories are still visible, except for /run. */
export type Preparation = { readonly beforeHiding?: string; readonly beforeStart?: string };

/** It prints the host's id of the process. systemd empties /tmp and sets sysctls only through units, which are hidden. */
const bootScript = ({
  beforeHiding = "",
  beforeStart = "",
}: Preparation): string => `read -r pid _ < /proc/self/stat
mount -t proc proc /proc
mount --bind -o ro /proc/sys /proc/sys
mount -t sysfs -o ro sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs /run
${beforeHiding}
for path in /srv /var/lib /var/log /lib/systemd/system /lib/systemd/system-generators; do
  mount -t tmpfs -o mode=755 tmpfs $path
done
mkdir /run/.upper /run/.work /run/.dev
mount -t overlay -o lowerdir=/etc,upperdir=/run/.upper,workdir=/run/.work overlay /etc
rm -rf /etc/systemd/system /etc/machine-id /etc/kubernetes
mount -t tmpfs -o mode=755 tmpfs /run/.dev
cp -a /dev/null /dev/zero /dev/random /dev/urandom /dev/fd /run/.dev
mount --move /run/.dev /dev
echo 5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e > /etc/machine-id
for target in sysinit basic default; do printf '[Unit]\\nDefaultDependencies=no\\n' > /lib/systemd/system/$target.target; done
${beforeStart}
echo $pid
exec env -i container=other /lib/systemd/systemd --default-standard-output=null < /dev/null > /dev/null 2>&1`;

export type Systemd = {
  /** The host's id of its process 1. */
  readonly pid: number;
  /** The command prefix that runs a program in its namespaces. */
  readonly enter: readonly string[];
  write(path: string, content: string | Uint8Array, mode?: number): void;
  /** Runs a command in its namespaces, and returns the output. */
  run(...argv: string[]): Promise<string>;
  close(): Promise<void>;
};

export async function bootSystemd(preparation: Preparation = {}): Promise<Systemd> {
  const cgroup = Cgroup.named(`cairn-${crypto.randomUUID()}`, "all").create();
  const [program, ...args] = [
    ...cgroup.launcher,
    // It must end even if the run is killed.
    ...["setpriv", "--pdeathsig=KILL"],
    "unshare",
    "-mpnuiCf",
    "--kill-child",
    "sh",
    "-ec",
    bootScript(preparation),
  ];
  const child = spawn(program!, args, { stdio: ["ignore", "pipe", "inherit"] });
  killOnExit(child);
  const close = async (): Promise<void> => {
    child.kill("SIGKILL");
    await cgroup.remove();
  };
  try {
    const [printed] = await Promise.race([once(child.stdout, "data"), once(child, "exit")]);
    if (!Buffer.isBuffer(printed)) throw new Error("the namespaces for systemd could not be prepared");
    const pid = Number(printed);
    const enter = ["nsenter", `--target=${pid}`, ..."-m -p -n -u -i".split(" ")];
    const systemd: Systemd = {
      pid,
      enter,
      write(path, content, mode = 0o644) {
        mkdirSync(dirname(`/proc/${pid}/root${path}`), { recursive: true });
        writeFileSync(`/proc/${pid}/root${path}`, content, { mode });
      },
      run: (...argv) => mustRun([...enter, ...argv], { timeoutMs: 300_000 }),
      close,
    };
    const isUp = () => systemd.run("systemctl", "is-active", "default.target").catch(() => undefined);
    await until(isUp, "systemd's start", 60_000, 200);
    return systemd;
  } catch (error) {
    await close();
    throw error;
  }
}

export async function withSystemd<T>(body: (systemd: Systemd) => Promise<T>): Promise<T> {
  const systemd = await bootSystemd();
  return await body(systemd).finally(systemd.close);
}
