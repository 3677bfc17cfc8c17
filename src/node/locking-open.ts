// Opens a file and locks it in one system call, which macOS and Windows offer. The kernel releases the lock when the
// descriptor is closed or the process dies. A runtime may ignore the flags, so a lock never counts until it has
// refused a second open.
import * as fs from "node:fs";

export type LockMode = "shared" | "exclusive";

/** Node passes these flags on, but does not export them. The first two are from macOS's sys/fcntl.h and take a flock. */
export const O_SHLOCK = 0x10;
export const O_EXLOCK = 0x20;
/** From libuv's uv/win.h: opens the file with the sharing mode 0, which excludes every other handle. */
const UV_FS_O_EXLOCK = 0x1000_0000;
const FILE_MODE = 0o600;

/** The calls by which a lock reaches its files. The tools pass those of guarded/disk.ts. */
export type LockFiles = {
  open(path: string, flags: number): number;
  link(from: string, to: string): void;
  remove(path: string): void;
  /** Node sets the mode of a new socket by its name, which a user who can write the directory could make a link. */
  listenIn(directory: number, listen: () => void): void;
};

export const PLAIN_FILES: LockFiles = {
  open: (path, flags) => fs.openSync(path, flags, FILE_MODE),
  link: (from, to) => fs.linkSync(from, to),
  remove: (path) => fs.rmSync(path, { force: true }),
  listenIn: (_, listen) => listen(),
};

/** Returns 0 if the system has no such lock. */
function lockFlags(mode: LockMode): number {
  if (process.platform === "win32") return mode === "exclusive" ? UV_FS_O_EXLOCK : 0;
  if (process.platform !== "darwin") return 0;
  return (mode === "exclusive" ? O_EXLOCK : O_SHLOCK) | fs.constants.O_NONBLOCK;
}

/** Returns undefined if a lock prevents the open. */
export function openUnlessHeld(
  path: string,
  flags: number,
  files: LockFiles = PLAIN_FILES,
): number | undefined {
  try {
    return files.open(path, flags);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (process.platform === "darwin" && code === "EAGAIN") return undefined;
    if (process.platform === "win32" && code === "EBUSY") return undefined;
    throw error;
  }
}

/**
 * Returns undefined if a conflicting lock is held. `isLocked` is false if the file is open without a lock, as always on
 * Linux.
 */
export function openLocking(
  path: string,
  flags: number,
  mode: LockMode,
  files: LockFiles = PLAIN_FILES,
): { readonly fd: number; readonly isLocked: boolean } | undefined {
  const locking = lockFlags(mode);
  const fd = openUnlessHeld(path, flags | locking, files);
  if (fd === undefined) return undefined;
  if (locking === 0) return { fd, isLocked: false };
  try {
    const second = openUnlessHeld(path, fs.constants.O_RDONLY | lockFlags("exclusive"), files);
    if (second !== undefined) fs.closeSync(second);
    return { fd, isLocked: second === undefined };
  } catch (error) {
    fs.closeSync(fd);
    throw error;
  }
}
