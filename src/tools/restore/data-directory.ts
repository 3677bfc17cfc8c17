// Puts a restored database into a data directory. The old data is renamed, never deleted, and only after the new
// directory is complete and has been read back.

import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { dirname, join, relative } from "node:path";
import { must } from "../../base/assert.ts";
import { errorText } from "../../base/error-text.ts";
import { finish, UNPACED } from "../../base/pace.ts";
import { fileCall } from "../../cli/exit.ts";
import { SET_ASIDE } from "../../member/directory/layout.ts";
import type { InitialCluster } from "../../member/membership/initial-cluster.ts";
import { joinMarkerPath } from "../../member/membership/join-marker.ts";
import { tryLockDatabase } from "../../node/database-lock.ts";
import { lockFile } from "../../node/disk-lock.ts";
import { guardedLocks } from "../../node/guarded/disk.ts";
import * as guarded from "../../node/guarded/files.ts";
import { isWithin } from "../../node/host/same-path.ts";
import { checkFile } from "../../storage/bbolt/check.ts";
import { BoltFile, type ByteSource } from "../../storage/bbolt/reader.ts";
import { isDiskErrorCode } from "../../storage/log/errors.ts";
import { LOCK_NAME, logDirectory } from "../../storage/log/files/paths.ts";
import { BackupError } from "../backup/errors.ts";
import { timeText } from "../backup/format/records.ts";
import { openDatabase, syncDirectory, withDatabase } from "../datafile/database.ts";
import { hashKvSteps } from "../datafile/hash-kv.ts";
import { writeMember } from "../datafile/write-member.ts";
import type { DirectoryFacts, MemberDirectories, Owner } from "../host/data-directory/facts.ts";
import { requireRoom, roomForMember } from "../host/procedure/room.ts";
import { raiseFence, readFence, removeFence } from "./fence.ts";
import { type Receipt, writeReceipt } from "./receipt.ts";

type OwnedDirectories = MemberDirectories & { readonly owner: Owner | undefined };

/** Runs `use` while no member of etcd or Cairn can start on the directory. Rejects if a member is running. */
async function whileStopped<T>(
  { dataDirectory, walDirectory, owner }: OwnedDirectories,
  use: () => Promise<T>,
): Promise<T> {
  const inUse = new BackupError(`${dataDirectory} is in use: stop this member first`);
  const database = join(dataDirectory, "member", "snap", "db");
  const log = logDirectory(dataDirectory, walDirectory);
  const locks: ({ unlock(): Promise<void> } | undefined)[] = [];
  try {
    if (fs.existsSync(database))
      locks.push(fileCall("open", database, () => tryLockDatabase(database, "exclusive", guardedLocks())));
    if (locks.includes(undefined)) throw inUse;
    if (fs.existsSync(log)) locks.push(await lockFile(join(log, LOCK_NAME), guardedLocks(owner)));
    return await use();
  } catch (error) {
    throw isDiskErrorCode(error, "EAGAIN") ? inUse : error;
  } finally {
    for (const lock of locks) await lock?.unlock();
  }
}

/** A log inside the member's directory is replaced with it. */
function hasOwnLogDirectory({ dataDirectory, walDirectory }: MemberDirectories): boolean {
  return walDirectory !== "" && !isWithin(join(dataDirectory, "member"), walDirectory);
}

/** A --wal-dir is often a mount point or a link, so only its files are replaced, not the directory itself. */
function staged(directories: MemberDirectories): { member: string; log: string } {
  const { dataDirectory, walDirectory } = directories;
  const member = join(dataDirectory, "member.restoring");
  if (hasOwnLogDirectory(directories)) return { member, log: join(walDirectory, "restoring") };
  const inside = walDirectory === "" ? "wal" : relative(join(dataDirectory, "member"), walDirectory);
  return { member, log: join(member, inside) };
}

function discardStaged(directories: MemberDirectories): void {
  for (const path of Object.values(staged(directories)))
    fileCall("remove", path, () => guarded.rmSync(path, { recursive: true, force: true }));
}

