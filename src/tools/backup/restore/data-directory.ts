// Puts a rebuilt database into a data directory. The old data is renamed, never deleted, and only after the new
// directory is complete and has been read back.
import * as fs from "node:fs";
import { join, relative, sep } from "node:path";
import { finish, UNPACED } from "../../../base/pace.ts";
import { fileCall } from "../../../cli/exit.ts";
import { NOTICE_NAME } from "../../../member/layout.ts";
import type { InitialCluster } from "../../../member/membership/initial-cluster.ts";
import { SKIP_NOTE_NAME } from "../../../member/skipped-entries.ts";
import { ticketPath } from "../../../member/upkeep/heal-ticket.ts";
import { tryLockDatabase } from "../../../node/database-lock.ts";
import { lockFile } from "../../../node/disk-lock.ts";
import { readText } from "../../../node/read-text.ts";
import { checkFile } from "../../../storage/bbolt/check.ts";
import { BoltFile } from "../../../storage/bbolt/reader.ts";
import { isDiskErrorCode } from "../../../storage/log/errors.ts";
import { LOCK_NAME, logDirectory } from "../../../storage/log/files/paths.ts";
import { openDatabase, syncDirectory, withDatabase } from "../../datafile/database.ts";
import { hashKvSteps } from "../../datafile/hash-kv.ts";
import { writeMember } from "../../datafile/write-member.ts";
import { BackupError } from "../errors.ts";
import { timeText } from "../format/records.ts";
import type { Rebuilt } from "./rebuild.ts";

export type Destination = {
  readonly dataDirectory: string;
  /** Empty if the log is in the data directory. */
  readonly walDirectory: string;
  readonly cluster: InitialCluster;
};

/** In the member's directory, so that it comes and goes with the data. The store may have no note of a restore. */
const RESTORED_NAME = "restored-revision";

/** The revision at which an earlier restore let the present data continue; 0 if there was none. */
export function restoredRevision({ dataDirectory }: Destination): number {
  return Number(readText(join(dataDirectory, "member", RESTORED_NAME))) || 0;
}

/** Runs `use` while no member of etcd or Cairn can start on the directory. Rejects if one runs. */
export async function whileStopped<T>(
  { dataDirectory, walDirectory }: Destination,
  use: () => Promise<T>,
): Promise<T> {
  const inUse = new BackupError(`${dataDirectory} is in use: stop all members of the cluster first`);
  const database = join(dataDirectory, "member", "snap", "db");
  const log = logDirectory(dataDirectory, walDirectory);
  const locks: ({ unlock(): Promise<void> } | undefined)[] = [];
  try {
    if (fs.existsSync(database))
      locks.push(fileCall("open", database, () => tryLockDatabase(database, "exclusive")));
    if (locks.includes(undefined)) throw inUse;
    if (fs.existsSync(log)) locks.push(await lockFile(join(log, LOCK_NAME)));
    return await use();
  } catch (error) {
    throw isDiskErrorCode(error, "EAGAIN") ? inUse : error;
  } finally {
    for (const lock of locks) await lock?.unlock();
  }
}

/** Whether `path` is `directory` or lies below it. */
export function isWithin(directory: string, path: string): boolean {
  return relative(directory, path).split(sep)[0] !== "..";
}

/** The directories that a restore replaces. A log inside the member's directory is replaced with it. */
export function replacedBy({ dataDirectory, walDirectory }: Destination): string[] {
  const member = join(dataDirectory, "member");
  return walDirectory === "" || isWithin(member, walDirectory) ? [member] : [walDirectory, member];
}

/** Returns where the old data now is. */
export async function install(
  destination: Destination,
  { snapshot, hashKv }: Rebuilt,
  newRevision: number,
): Promise<string[]> {
  const { dataDirectory, walDirectory, cluster } = destination;
  const paths = replacedBy(destination);
  const member = staged(join(dataDirectory, "member"));
  const snapDirectory = join(member, "snap");
  const discard = (): void => {
    for (const path of paths)
      fileCall("remove", path, () => fs.rmSync(staged(path), { recursive: true, force: true }));
  };
  discard();
  try {
    const inside = walDirectory === "" ? "wal" : relative(join(dataDirectory, "member"), walDirectory);
    const target = {
      snapDirectory,
      walDirectory: paths.includes(walDirectory) ? staged(walDirectory) : join(member, inside),
    };
    writeMember(new BoltFile(snapshot), { ...target, cluster, bump: 0 }, () => {});
    const note = join(member, RESTORED_NAME);
    fileCall("write", note, () => fs.writeFileSync(note, `${newRevision}\n`, { flush: true }));
    syncDirectory(member);
    await readBack(join(snapDirectory, "db"), hashKv);
  } catch (error) {
    discard();
    throw error;
  }
  const suffix = `.before-restore-${timeText(Date.now()).replaceAll(":", "")}-${process.pid}`;
  // These notes are about the old log and the old member.
  for (const note of [ticketPath(dataDirectory), join(dataDirectory, SKIP_NOTE_NAME)])
    if (fs.existsSync(note)) fileCall("rename", note, () => fs.renameSync(note, note + suffix));
  fs.rmSync(join(dataDirectory, NOTICE_NAME), { force: true });
  return paths.flatMap((path) => fileCall("rename", path, () => replace(path, suffix)));
}

function staged(path: string): string {
  return `${path}.restoring`;
}

async function readBack(path: string, hashKv: number): Promise<void> {
  await withDatabase(await openDatabase(path, "shared", 0), ({ file, source }) => {
    if (checkFile(file, source).length > 0 || finish(hashKvSteps(file, 0, UNPACED)).hash !== hashKv)
      throw new BackupError(
        `${path} differs from what was written, and the old data is untouched: check the disk`,
      );
  });
}

function replace(path: string, suffix: string): string[] {
  const parent = join(path, "..");
  const exists = fs.existsSync(path);
  if (process.getuid?.() === 0) {
    // The member may run as another user than the restore.
    const { uid, gid } = fs.statSync(exists ? path : parent);
    const names = fs.readdirSync(staged(path), { recursive: true, encoding: "utf8" });
    for (const name of [...names, ""]) fs.lchownSync(join(staged(path), name), uid, gid);
  }
  if (exists) fs.renameSync(path, path + suffix);
  fs.renameSync(staged(path), path);
  syncDirectory(parent);
  return exists ? [path + suffix] : [];
}
