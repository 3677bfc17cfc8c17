// Locks a bbolt file in the same way as etcd, which holds an exclusive flock while it runs. Node has no
// flock, so flock(1) is run with the open file as descriptor 3; the lock belongs to the open file and
// outlives that command. macOS takes the same lock as it opens the file. On Windows, or if flock(1) is missing, a
// holder is seen only where the system shows it. Otherwise the state is "unknown", and the user must make sure that no
// etcd is running. The file is never written to.

import * as fs from "node:fs";
import { unlessRefused } from "./host/unless-refused.ts";
import { type LockFiles, type LockMode, openLocking, openUnlessHeld, PLAIN_FILES } from "./locking-open.ts";
import { spawnSync } from "./programs.ts";
import { readText } from "./read-text.ts";

export type DatabaseLock = { readonly state: "locked" | "unknown"; unlock(): Promise<void> };

/** Exit code of flock(1) when another process holds the lock. */
const FLOCK_HELD = 1;
const RETRY_MILLIS = 50;
/** A sandbox may hide the list behind an empty file of another file system. */
const PROC_MAGIC = 0x9fa0;
/** PROC_PID_INIT_INO in Linux. */
const HOST_PID_NAMESPACE = "pid:[4026531836]";

/**
 * Tries once to lock the file. Returns undefined if another process holds a conflicting lock. Several processes can
 * hold a shared lock.
 */
export function tryLockDatabase(
  path: string,
  mode: LockMode,
  files: LockFiles = PLAIN_FILES,
): DatabaseLock | undefined {
  if (process.platform === "win32") return probeOnWindows(path);
  const opened = openLocking(path, fs.constants.O_RDONLY, mode, files);
  if (opened === undefined) return undefined;
  const { fd, isLocked } = opened;
  if (isLocked) return { state: "locked", unlock: async () => fs.closeSync(fd) };
  const flags = mode === "shared" ? "-sn" : "-xn";
  const result = spawnSync("flock", [flags, "3"], { stdio: ["ignore", "ignore", "ignore", fd] });
  if (result.error === undefined ? result.status === FLOCK_HELD : isFlocked(fd)) {
    fs.closeSync(fd);
    return undefined;
  }
  const state = result.error === undefined && result.status === 0 ? "locked" : "unknown";
  return { state, unlock: async () => fs.closeSync(fd) };
}

/** Whether Linux lists an exclusive flock on the open file. It lists only the locks of this PID namespace. */
export function isFlocked(fd: number): boolean {
  // On Btrfs and overlays, the list has the device of the mount, and stat has another.
  const mount = /^mnt_id:\s(\d+)/m.exec(readText(`/proc/self/fdinfo/${fd}`))?.[1];
  const device = new RegExp(`^${mount} \\d+ (\\d+):(\\d+) `, "m").exec(readText("/proc/self/mountinfo"));
  const prefix =
    device
      ?.slice(1)
      .map((part) => Number(part).toString(16).padStart(2, "0"))
      .join(":") ?? "";
  const file = `${prefix}:${fs.fstatSync(fd, { bigint: true }).ino} `;
  return readText("/proc/locks")
    .split("\n")
    .some((line) => /^\d+: FLOCK +ADVISORY +WRITE /.test(line) && line.includes(file));
}

/** Whether isFlocked sees the locks of every process on this host. */
export function seesAllFlocks(): boolean {
  const namespace = unlessRefused(() => fs.readlinkSync("/proc/self/ns/pid"));
  return (
    namespace === HOST_PID_NAMESPACE && unlessRefused(() => fs.statfsSync("/proc/locks").type) === PROC_MAGIC
  );
}

/** Node can neither take nor see bbolt's lock on Windows, but it sees the lock of a Cairn member. */
function probeOnWindows(path: string): DatabaseLock | undefined {
  const fd = openUnlessHeld(path, fs.constants.O_RDONLY);
  if (fd === undefined) return undefined;
  fs.closeSync(fd);
  return { state: "unknown", unlock: async () => {} };
}

/** Retries for `timeoutMillis`, or forever if that is 0, like bbolt's Timeout option. */
export async function lockDatabase(
  path: string,
  mode: LockMode,
  timeoutMillis: number,
  files: LockFiles = PLAIN_FILES,
): Promise<DatabaseLock | undefined> {
  const started = performance.now();
  for (;;) {
    const lock = tryLockDatabase(path, mode, files);
    if (lock !== undefined) return lock;
    if (timeoutMillis > 0 && performance.now() - started > timeoutMillis) return undefined;
    await new Promise((resolve) => setTimeout(resolve, RETRY_MILLIS));
  }
}