/** Writes the new data beside the old, and reads it back. It ends by raising the fence. */
export function stage(
  directories: OwnedDirectories & Pick<DirectoryFacts, "format">,
  { snapshot, cluster, receipt }: { snapshot: ByteSource; cluster: InitialCluster; receipt: Receipt },
): Promise<void> {
  const { dataDirectory, walDirectory, owner } = directories;
  const { member, log } = staged(directories);
  return whileStopped(directories, async () => {
    try {
      createDirectory(dataDirectory, owner);
      if (hasOwnLogDirectory(directories)) createDirectory(walDirectory, owner);
      discardStaged(directories);
      requireRoom(directories, roomForMember(snapshot.size, directories.format));
      const [file, snapDirectory] = [new BoltFile(snapshot), join(member, "snap")];
      guarded.asOwner(owner, () =>
        writeMember(file, { snapDirectory, walDirectory: log, cluster, bump: 0 }, () => {}),
      );
      writeReceipt(member, receipt, owner);
      await readBack(join(snapDirectory, "db"), hashOf(file));
      // The fence promises that the staged data is complete, also after a power failure.
      for (const path of [member, log]) syncDirectory(dirname(path));
    } catch (error) {
      discardStaged(directories);
      throw error;
    }
    const label = `before-restore-${timeText(Date.now()).replaceAll(":", "")}-${randomBytes(3).toString("hex")}`;
    raiseFence(dataDirectory, { walDirectory, owner, label, isVacated: false, receipt });
  });
}

/**
 * Swaps in the data that `stage` has written, and removes the fence. It can be repeated after an interruption at any
 * point. Returns the new locations of the old data.
 */
export function replaceData(local: MemberDirectories): Promise<string[]> {
  const { dataDirectory } = local;
  const fence = must(readFence(local), "the data is staged");
  const directories = { dataDirectory, walDirectory: fence.walDirectory, owner: fence.owner };
  return whileStopped(directories, async () => {
    if (!fence.isVacated) {
      // Without this check, a volume that is not mounted would end with neither the old nor the new data in place.
      const missing = Object.values(staged(directories)).find((path) => !fs.existsSync(path));
      if (missing !== undefined)
        throw new BackupError(`${missing} is missing: mount its disk, and run this command again`);
      moveOldData(directories, fence.label);
      raiseFence(dataDirectory, { ...fence, isVacated: true });
    }
    moveNewData(directories);
    removeFence(dataDirectory);
    const kept = [
      join(dataDirectory, `member.${fence.label}`),
      join(directories.walDirectory || dataDirectory, `${SET_ASIDE}.${fence.label}`),
    ];
    if (hasOwnLogDirectory(directories)) kept.push(join(directories.walDirectory, fence.label));
    return kept.filter((path) => fs.existsSync(path));
  });
}

function hashOf(file: BoltFile): number {
  return finish(hashKvSteps(file, 0, UNPACED)).hash;
}

function createDirectory(path: string, owner: Owner | undefined): void {
  fileCall("mkdir", path, () => guarded.asOwner(owner, () => guarded.createDirectories(path)));
}

async function readBack(path: string, hashKv: number): Promise<void> {
  await withDatabase(await openDatabase(path, "shared", 0), ({ file, source }) => {
    if (checkFile(file, source).length > 0 || hashOf(file) !== hashKv)
      throw new BackupError(
        `${path} differs from what was written: check the disk. The old data is untouched`,
      );
  });
}

function move(from: string, to: string): void {
  try {
    guarded.renameSync(from, to);
  } catch (error) {
    throw new BackupError(
      `${errorText(error)}. The member refuses to start until you remove the cause and run this command again`,
    );
  }
}

function moveOldData(directories: OwnedDirectories, label: string): void {
  const { dataDirectory, walDirectory, owner } = directories;
  // The join marker describes the old member. A later rebuild would delete the set-aside logs.
  const paths = [
    join(walDirectory || dataDirectory, SET_ASIDE),
    joinMarkerPath(dataDirectory),
    join(dataDirectory, "member"),
  ];
  for (const path of paths) if (fs.existsSync(path)) move(path, `${path}.${label}`);
  if (!hasOwnLogDirectory(directories)) return;
  const names = guarded
    .readdirSync(walDirectory)
    .filter((name) => /^cairn(\.import)?$|\.wal(\.|$)/.test(name));
  const old = join(walDirectory, label);
  if (names.length > 0) createDirectory(old, owner);
  for (const name of names) move(join(walDirectory, name), join(old, name));
  if (fs.existsSync(old)) syncDirectory(old);
  syncDirectory(walDirectory);
}

function moveNewData(directories: MemberDirectories): void {
  const { dataDirectory, walDirectory } = directories;
  const { member, log } = staged(directories);
  if (hasOwnLogDirectory(directories) && fs.existsSync(log)) {
    for (const name of guarded.readdirSync(log)) move(join(log, name), join(walDirectory, name));
    guarded.rmdirSync(log);
    syncDirectory(walDirectory);
  }
  if (fs.existsSync(member)) move(member, join(dataDirectory, "member"));
  syncDirectory(dataDirectory);
}
