// Finds out whether a member has a data directory open. It creates no file and keeps no lock.
import { basename, dirname, join, resolve } from "node:path";
import { tryLockDatabase } from "../../../node/database-lock.ts";
import { guardedLocks } from "../../../node/guarded/disk.ts";
import { evidenceOf, whyForeign } from "../../../node/host/process-trust.ts";
import { filesOpenForWriting, isOnOurMount, processIds } from "../../../node/host/processes.ts";
import { isSamePath } from "../../../node/host/same-path.ts";
import { hasSocketLock } from "../../../node/socket-lock.ts";
import { whyEtcdMayRun } from "../../../storage/etcdfile/import.ts";
import { isDiskErrorCode } from "../../../storage/log/errors.ts";
import { LOCK_NAME, logDirectory } from "../../../storage/log/files/paths.ts";
import { expectedOf } from "../settings/trust.ts";
import type { MemberDirectories, Use } from "./facts.ts";
import { readOnlyDisk } from "./read-only-disk.ts";

export async function useOf({ dataDirectory, walDirectory, modelFacts }: MemberDirectories): Promise<Use> {
  if (modelFacts !== undefined) return modelFacts().use;
  const logs = new Set([logDirectory(dataDirectory, ""), logDirectory(dataDirectory, walDirectory)]);
  const locks = [`${dataDirectory}/member/snap/db`, ...[...logs].map((log) => join(log, LOCK_NAME))];
  const wal = walDirectory || `${dataDirectory}/member/wal`;
  const isOurs = (pid: number, { link, path }: { link: string; path: string }): boolean => {
    const name = basename(path);
    if (name.endsWith(".wal")) return isSamePath(link, join(wal, name));
    if (locks.some((lock) => basename(lock) === name && isSamePath(link, lock))) return true;
    if (!locks.some((lock) => path === `${resolve(lock)} (deleted)`)) return false;
    // A deleted file has only its path, and any user can give a file any path in a mount namespace.
    const evidence = evidenceOf(pid);
    const expected = expectedOf([{ dataDirectory, walDirectory }]);
    return isOnOurMount(link) || (evidence !== undefined && whyForeign(evidence, expected) === undefined);
  };
  const pids = processIds().filter((pid) => filesOpenForWriting(pid).some((file) => isOurs(pid, file)));
  if (pids.length > 0) return { state: "in-use", pids };
  // A process of another user or container can be detected only through its locks.
  const states = await Promise.all(locks.map(probe));
  const state = states.includes("in-use") ? "in-use" : states.includes("unknown") ? "unknown" : "free";
  const doubt = states[0] === "unknown" && (await whyEtcdMayRun(readOnlyDisk(), wal).catch(() => undefined));
  return { state, pids, ...(doubt && { doubt }) };
}

async function probe(path: string): Promise<Use["state"]> {
  try {
    const lock = tryLockDatabase(path, "shared", guardedLocks());
    if (lock === undefined) return "in-use";
    await lock.unlock();
    if (await hasSocketLock(dirname(path))) return "in-use";
    return lock.state === "locked" ? "free" : "unknown";
  } catch (error) {
    return isDiskErrorCode(error, "ENOENT") ? "free" : "unknown";
  }
}

/** Returns a database, lock or WAL file of a running member that now exists only as an open file. */
export function deletedFileOf(pid: number): string | undefined {
  const paths = filesOpenForWriting(pid).map(({ path }) => path);
  // etcd closes a database that it has replaced only when its last reader is done.
  return ["/db", `/${LOCK_NAME}`, ".wal"]
    .filter((end) => !paths.some((path) => path.endsWith(end)))
    .flatMap((end) => paths.filter((path) => path.endsWith(`${end} (deleted)`)))[0];
}
