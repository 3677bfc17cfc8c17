// The Disk port and the locks for the tools, on the calls of files.ts. The server does not use it: like etcd, it works
// with the rights that it was started with.

import * as fs from "node:fs";
import { promisify } from "node:util";
import type { Disk } from "../../ports/disk.ts";
import { diskError, nodeDisk } from "../disk.ts";
import { lockFile } from "../disk-lock.ts";
import type { LockFiles } from "../locking-open.ts";
import { isLockSocket } from "../socket-lock.ts";
import { accountOf } from "./account.ts";
import * as files from "./files.ts";
import { asUser, isRoot, NOBODY, type User } from "./user.ts";

/** For the last parameter of the lock functions. A new lock file belongs to `owner`. */
export function guardedLocks(owner?: User): LockFiles {
  return {
    open: (path, flags) => files.asOwner(owner, () => files.openSync(path, flags)),
    link: files.linkSync,
    remove: (path) => files.rmSync(path, { force: true }),
    listenIn: (directory, listen) => {
      const { uid, gid, mode } = fs.fstatSync(directory);
      const writer = mode & 0o022 ? { uid: owner?.uid || NOBODY, gid } : undefined;
      asUser(uid === 0 || !isRoot() ? writer : accountOf({ uid, gid }), listen);
    },
  };
}

/** Only root's open is synchronous, so that a disk that hangs does not stop the thread of a service. */
export async function openFile(path: string, flags: number, owner?: User): Promise<number> {
  if (isRoot()) return files.asOwner(owner, () => files.openSync(path, flags));
  files.refuseSpecial(path, await fs.promises.stat(path).catch(() => undefined));
  return await promisify(fs.open)(path, flags | files.NO_WAIT, 0o600);
}

/** What it creates belongs to `owner` from the start, so an interrupted command leaves no files of root. */
export function guardedDisk(owner?: User): Disk {
  const disk: Disk = {
    ...nodeDisk({ flushes: true, open: (path, flags) => openFile(path, flags, owner) }),
    lock: (path) => lockFile(path, guardedLocks(owner)),
  };
  if (!isRoot()) return disk;
  const call = async <T>(path: string, work: (path: string) => T): Promise<T> => {
    try {
      return work(path);
    } catch (error) {
      throw diskError(error, path);
    }
  };
  return {
    ...disk,
    list: async (path) => (await call(path, files.readdirSync)).filter((name) => !isLockSocket(name)).sort(),
    rename: (from, to) => call(from, () => files.renameSync(from, to)),
    remove: (path) => call(path, files.unlinkSync),
    makeDirectory: (path) => call(path, () => void files.asOwner(owner, () => files.createDirectories(path))),
    syncDirectory: (path) => call(path, files.syncDirectory),
  };
}

/** The asynchronous calls that the Disk port lacks. */
export async function lstat(path: string): Promise<fs.Stats> {
  return isRoot() ? files.lstatSync(path) : await fs.promises.lstat(path);
}

export async function rmdir(path: string): Promise<void> {
  return isRoot() ? files.rmdirSync(path) : await fs.promises.rmdir(path);
}
