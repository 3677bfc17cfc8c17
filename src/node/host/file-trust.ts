// Finds out who can change what a path leads to, from the owners and modes of all its directories and links. It never
// opens the file that it judges.
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { type Entry, O_PATH, STICKY, THROUGH_PROCESS, trace } from "../guarded/trace.ts";
import { NOBODY } from "../guarded/user.ts";
import { readRegularFile, readText } from "../read-text.ts";
import { isSamePath } from "./same-path.ts";
import { unlessRefused } from "./unless-refused.ts";

/** The kubelet and systemd run as root whatever is declared in these directories. */
const MANIFESTS = "/etc/kubernetes/manifests";
const UNITS = "/etc/systemd/system";
const KUBELET_PATHS = [
  "/var/lib/kubelet/pods",
  ...["/etc", "/usr/lib", "/lib"].map((top) => `${top}/systemd/system/kubelet.service`),
];
/** The first key of a manifest, in YAML or JSON. A log or a snapshot can contain any text, but does not begin like this. */
const MANIFEST_START = /^(---\n|\{\s*)?"?(apiVersion|kind|metadata)"?:/;

/**
 * The users who gain nothing by misleading this process: root, its own user, and those who can run code as root anyway,
 * such as kubespray's `kube`. `root` is the directory in which the machine's file system is mounted.
 */
export function privilegedUsers(root = ""): number[] {
  const ownersOf = (directory: string): number[] => {
    const writers = otherWriters(root + directory, [0]);
    // Where all may write, an owner need not be somebody whom root has chosen.
    const isOpen = entriesOf(root + directory).some(
      ({ path, status }) => path.length > root.length && status.isDirectory() && (status.mode & 0o002) !== 0,
    );
    const owners = isOpen ? [] : writers.filter(({ by, status }) => by === "owner" && status.isDirectory());
    return owners.map(({ status }) => status.uid);
  };
  const podAuthors = ownersOf(MANIFESTS);
  const runsPods = podAuthors.length > 0 && hasKubelet(root);
  return [0, process.geteuid?.() ?? 0, ...ownersOf(UNITS), ...(runsPods ? podAuthors : [])];
}

/**
 * Whether root has set up a kubelet, which need not be running. The owner of the manifests' directory must not be able to
 * forge the evidence, and could move or link another file of root's there.
 */
function hasKubelet(root: string): boolean {
  const isInstalled = (path: string): boolean => {
    const status = unlessRefused(() => fs.statSync(path));
    // A masked unit is a link to /dev/null.
    if (status === undefined || status.isCharacterDevice()) return false;
    return otherWriters(path, [0]).every((writer) => writer.path.length <= root.length);
  };
  const isRootsPod = (name: string): boolean => {
    const file = unlessRefused(() => readRegularFile(join(root + MANIFESTS, name), fs.constants.O_NOFOLLOW));
    if (file === undefined || file.status.nlink > 1 || !isWrittenOnlyBy(file.status, [0])) return false;
    return MANIFEST_START.test(file.bytes.toString()) && file.bytes.includes("containers");
  };
  return (
    KUBELET_PATHS.some((path) => isInstalled(root + path)) ||
    (unlessRefused(() => fs.readdirSync(root + MANIFESTS)) ?? []).some(isRootsPod)
  );
}

/** Adds the user who has called sudo, and who has thus chosen the command's flags. */
export function operators(root = ""): number[] {
  const caller = process.env["SUDO_UID"];
  return [...privilegedUsers(root), ...(caller ? [Number(caller)] : [])];
}

/** A path that cannot be resolved cannot be read either. */
function entriesOf(path: string): Entry[] {
  return unlessRefused(() => trace(path))?.entries ?? [];
}

export type Writer = Entry & { readonly by: "owner" | "group" | "everyone" };

/** The entries through which somebody other than `users` can change the file, or put another one in its place. */
export function otherWriters(path: string, users: readonly number[]): Writer[] {
  if (process.platform === "win32") return [];
  const mapsOneUser = /^\s*\d+\s+\d+\s+1\s*$/.test(readText("/proc/self/uid_map"));
  return entriesOf(path).flatMap((entry, at, entries): Writer[] => {
    const { status } = entry;
    const next = entries[at + 1];
    // The sticky bit protects only a name that exists, and anybody may have made a hard link.
    const isKept =
      (status.mode & STICKY) !== 0 &&
      next !== undefined &&
      (next.status.isDirectory() || next.status.nlink === 1);
    const hasMode = status.isFile() || (status.isDirectory() && !isKept);
    if (hasMode && status.mode & 0o002) return [{ ...entry, by: "everyone" }];
    if (mapsOneUser && status.uid === NOBODY) return [];
    if (!users.includes(status.uid)) return [{ ...entry, by: "owner" }];
    return hasMode && isSharedWithGroup(status) ? [{ ...entry, by: "group" }] : [];
  });
}

/** Whether a mode lets anybody but the owner change the file or the way to it. Unlike `otherWriters`, it trusts no group of root's. */
export function isShared(path: string): boolean {
  const isOpen = ({ status: { uid, mode } }: Entry): boolean =>
    uid === 0 && (mode & (STICKY | 0o020)) === 0o020;
  return (
    otherWriters(path, operators()).some(({ by }) => by !== "owner") ||
    entriesOf(path).some((entry) => !entry.status.isSymbolicLink() && isOpen(entry))
  );
}

/** Many systems give each user a private group, with the umask 002. */
function isSharedWithGroup({ mode, uid, gid }: fs.Stats): boolean {
  return (mode & 0o020) !== 0 && ![0, uid, process.getegid?.()].includes(gid);
}

/** Whether only `users` can have written the content of this file. */
export function isWrittenOnlyBy(status: fs.Stats, users: readonly number[]): boolean {
  if (process.platform === "win32") return true;
  return users.includes(status.uid) && (status.mode & 0o002) === 0 && !isSharedWithGroup(status);
}

export function writerText({ path, status, by }: Writer): string {
  const who = { owner: `user ${status.uid}`, group: `group ${status.gid}`, everyone: "every user" }[by];
  return `${who} can change ${path}`;
}

/** Follows symbolic links. Throws if another user's link leads to something that is not that user's. */
export function resolveLinks(path: string): string {
  if (process.platform === "win32") return unlessRefused(() => fs.realpathSync(path)) ?? path;
  const { real: outside, inside, entries } = trace(path);
  const real = isSamePath(dirname(outside), dirname(inside)) ? inside : outside;
  const allowed = [...operators(), entries.findLast(({ status }) => !status.isSymbolicLink())?.status.uid];
  const link = entries.find(({ status }) => status.isSymbolicLink() && !allowed.includes(status.uid));
  if (link === undefined) return real;
  throw new Error(
    `${link.path} is a link of user ${link.status.uid}, who does not own ${real}. If the link is right, remove it, and create it again as root`,
  );
}

/**
 * Resolves the path as `resolveLinks` does. On Linux, `use` gets a path that stays in the same directory even if
 * another user replaces a directory by a link meanwhile. It must not follow a link in the last component.
 */
export function inPinnedDirectory<T>(path: string, use: (pinned: string, real: string) => T): T {
  const real = resolveLinks(path);
  if (!fs.existsSync("/proc/self/fd")) return use(real, real);
  const fd = fs.openSync(dirname(real), O_PATH | fs.constants.O_DIRECTORY);
  try {
    const [pinned, expected] = [`/proc/self/fd/${fd}`, dirname(real)];
    const inRoot = expected.replace(THROUGH_PROCESS, (root) => fs.readlinkSync(root)).replace("//", "/");
    if (fs.readlinkSync(pinned) !== inRoot) throw new Error(`${expected} was replaced while it was opened`);
    return use(join(pinned, basename(real)), real);
  } finally {
    fs.closeSync(fd);
  }
}
