// Gives a member a node of its own: files, processes, network and host name. All namespaces are unnamed and belong to
// the lab's user namespace, so they disappear with their processes. Nothing is ever mounted or linked in the host's
// namespaces.

import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { isAbsolute, join, normalize } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { ownFiles } from "../../../node/process/own-files.ts";
import { isRunning, type ProcessMark } from "../../../node/process/process-mark.ts";
import { execFileSync, spawn, spawnSync } from "../../../node/programs.ts";
import { type MemberPlan, nodePlan, ROUTER } from "../../lab-state/layout.ts";

export const SYSTEM_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/** The prefix of the supervisor's command. Its network is the router between the nodes. */
export const AS_ROUTER: readonly string[] = ["unshare", "--user", "--map-root-user", "--net"];

const KINDS = ["--mount", "--net", "--pid", "--uts", "--ipc", "--cgroup"];
/** Drops all capabilities, so that a command cannot make the read-only mounts writable. */
const UNPRIVILEGED = ["setpriv", "--no-new-privs", "--bounding-set=-all", "--inh-caps=-all"];
/** Keeps what nft, ip and ping need. These capabilities apply only to the lab's networks, and a node sees only its own. */
const AS_OPERATOR = UNPRIVILEGED.with(2, "--bounding-set=-all,+net_admin,+net_raw");
const STOP_MILLIS = 10_000;
const env = { PATH: SYSTEM_PATH };

/**
 * The script for process 1 of a node. It prints its host pid when the node is ready, and exits when its input closes.
 * The kernel then kills every process on the node. /proc is read-only, because the host's root user could otherwise
 * change kernel settings.
 */
const INIT = `set -e
read -r pid _ < /proc/self/stat
root=$1; echo "$2" > /proc/sys/kernel/hostname || hostname "$2"; shift 2
mount -n --bind "$root" "$root"; cd "$root"
mkdir -p proc dev etc tmp root .host
lend() {
  if [ -d "$1" ]; then mkdir -p ".$1"; else [ -d ".\${1%/*}" ] || mkdir -p ".\${1%/*}"; : > ".$1"; fi
  mount -n --bind "$1" "$root$1"; mount -n -o remount,bind,ro "$root$1"
}
for path in /usr /bin /sbin /lib /lib64 /etc/alternatives /etc/ld.so.cache /dev/null /dev/zero /dev/urandom; do
  if [ -L $path ]; then cp -P $path .$path; elif [ -e $path ]; then lend $path; fi
done
for path; do [ -e ".$path" ] || lend "$path"; done
ln -s /proc/self/fd dev/fd; ln -s fd/0 dev/stdin; ln -s fd/1 dev/stdout; ln -s fd/2 dev/stderr
mount -n -t proc -o ro,nosuid,nodev,noexec proc proc
pivot_root . .host; cd /; umount -n -l /.host; rmdir /.host
exec ${AS_OPERATOR.join(" ")} sh -c "echo $pid; cat; exit"`;

function initCommand(root: string, name: string, programs: readonly string[]): string[] {
  return ["unshare", ...KINDS, "--fork", "sh", "-c", INIT, "init", realpathSync(root), name, ...programs];
}

