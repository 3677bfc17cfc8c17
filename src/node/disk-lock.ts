// The exclusive lock of a data directory. Node has no flock, and a lock file with a process id can be stale or wrong
// across containers. So flock(1) is run with the open lock file as descriptor 3. The lock belongs to the open file, so
// it survives the exit of flock(1), and the kernel releases it when this process dies. If flock(1) is missing, the lock
// is a socket in the directory (decision 011). macOS and Windows lock the file as they open it. If no lock works, or if a
// holder could be hidden, the directory must not be used.

import { randomUUID } from "node:crypto";
import * as fs from "node:fs";
import { dirname } from "node:path";
import { errorText } from "../base/error-text.ts";
import { DiskError } from "../ports/disk.ts";
import { isFlocked, seesAllFlocks, tryLockDatabase } from "./database-lock.ts";
import { type LockFiles, openLocking, openUnlessHeld, PLAIN_FILES } from "./locking-open.ts";
import { spawnSync } from "./programs.ts";
import { hasSocketLock, type Lock, tryLockWithSocket } from "./socket-lock.ts";

/** At this size of the lock file, every holder has a socket. Unlike content, a size needs no space on a full disk. */
const SOCKET_MARK_BYTES = 1;
/** Exit code of flock(1) when another process holds the lock. */
const FLOCK_HELD = 1;
/**
 * Read-only tools test the lock by holding it in shared mode for milliseconds. A tool that still holds it after five
 * seconds is presumably suspended.
 */
const READER_WAITS_MAX = 100;
const READER_WAIT_MILLIS = 50;

function held(path: string): DiskError {
  return new DiskError("EAGAIN", path, `${path} is locked by another process`);
}

/** "missing" means that there is no flock(1), or one that does not accept a descriptor. */
function tryFlock(fd: number): "locked" | "held" | "missing" {
  // The flock(1) of Cygwin or MSYS2 takes a lock that ends with that command.
  if (process.platform === "win32") return "missing";
  const result = spawnSync("flock", ["-n", "3"], { stdio: ["ignore", "ignore", "ignore", fd] });
  if (result.error !== undefined || result.status === null) return "missing";
  if (result.status === 0) return "locked";
  return result.status === FLOCK_HELD ? "held" : "missing";
}

/** Returns undefined if a flock is held, perhaps only by a reader. */
async function tryLock(path: string, files: LockFiles): Promise<Lock | undefined> {
  const opened = openLocking(path, fs.constants.O_RDWR | fs.constants.O_CREAT, "exclusive", files);
  if (opened === undefined) return undefined;
  const { fd, isLocked } = opened;
  let socket: Lock | undefined;
  const unlock = async (): Promise<void> => {
    await socket?.unlock();
    fs.closeSync(fd);
  };
  const isMarked = (): boolean => fs.fstatSync(fd).size === SOCKET_MARK_BYTES;
  try {
    const outcome = isLocked ? "locked" : tryFlock(fd);
    if (outcome === "held") return void (await unlock());
    if (isLocked) return { unlock };
    // A process without flock(1) listens before it marks the file, so this looks in the same order.
    if (outcome === "locked") await refuseSocketHolder(path);
    if (outcome === "locked" && !isMarked()) return { unlock };
    try {
      socket = await tryLockWithSocket(dirname(path), files);
    } catch (error) {
      if (outcome !== "locked") throw socketError(path, error);
      // Without the mark, the flock is enough.
      fs.ftruncateSync(fd, 0);
      await refuseSocketHolder(path);
      return { unlock };
    }
    if (socket === undefined) throw held(path);
    if (isMarked()) return { unlock };
    if (isFlocked(fd)) throw held(path);
    if (process.platform === "linux" && !seesAllFlocks()) {
      const text = `a process in another container may have locked ${path} with flock, which cannot be run here (if you are sure that none has, deleting that file ends this refusal)`;
      throw new DiskError("ENOLCK", path, text);
    }
    fs.ftruncateSync(fd, SOCKET_MARK_BYTES);
    return { unlock };
  } catch (error) {
    await unlock();
    throw error;
  }
}

/** Without flock(1), a new lock file appears together with its mark, so that nobody can hold it with a flock alone. */
function createMarked(path: string, files: LockFiles): void {
  const draft = `${path}-${randomUUID()}.tmp`;
  const fd = files.open(draft, fs.constants.O_WRONLY | fs.constants.O_CREAT | fs.constants.O_EXCL);
  try {
    fs.ftruncateSync(fd, SOCKET_MARK_BYTES);
    fs.fsyncSync(fd);
    files.link(draft, path);
  } catch (error) {
    if (!fs.existsSync(path)) throw error;
  } finally {
    fs.closeSync(fd);
    files.remove(draft);
  }
}

async function refuseSocketHolder(path: string): Promise<void> {
  const isHeld = await hasSocketLock(dirname(path)).catch((error: unknown) => {
    const text = `the socket beside ${path} cannot be tested: ${errorText(error)} (if you are sure that no member uses this directory, deleting that socket ends this refusal)`;
    throw new DiskError("ENOLCK", path, text);
  });
  if (isHeld) throw held(path);
}

function socketError(path: string, error: unknown): DiskError {
  const code = (error as NodeJS.ErrnoException).code === "ENOSPC" ? "ENOSPC" : "ENOLCK";
  return new DiskError(code, path, `${path} cannot be locked with a socket: ${errorText(error)}`);
}

/** Only a member locks exclusively, so if a shared lock succeeds, the holder is a read-only tool and not a member. */
async function isHeldByReader(path: string, files: LockFiles): Promise<boolean> {
  if (process.platform === "win32") {
    // Every open handle acts as a shared lock there, including that of a virus scanner.
    const fd = openUnlessHeld(path, fs.constants.O_RDONLY);
    if (fd !== undefined) fs.closeSync(fd);
    return fd !== undefined;
  }
  const shared = tryLockDatabase(path, "shared", files);
  await shared?.unlock();
  return shared?.state === "locked";
}

export async function lockFile(path: string, files: LockFiles = PLAIN_FILES): Promise<Lock> {
  let directory: number | undefined;
  const release = (): void => {
    if (directory !== undefined) fs.closeSync(directory);
  };
  try {
    if (process.platform === "linux") {
      // Operators delete lock files that they take for stale. The directory's own flock survives that.
      directory = files.open(dirname(path), fs.constants.O_RDONLY);
      const outcome = tryFlock(directory);
      if (outcome === "held") throw held(path);
      if (outcome === "missing" && !fs.existsSync(path)) createMarked(path, files);
    }
    for (let waits = 0; ; waits++) {
      const lock = await tryLock(path, files);
      if (lock !== undefined) return { unlock: () => lock.unlock().finally(release) };
      if (waits === READER_WAITS_MAX || !(await isHeldByReader(path, files))) throw held(path);
      await new Promise((resolve) => setTimeout(resolve, READER_WAIT_MILLIS));
    }
  } catch (error) {
    release();
    if (error instanceof DiskError) throw error;
    throw new DiskError((error as NodeJS.ErrnoException).code ?? "EIO", path, errorText(error));
  }
}
