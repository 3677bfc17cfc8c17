// The exclusive lock of a data directory. Node has no flock, and a lock file with a process id can be stale or wrong
// across containers. So flock(1) is run with the open lock file as descriptor 3. The lock belongs to the open file, so
// it survives the exit of flock(1), and the kernel releases it when this process dies. If flock(1) is missing, the lock
// on Linux is an abstract unix socket. The kernel also releases that socket, but it is visible in only one network
// namespace. macOS and Windows lock the file as they open it. If no lock works, the directory must not be used.

import { spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { createServer } from "node:net";
import { errorText } from "../base/error-text.ts";
import { DiskError } from "../ports/disk.ts";
import { isFlocked, tryLockDatabase } from "./database-lock.ts";
import { openLocking, openUnlessHeld } from "./locking-open.ts";

type Lock = { unlock(): Promise<void> };

/** A lock file has this size once it was locked with a socket. Unlike content, a size needs no space on a full disk. */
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

/** Only Linux has abstract sockets, so this fails on other systems. */
function lockAbstractSocket(path: string, fd: number): Promise<Lock> {
  const { dev, ino } = fs.fstatSync(fd, { bigint: true });
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy());
    server.unref();
    server.once("error", (error: Error & { code?: string }) => {
      fs.closeSync(fd);
      const text = `${path} cannot be locked with this system and JavaScript runtime (${error.code})`;
      reject(error.code === "EADDRINUSE" ? held(path) : new DiskError("ENOLCK", path, text));
    });
    // Without `exclusive`, the workers of node:cluster would share the socket.
    server.listen({ path: `\0cairn-lock-${dev}-${ino}`, exclusive: true }, () => {
      resolve({
        unlock: () =>
          new Promise((done) => {
            server.close(() => done());
            fs.closeSync(fd);
          }),
      });
    });
  });
}

/** Returns undefined if the lock is held. */
async function tryLock(path: string): Promise<Lock | undefined> {
  const opened = openLocking(path, fs.constants.O_RDWR | fs.constants.O_CREAT, "exclusive");
  if (opened === undefined) return undefined;
  const { fd, isLocked } = opened;
  const outcome = isLocked ? "locked" : tryFlock(fd);
  if (outcome === "missing") return await lockWithoutFlock(path, fd);
  if (outcome === "locked") {
    // Any user can reserve a socket's name, so a member depends on it only in a directory where one was used before.
    const wasSocket = !isLocked && fs.fstatSync(fd).size === SOCKET_MARK_BYTES;
    return wasSocket ? await lockAbstractSocket(path, fd) : { unlock: async () => fs.closeSync(fd) };
  }
  fs.closeSync(fd);
  return undefined;
}

/**
 * Marks the file before it looks for a flock. A process with flock(1) looks for the mark after it has locked, so at least
 * one of the two sees the other.
 */
async function lockWithoutFlock(path: string, fd: number): Promise<Lock> {
  const lock = await lockAbstractSocket(path, fd);
  try {
    fs.ftruncateSync(fd, SOCKET_MARK_BYTES);
    if (isFlocked(fd)) throw held(path);
    return lock;
  } catch (error) {
    await lock.unlock();
    throw error;
  }
}

/** Only a member locks exclusively, so if a shared lock succeeds, the holder is a read-only tool and not a member. */
async function isHeldByReader(path: string): Promise<boolean> {
  if (process.platform === "win32") {
    // Every open handle acts as a shared lock there, including that of a virus scanner.
    const fd = openUnlessHeld(path, fs.constants.O_RDONLY);
    if (fd !== undefined) fs.closeSync(fd);
    return fd !== undefined;
  }
  const shared = tryLockDatabase(path, "shared");
  await shared?.unlock();
  return shared?.state === "locked";
}

export async function lockFile(path: string): Promise<Lock> {
  try {
    for (let waits = 0; ; waits++) {
      const lock = await tryLock(path);
      if (lock !== undefined) return lock;
      if (waits === READER_WAITS_MAX || !(await isHeldByReader(path))) throw held(path);
      await new Promise((resolve) => setTimeout(resolve, READER_WAIT_MILLIS));
    }
  } catch (error) {
    if (error instanceof DiskError) throw error;
    throw new DiskError((error as NodeJS.ErrnoException).code ?? "EIO", path, errorText(error));
  }
}
