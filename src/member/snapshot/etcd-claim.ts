// Prevents etcd and Cairn from writing to one data directory alternately, which would silently lose data. Every
// directory used by Cairn has a marker that makes etcd 3.5 to 3.7 refuse to start, and a record of where etcd's own
// data ended. Cairn renames the imported database, but never changes the content of etcd's files.

import { utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { FormatError } from "../../base/format-error.ts";
import { sh } from "../../base/shell.ts";
import type { Digest } from "../../ports/digest.ts";
import type { Disk } from "../../ports/disk.ts";
import { BoltFile } from "../../storage/bbolt/reader.ts";
import { FileSource } from "../../storage/etcdfile/file-source.ts";
import { type EtcdData, EtcdDataError, readEtcdDataDir } from "../../storage/etcdfile/import.ts";
import { isDiskErrorCode } from "../../storage/log/errors.ts";
import { readWholeFile, removeIfPresent, replaceFile } from "../../storage/log/files/replace-file.ts";
import { unlessDamaged } from "../../storage/log/files/unreadable.ts";
import { asOpenError } from "../../storage/log/recovery/open-error.ts";
import {
  DATABASE,
  FROZEN_DATABASE,
  IMPORT_SUFFIX,
  isMarked,
  MARKER,
  NOTICE_HEAD,
  NOTICE_NAME,
} from "../directory/layout.ts";
import type { MemberOptions } from "../options.ts";
import type { World } from "../world.ts";

/**
 * A file in Cairn's log directory. It records where etcd's data ended at the import, until etcd's database is renamed.
 */
export const ETCD_RECORD_NAME = "ETCD";
export const ETCD_RECORD_FORMAT = 1;

/** The position at which etcd's data ends. All fields are zero if the directory has no etcd data. */
type EtcdEnd = {
  /** bbolt's transaction id. Every start of etcd increases it, so an unchanged id proves that etcd has not run. */
  readonly transaction: number;
  /** The last entry of etcd's log. */
  readonly index: number;
  readonly term: number;
};

const NO_DATA: EtcdEnd = { transaction: 0, index: 0, term: 0 };

type ClaimPaths = { readonly log: string; readonly data: string; readonly wal: string };

type Reader = Pick<World, "disk" | "digest" | "lockDatabase">;
type Directories = Pick<MemberOptions, "dataDirectory" | "walDirectory">;

function pathsOf(log: string, options: Directories): ClaimPaths {
  const { dataDirectory: data, walDirectory } = options;
  return { log, data, wal: walDirectory === "" ? `${data}/member/wal` : walDirectory };
}

/** Rejects a directory that etcd has written to since Cairn took it over. Otherwise marks it as used by Cairn. */
export async function claimFromEtcd(log: string, options: MemberOptions, world: World): Promise<void> {
  const paths = pathsOf(log, options);
  try {
    const { disk } = world;
    const hasDatabase = await disk.exists(databasePath(paths));
    // Without a database the record decides nothing, so an unreadable one is replaced.
    const recorded = await (hasDatabase ? readRecord(world, log) : unlessDamaged(readRecord(world, log)));
    if (hasDatabase) {
      if (!(await isImported(paths, recorded, world))) throw twoHistories(paths);
      await freezeDatabase(paths, world);
    }
    if (recorded?.transaction !== 0) {
      // Once the new record is written, any database at etcd's path is taken as a sign that etcd has run. The rename
      // must therefore be durable first.
      const snap = `${paths.data}/member/snap`;
      if (await disk.exists(snap)) await disk.syncDirectory(snap);
      await disk.makeDirectory(log);
      await writeRecord(world, log, NO_DATA);
    }
    await mark(disk, paths);
  } catch (error) {
    throw asOpenError(error, log);
  }
}

/** Performs only the check of claimFromEtcd, and changes nothing. */
export async function refuseTwoHistories(log: string, options: Directories, reader: Reader): Promise<void> {
  const paths = pathsOf(log, options);
  if (!(await reader.disk.exists(databasePath(paths)))) return;
  if (!(await isImported(paths, await readRecord(reader, log), reader))) throw twoHistories(paths);
}

/** Whether the database is the one from which the log was built. */
async function isImported(paths: ClaimPaths, recorded: EtcdEnd | undefined, world: Reader): Promise<boolean> {
  if (recorded === undefined || recorded.transaction === 0) return false;
  // All restored directories end at the same entry. Only the missing marker shows that this directory was restored
  // again.
  if (!(await isMarked(world.disk, paths.data))) return false;
  if ((await readTransaction(world.disk, paths)) === recorded.transaction) return true;
  // etcdutl may have rewritten the file (defrag).
  const now = await readEnd(paths, world);
  return now.index === recorded.index && now.term === recorded.term;
}

/**
 * Renames etcd's database after the import. Operators copy member/snap/db as a backup, and such a copy must fail rather
 * than yield stale data.
 */
async function freezeDatabase(paths: ClaimPaths, { disk, logger }: World): Promise<void> {
  // A start that was killed may have renamed the log without an fsync.
  await disk.syncDirectory(paths.log.slice(0, paths.log.lastIndexOf("/")));
  const first = `${paths.data}/${FROZEN_DATABASE}`;
  let path = first;
  for (let n = 2; await disk.exists(path); n++) path = `${first}.${n}`;
  await disk.rename(databasePath(paths), path);
  logger.info("renamed etcd's database, which is no longer written to", { path });
}

function twoHistories(paths: ClaimPaths): EtcdDataError {
  const { data, log } = paths;
  const database = databasePath(paths);
  return new EtcdDataError(
    "written-by-etcd",
    database,
    `${data} contains two different histories: etcd has written to it since Cairn did, or files of etcd were restored into it. ` +
      `Only one can be continued. To keep etcd's files, move ${log} away, and ${data}/${MARKER} if it exists; to keep what ` +
      `Cairn wrote, move ${database} away. Then start again. Nothing was changed`,
  );
}

function databasePath({ data }: ClaimPaths): string {
  return `${data}/${DATABASE}`;
}

/** 0 when there is no readable database. */
async function readTransaction(disk: Disk, paths: ClaimPaths): Promise<number> {
  const path = databasePath(paths);
  const file = await disk.open(path, "read");
  try {
    return new BoltFile(new FileSource(file)).meta.transaction;
  } catch (error) {
    if (error instanceof FormatError) return 0;
    throw error;
  } finally {
    await file.close();
  }
}

async function readEnd(paths: ClaimPaths, world: Reader): Promise<EtcdEnd> {
  const { disk } = world;
  const data = await readEtcdDataDir(disk, paths.data, { walDirectory: paths.wal, lock: world.lockDatabase });
  try {
    return await endOf(data, disk, paths);
  } finally {
    await data.close();
  }
}

/**
 * Records the import in the staged log directory, and writes the marker that blocks etcd before the staged log goes
 * live.
 */
export async function recordImport(
  log: string,
  data: EtcdData,
  options: MemberOptions,
  world: World,
): Promise<void> {
  const paths = pathsOf(log, options);
  await writeRecord(world, `${log}${IMPORT_SUFFIX}`, await endOf(data, world.disk, paths));
  await mark(world.disk, paths);
}

async function endOf(data: EtcdData, disk: Disk, paths: ClaimPaths): Promise<EtcdEnd> {
  const last = data.entries.at(-1) ?? { index: data.tables.consistentIndex, term: data.term };
  return { transaction: await readTransaction(disk, paths), index: last.index, term: last.term };
}

const RECORD = /^cairn-etcd 1 ([0-9a-f]+) (transaction (\d+) index (\d+) term (\d+))\n$/;

/**
 * Version 1's checksum does not cover the version number, so one flipped bit can make it read as 3, 5 or 9. These count
 * as corruption, not as newer formats, because a replica must recover from corruption automatically.
 */
export function etcdRecordVersion(text: string, digest: Digest): number | undefined {
  const [, version, sum, rest = ""] = /^cairn-etcd (\d+)\s(\S*) ?(.*)/.exec(text) ?? [];
  if (version === undefined || (/^[359]$/.test(version) && sum === checksum(digest, rest))) return undefined;
  return Number(version);
}

/** Returns undefined if there is no valid import record. Served data never depends on this record. */
async function readRecord({ disk, digest }: Reader, log: string): Promise<EtcdEnd | undefined> {
  const bytes = await readWholeFile(disk, `${log}/${ETCD_RECORD_NAME}`);
  const match = bytes === undefined ? null : RECORD.exec(utf8FromBytes(bytes));
  if (match === null || match[1] !== checksum(digest, match[2]!)) return undefined;
  return { transaction: Number(match[3]), index: Number(match[4]), term: Number(match[5]) };
}

async function writeRecord({ disk, digest }: World, log: string, end: EtcdEnd): Promise<void> {
  const text = `transaction ${end.transaction} index ${end.index} term ${end.term}`;
  const line = `cairn-etcd ${ETCD_RECORD_FORMAT} ${checksum(digest, text)} ${text}\n`;
  await replaceFile(disk, log, ETCD_RECORD_NAME, utf8ToBytes(line));
}

function checksum(digest: Digest, text: string): string {
  return digest.crc32(utf8ToBytes(text)).toString(16);
}

async function mark(disk: Disk, { data, log }: ClaimPaths): Promise<void> {
  const marker = `${data}/${MARKER}`;
  if (!(await isMarked(disk, data))) {
    // Sync the log's files before writing the marker: a marker with an empty log directory would mean that the log is
    // lost.
    if (await disk.exists(log)) await disk.syncDirectory(log);
    await removeIfPresent(disk, marker);
    await disk.makeDirectory(marker);
  }
  const text = noticeText(data, log);
  const present = await unlessDamaged(readWholeFile(disk, `${marker}/${NOTICE_NAME}`));
  if (present !== undefined && utf8FromBytes(present) === text) return;
  await replaceFile(disk, marker, NOTICE_NAME, utf8ToBytes(text)).catch((error: unknown) => {
    // Ignore ENOSPC: a member must start on a full disk, and the marker directory works without the notice file.
    if (!isDiskErrorCode(error, "ENOSPC")) throw error;
  });
}

function noticeText(data: string, log: string): string {
  return `${NOTICE_HEAD}${log}
etcd would not see that data. To prevent silent data loss, etcd refuses to start here as long as this directory exists:
  ${data}/${MARKER}

To go back to etcd with all data, stop Cairn and run
  ${sh`cairn export --data-dir ${data} backup.db`}
then move ${data} away, and make a new one for etcd:
  ${sh`etcdutl snapshot restore backup.db --data-dir ${data}`} --name NAME \\
    --initial-cluster NAME=PEER-URL --initial-advertise-peer-urls PEER-URL
In a cluster, replace one member at a time instead: member remove, member add, and start etcd on an empty directory.

To go back to what etcd had when Cairn took over, and lose everything written since: stop Cairn, rename
${data}/${FROZEN_DATABASE} to db, remove the directory
${data}/${MARKER}
and start etcd. Cairn will then refuse to start here until one of the two histories is moved away.
If that database is missing, as after "cairn member clean", do not remove the directory: etcd would start empty.

docs/migration.md of Cairn, "Back to etcd", has the details.
`;
}
