// What cases and campaigns need from their host, and the one message that says what is missing. A probe must change
// nothing on the host.
import { existsSync, readFileSync, statfsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { findPostgres } from "../../src/tools/lab/postgres.ts";
import { IS_V2, whyNoCgroups, whyNoCgroupV1 } from "./cgroup.ts";
import { projectRoot } from "./paths.ts";
import { runCommand } from "./process/command.ts";

export interface Need {
  /** Completes the sentence "It needs …". */
  readonly name: string;
  /** How to get it. Without a remedy, only another kind of host has it, so even CI may skip what needs it. */
  readonly remedy?: string;
  isMet(): boolean | Promise<boolean>;
}

const INSTALL = "run .ci/tools long";

async function works(...argv: string[]): Promise<boolean> {
  return await runCommand(argv).then(
    ({ code }) => code === 0,
    () => false,
  );
}

/** The path of the first of these programs that is on PATH or in /usr/sbin. */
export function findProgram(...names: string[]): string | undefined {
  const folders = [...(process.env["PATH"] ?? "").split(delimiter), "/usr/sbin"];
  return names.flatMap((name) => folders.map((folder) => join(folder, name))).find(existsSync);
}

/** Programs from Debian, by name or by absolute path. */
export function programs(...names: string[]): Need[] {
  const exists = (name: string): boolean => (name.startsWith("/") ? existsSync(name) : !!findProgram(name));
  return names.map((name) => ({ name, remedy: INSTALL, isMet: () => exists(name) }));
}

/** A package that a case downloads and unpacks, without installing it. */
export function debianPackage(name: string): Need {
  return { name: `apt's index of ${name}`, remedy: INSTALL, isMet: () => works("apt-cache", "show", name) };
}

export function freeSpace(gib: number): Need {
  const isMet = (): boolean => {
    const { bavail, bsize } = statfsSync(projectRoot);
    return bavail * bsize >= gib * 2 ** 30;
  };
  return { name: `${gib} GiB of free space`, remedy: "free it on the volume of this clone", isMet };
}

const ofKernel = (name: string, isMet: Need["isMet"]): Need => ({
  name,
  remedy: "run as root, on a Linux host or in a privileged container",
  isMet,
});
const device = (path: string): Need => ofKernel(path, () => existsSync(path));
const fileSystem = (name: string): Need =>
  ofKernel(
    `the file system ${name}`,
    () =>
      existsSync("/proc/filesystems") && readFileSync("/proc/filesystems", "utf8").includes(`\t${name}\n`),
  );
const link = (kind: string): Need =>
  ofKernel(`${kind} interfaces`, () => works("unshare", "--net", "ip", "link", "add", "type", kind));
const ownInstall = (name: string): Need => ({
  name,
  remedy: "install it, and put it on PATH",
  isMet: () => findProgram(name) !== undefined,
});

export const ROOT = ofKernel("permission to create namespaces", () => works("unshare", "-mpnuiCf", "true"));
export const NETWORK = [ROOT, ...programs("ip"), link("bridge"), link("veth")];
export const FUSE = [ROOT, device("/dev/fuse"), ...programs("mount")];
export const AMD64: Need = {
  name: "Linux on amd64",
  remedy: "use such a host",
  isMet: () => process.platform === "linux" && process.arch === "x64",
};
export const CGROUPS = ofKernel("permission to create cgroups", () => whyNoCgroups() === undefined);
export const CGROUP_V1: Need = {
  name: "cgroup v1",
  isMet: () => !IS_V2,
};
export const LOOP_DEVICES = ofKernel("loop devices", () => works("losetup", "--find"));
export const MICROMAMBA = ownInstall("micromamba");
export const RUST = ownInstall("cargo");
export const PYTHON: Need = {
  name: "Python's venv",
  remedy: INSTALL,
  isMet: () => works("python3", "-c", "import ensurepip, venv"),
};
export const POSTGRES: Need = { name: "PostgreSQL", remedy: INSTALL, isMet: () => !!findPostgres() };
export const PROMETHEUS = debianPackage("prometheus");
export const CHROMIUM_NAMES = ["chromium", "chromium-browser", "google-chrome"];
export const CHROMIUM: Need = {
  name: "Chromium",
  remedy: INSTALL,
  isMet: () => findProgram(...CHROMIUM_NAMES) !== undefined,
};
export const DEBIAN_ETCD: Need = {
  name: "apt's index of Debian 12",
  remedy: INSTALL,
  isMet: () => works("sh", "-c", "apt-cache policy etcd-server | grep 'Candidate: 3.4'"),
};
export const WINE = [AMD64, ...programs("wine", "wineserver")];
/** For the rig of interop/disks. */
export const REAL_DISKS = [
  ...[ROOT, LOOP_DEVICES, device("/dev/fuse")],
  ...programs("setpriv", "mkfs.ext4", "mkfs.xfs", "mkfs.btrfs"),
];
/** For the rig of interop/networks. */
export const PACKET_SWITCH = [...NETWORK, device("/dev/net/tun"), ...programs("setpriv", "nsenter")];
/** For the machines of interop/doctor. */
export const VOLUMES_AND_FIREWALL = [LOOP_DEVICES, ...programs("mkfs.ext4", "nft")];
export const GUEST = [
  ...[AMD64, ROOT, debianPackage("linux-image-cloud-amd64")],
  ...programs("qemu-system-x86_64", "mkfs.ext4"),
];
/** For the kubeadm nodes. */
export const NODES = [
  ...[
    AMD64,
    ...NETWORK,
    CGROUP_V1,
    ofKernel("writable cgroups", () => IS_V2 || whyNoCgroupV1() === undefined),
    LOOP_DEVICES,
    fileSystem("overlay"),
    fileSystem("ext4"),
  ],
  ...[
    MICROMAMBA,
    debianPackage("containerd"),
    ...programs("/lib/systemd/systemd", "runc", "nft", "mkfs.ext4"),
  ],
];

export interface Lack {
  /** Names each missing thing with its remedy: "needs zsh, fish (run .ci/tools long)". */
  readonly message: string;
  /** Set if no installation helps, so that CI skips the test instead of failing it. */
  readonly isOfHostKind: boolean;
}

/** Returns what this host lacks, or undefined if it meets all needs. */
export async function lackOf(needs: readonly Need[]): Promise<Lack | undefined> {
  const missing: Need[] = [];
  for (const need of new Set(needs)) if (!(await need.isMet())) missing.push(need);
  if (missing.length === 0) return undefined;
  const groups = [...new Set(missing.map(({ remedy }) => remedy))].map((remedy) => {
    const names = missing.filter((need) => need.remedy === remedy).map(({ name }) => name);
    return `${names.join(", ")} (${remedy ?? "this kind of host does not have it"})`;
  });
  return { message: `needs ${groups.join("; ")}`, isOfHostKind: missing.some(({ remedy }) => !remedy) };
}

/** Ends a program that cannot run on this host, with exit code 1. */
export async function requireNeeds(needs: readonly Need[]): Promise<void> {
  const lack = await lackOf(needs);
  if (lack === undefined) return;
  console.error(`This program ${lack.message}.`);
  process.exit(1);
}
