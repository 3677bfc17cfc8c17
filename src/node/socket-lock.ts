// A lock for hosts without flock(1): the holder listens on a unix socket beside the lock file. Every process that sees the
// directory can connect to it, from any container, and the kernel refuses the connection once the holder has died. Each
// process listens under a name of its own before it looks for others, so of two that race at least one sees the other.
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import * as fs from "node:fs";
import { connect, createServer } from "node:net";
import { type LockFiles, PLAIN_FILES } from "./locking-open.ts";

export type Lock = { unlock(): Promise<void> };

/** The kernel truncates a longer address. */
const ADDRESS_BYTES_MAX = 100;
/** The types of NFS, SMB, CIFS, Ceph, 9P and FUSE. A holder on another host would look dead there. */
const SHARED_FILE_SYSTEMS = [0x6969, 0xfe534d42, 0xff534d42, 0xc36400, 0x1021997, 0x65735546];
const AS_DIRECTORY = fs.constants.O_RDONLY | (fs.constants.O_DIRECTORY ?? 0);

export function isLockSocket(name: string): boolean {
  return /^LOCK-[0-9a-f]{12}\.sock$/.test(name);
}

/** Returns undefined if another process holds the lock. Rejects if the host or the file system does not allow it. */
export async function tryLockWithSocket(
  directory: string,
  files: LockFiles = PLAIN_FILES,
): Promise<Lock | undefined> {
  if (SHARED_FILE_SYSTEMS.includes(fs.statfsSync(directory).type))
    throw new Error("other hosts may share its file system");
  const own = `LOCK-${randomBytes(6).toString("hex")}.sock`;
  const server = createServer((socket) => socket.destroy()).unref();
  const fd = files.open(directory, AS_DIRECTORY);
  const unlock = async (): Promise<void> => {
    // Closing deletes the socket by its address, which needs the descriptor.
    await new Promise((resolve) => server.close(resolve));
    fs.closeSync(fd);
  };
  try {
    // A failed accept does not end the lock.
    const listening = once(
      server.on("error", () => {}),
      "listening",
    );
    // Without `exclusive`, the workers of node:cluster would share the socket.
    files.listenIn(fd, () =>
      server.listen({ path: addressOf(directory, fd, own), exclusive: true, writableAll: true }),
    );
    if (!server.listening) await listening;
    const others = fs.readdirSync(directory).filter((name) => isLockSocket(name) && name !== own);
    // A rival that has looked between bind() and listen() has taken this socket for a dead one, and deleted it.
    if (!(await hasSocketLock(directory, others)) && fs.existsSync(`${directory}/${own}`)) {
      for (const name of others) files.remove(`${directory}/${name}`);
      return { unlock };
    }
  } catch (error) {
    await unlock();
    throw error;
  }
  await unlock();
  return undefined;
}

/** Whether a living process holds the lock. It changes nothing, and rejects if it cannot tell. */
export async function hasSocketLock(
  directory: string,
  names: readonly string[] = fs.readdirSync(directory).filter(isLockSocket),
): Promise<boolean> {
  for (const name of names) {
    const fd = fs.openSync(directory, AS_DIRECTORY);
    try {
      const socket = connect(addressOf(directory, fd, name));
      await once(socket, "connect");
      socket.destroy();
      return true;
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      // The backlog of a suspended holder is full, or the holder has only just let go.
      if (code === "EAGAIN" || code === "ECONNRESET") return true;
      if (code !== "ECONNREFUSED" && code !== "ENOENT") throw error;
    } finally {
      fs.closeSync(fd);
    }
  }
  return false;
}

/** The path through the descriptor is always short, and stays valid when the directory is renamed. */
function addressOf(directory: string, fd: number, name: string): string {
  const address = `${fs.existsSync(`/proc/self/fd/${fd}`) ? `/proc/self/fd/${fd}` : directory}/${name}`;
  if (Buffer.byteLength(address) > ADDRESS_BYTES_MAX)
    throw new Error("its path is too long for a unix socket");
  return address;
}