/** Tries to create a node. Returns the reason if that fails. */
export function whyNoNodes(): string | undefined {
  if (process.platform !== "linux") return "namespaces need Linux";
  const root = mkdtempSync(join(tmpdir(), "cairn-node-"));
  try {
    const link = 'nsenter --version && ip link add name near type veth peer name far && exec "$@"';
    const [command, ...args] = [...AS_ROUTER, "sh", "-c", link, "sh", ...initCommand(root, "m1", [])];
    const { status, stderr, error } = spawnSync(command!, args, { env, input: "", encoding: "utf8" });
    if (status === 0) return undefined;
    const said = error?.message ?? stderr.trim().split("\n").at(-1);
    return `user namespaces, util-linux and iproute2 are required (${said})`;
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}

/**
 * Starts a node and links it to the caller's network, which must be the router's network. The node exists until the
 * caller exits. `programs` are the host files that the node may read. Returns the pid of the node's process 1.
 */
export async function startNode(
  name: string,
  root: string,
  programs: readonly string[],
  isRouted: boolean,
): Promise<number> {
  const [command, ...args] = initCommand(root, name, [...ownFiles(), ...sharedLibraries(), ...programs]);
  const child = spawn(command!, args, { env, detached: true, stdio: ["pipe", "pipe", "pipe"] });
  let said = "";
  child.stderr.on("data", (bytes) => {
    said = String(bytes);
  });
  const pid = await new Promise<number>((resolve, reject) => {
    child.stdout.once("data", (bytes) => resolve(Number(String(bytes))));
    child.once("error", reject).once("close", () => reject(new Error(`node ${name} has exited: ${said}`)));
  });
  link(nodePlan(name), pid, isRouted);
  return pid;
}

/**
 * The libraries of this Node, under the paths at which the loader found them. Builds such as conda-forge's keep
 * libnode.so and its dependencies in a prefix of their own, outside of /usr.
 */
function sharedLibraries(): string[] {
  const { sharedObjects } = process.report!.getReport() as { sharedObjects: string[] };
  return sharedObjects.filter((path) => isAbsolute(path)).map((path) => normalize(path));
}

/** Resolves when no process of the nodes is left. */
export async function stopNodes(nodes: readonly ProcessMark[]): Promise<void> {
  for (const { pid } of nodes.filter(isRunning)) process.kill(pid, "SIGKILL");
  // A suspended shell on the host can keep a dead process from being reaped, so the wait is bounded.
  const end = performance.now() + STOP_MILLIS;
  while (nodes.some(isRunning) && performance.now() < end) await pause(20);
}

/**
 * Links a node to the router. Unless the lab is routed, the router also has the node's `address`, so other nodes reach
 * the router's proxy, which forwards to `linkAddress`.
 */
function link({ name, address, linkAddress }: MemberPlan, pid: number, isRouted: boolean): void {
  if (isRouted) execFileSync("sh", ["-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"], { env });
  const router = `link set dev lo up
    link add name to-${name} type veth peer name eth0 netns ${pid}
    address add ${ROUTER} peer ${linkAddress} dev to-${name}
    link set dev to-${name} up
    ${isRouted ? `route add ${address} via ${linkAddress}` : `address add ${address}/32 dev lo`}\n`;
  const node = `link set dev lo up
    address add ${address}/32 dev eth0
    address add ${linkAddress} peer ${ROUTER} dev eth0
    link set dev eth0 up
    route add default via ${ROUTER} src ${isRouted ? address : linkAddress}\n`;
  execFileSync("ip", ["-batch", "-"], { env, input: router });
  execFileSync("nsenter", [`--target=${pid}`, "--net", "ip", "-batch", "-"], { env, input: node });
}

/**
 * Returns the command prefix for entering the node whose process 1 is `pid`. The router is already in the node's user
 * namespace.
 */
export function onNode(pid: number, from: "host" | "router"): string[] {
  return [...entering(pid, from), ...AS_OPERATOR];
}

/** Returns the command prefix for entering the network of the supervisor `pid` from the host. Files stay the host's. */
export function onRouter(pid: number): string[] {
  return ["nsenter", `--target=${pid}`, "--user", "--preserve-credentials", "--net", ...UNPRIVILEGED];
}

/** Returns the command prefix with which the router puts a process among those of a node. Files and network stay its own. */
export function amongProcessesOf(pid: number): string[] {
  return ["nsenter", `--target=${pid}`, "--pid"];
}

export function mountVolume(pid: number, path: string, megabytes: number): void {
  const [command, ...args] = entering(pid, "host");
  execFileSync(command!, [...args, "mount", "-n", "-t", "tmpfs", `-osize=${megabytes}m`, "volume", path], {
    env,
  });
}

function entering(pid: number, from: "host" | "router"): string[] {
  const user = from === "host" ? ["--user", "--preserve-credentials"] : [];
  return ["nsenter", `--target=${pid}`, ...user, ...KINDS];
}
