// Finds damage with which etcd would start, and silently serve an older state: a hole that looks like the end of the WAL,
// and stale pages that are well formed. Every check here is structural or exact, so sound files always pass.
import { FormatError, malformed } from "../../../../base/format-error.ts";
import type { StoppedState } from "../../../../member/snapshot/backup.ts";
import { replayLastWrites } from "../../../../member/snapshot/last-writes.ts";
import { type SmallTablesOptions, smallTables } from "../../../../member/snapshot/small-tables.ts";
import { checkFile } from "../../../../storage/bbolt/check.ts";
import { decodeMeta, META_BYTES } from "../../../../storage/bbolt/meta.ts";
import { BoltFile, bucketName } from "../../../../storage/bbolt/reader.ts";
import { BucketName, readTables } from "../../../../storage/etcdfile/backend.ts";
import { EtcdDataError } from "../../../../storage/etcdfile/import.ts";
import { KeyCursor } from "../../../../storage/etcdfile/key-cursor.ts";
import { UnsupportedRevisionError } from "../../../../storage/etcdfile/key-row.ts";
import { readEtcd, storeOf, valuesOf } from "../etcd-contents.ts";
import { type Reading, tableOptions } from "../replay.ts";
import { useOf } from "../use.ts";
import { rowsOf, walk } from "./database.ts";
import type { DamagedFile } from "./files.ts";
import { type ReadableLog, withLog } from "./log.ts";
import { History } from "./replays.ts";

/** Like `readEtcd`, but also throws an EtcdDataError for hidden damage in a directory that is not in use. */
export function readSoundEtcd(
  walDirectory: string,
  reading: Reading,
  use?: (state: StoppedState) => unknown,
): Promise<"whole"> {
  return readEtcd(walDirectory, reading, async (state, database, { hasFirstEntries, rowCheck }) => {
    if ((await useOf(reading)).state !== "in-use") {
      await refuseHole(walDirectory, state.lastIndex);
      refuseStalePages(new BoltFile(database.source));
      // A replay needs much more memory, so it runs only to settle a doubt.
      if (hasFirstEntries && rowCheck.unverified > 0)
        await withLog(walDirectory, (log) => refuseWrongRows(database, log, tableOptions(reading, {})));
    }
    await use?.(state);
  });
}

/** Whether the database has both meta pages, and passes the checks of `readSoundEtcd` as far as the log is readable. */
export async function isSoundDatabase(
  database: DamagedFile,
  log: ReadableLog,
  options: SmallTablesOptions,
): Promise<boolean> {
  const { source } = database;
  try {
    const file = new BoltFile(source);
    const metas = [0, file.meta.pageSize].map((at) => decodeMeta(source.read(at, META_BYTES)));
    if (metas.some((meta) => typeof meta === "string") || checkFile(file, source).length > 0) return false;
    refuseStalePages(file);
    const stored = readTables(file);
    const rowCheck = log.rowCheck(stored);
    const store = storeOf(new KeyCursor(file), stored, { rowCheck });
    const tables = await smallTables(stored, options);
    await replayLastWrites(rowCheck, { tables, store, reader: valuesOf(source) }, options.clock);
    if (log.entries.has(1) && !log.isRestored && rowCheck.unverified > 0)
      await refuseWrongRows(database, log, options);
    return true;
  } catch (error) {
    if (error instanceof FormatError && !(error instanceof UnsupportedRevisionError)) return false;
    throw error;
  }
}

function refuseStalePages(file: BoltFile): void {
  const keys = file.buckets().find((bucket) => bucketName(bucket) === BucketName.Key);
  if (keys === undefined) return;
  const [hole] = walk(file, keys.inline ?? keys.root, (page) => {
    if (rowsOf(file, page).some(({ trust }) => trust === "damaged")) malformed(page.offset, "a stale page");
  });
  if (hole !== undefined) malformed(hole.page * file.meta.pageSize, `page ${hole.page} is damaged or stale`);
}

/** Replays a WAL that begins with entry 1 on an empty store. */
async function refuseWrongRows(
  database: DamagedFile,
  log: ReadableLog,
  options: SmallTablesOptions,
): Promise<void> {
  const history = new History(database, log, options, false);
  await history.complete();
  const [wrong] = history.wrong;
  if (wrong !== undefined) malformed(0, `a replay of the WAL gives another value at revision ${wrong}`);
}

/** `lastIndex` is the entry at which etcd would take the WAL to end. */
async function refuseHole(directory: string, lastIndex: number): Promise<void> {
  const { commit, last } = await withLog(directory, (log) => log, -1);
  if (Math.min(commit, last) <= lastIndex) return;
  const reason = `it has a hole after entry ${lastIndex}, and committed entries follow`;
  throw new EtcdDataError("corrupt", directory, `${directory} is corrupt: ${reason}`);
}
