// `etcdutl snapshot status`: checks a snapshot file completely, and prints its hash and counts. Reads only.

import { statSync } from "node:fs";
import { latin1FromBytes, utf8FromBytes } from "../../base/bytes.ts";
import { crc32c, crc32cRange } from "../../base/crc32c.ts";
import { newFoldingCrc32c } from "../../base/crc32c-fold.ts";
import { FormatError } from "../../base/format-error.ts";
import type { Invocation } from "../../cli/command.ts";
import { Exit, ExitError, fileCall } from "../../cli/exit.ts";
import { checkFile } from "../../storage/bbolt/check.ts";
import { type BoltFile, type Bucket, type BucketCursor, bucketName } from "../../storage/bbolt/reader.ts";
import { BucketName, MetaKey } from "../../storage/etcdfile/backend.ts";
import { decodeRevision, KeyValueFields } from "../../storage/etcdfile/key-row.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import { consoleLog } from "../datafile/console-log.ts";
import { openDatabase, withDatabase } from "../datafile/database.ts";
import { cairnDirectoryOf, openCurrent } from "../datafile/export.ts";
import { NewestRows } from "../host/newest-rows.ts";
import { printerOf, type SnapshotStatus } from "./printer.ts";

/** Below this size, V8 would need longer to optimize the fold than it saves. */
const FOLDED_BYTES_MIN = 32 << 20;

type Counted = {
  readonly checksum: typeof crc32cRange;
  hash: number;
  revision: number;
  readonly alive: NewestRows;
  version: string;
};

function refuse(error: unknown, what: string): never {
  if (error instanceof FormatError || error instanceof DecodeError)
    throw new ExitError(Exit.Error, `${what}: ${error.message}`);
  throw error;
}

/** Counts one row of the bucket `key`. */
function countKey(rows: BucketCursor, fields: KeyValueFields, counted: Counted): void {
  try {
    const revision = decodeRevision(rows.page, rows.keyAt, rows.keyLength);
    counted.revision = revision.main;
    fields.read(rows.page, rows.valueAt, rows.valueAt + rows.valueLength);
    counted.alive.add(fields.key, revision.tombstone);
  } catch (error) {
    const where = `error during bucket key iteration, name: "${BucketName.Key}" err`;
    refuse(error, `${where}: cannot parse the row ${rows.key().toHex()}`);
  }
}

function countBucket(bucket: Bucket, rows: BucketCursor, counted: Counted): void {
  const name = bucketName(bucket);
  const fields = new KeyValueFields();
  counted.hash = crc32c(bucket.name, counted.hash);
  // One call covers the adjacent rows of a page, because long inputs are faster.
  for (let unhashedAt: number | undefined; rows.next();) {
    unhashedAt ??= rows.keyAt;
    if (!rows.isFollowed) {
      counted.hash = counted.checksum(rows.page, unhashedAt, rows.valueAt + rows.valueLength, counted.hash);
      unhashedAt = undefined;
    }
    if (name === BucketName.Key) countKey(rows, fields, counted);
    if (name === BucketName.Meta && latin1FromBytes(rows.key()) === MetaKey.StorageVersion) {
      counted.version = utf8FromBytes(rows.value());
    }
  }
}

/** Checks and counts in one pass. As in etcd, damage to the tree is reported before a row that cannot be parsed. */
function statusOf(file: BoltFile): SnapshotStatus {
  const alive = NewestRows.forFile(file.size);
  const checksum = file.size < FOLDED_BYTES_MIN ? crc32cRange : newFoldingCrc32c();
  const counted: Counted = { checksum, hash: 0, revision: 0, alive, version: "" };
  let unparsed: ExitError | undefined;
  const findings = checkFile(file, file.source, (bucket, rows) => {
    try {
      countBucket(bucket, rows, counted);
    } catch (error) {
      if (!(error instanceof ExitError)) throw error;
      unparsed ??= error;
    }
  });
  if (findings.length > 0) {
    const text = `snapshot file integrity check failed. ${findings.length} errors found.\n${findings.join("\n")}`;
    throw new ExitError(Exit.Error, text);
  }
  if (unparsed !== undefined) throw unparsed;
  const { hash, revision, version } = counted;
  return { hash, revision, totalKey: alive.size, totalSize: file.size, version };
}

export async function snapshotStatus({ args, flags, output }: Invocation): Promise<void> {
  const path = args[0];
  if (path === undefined || args.length !== 1) {
    throw new ExitError(Exit.BadArgs, "snapshot status requires exactly one argument");
  }
  if (cairnDirectoryOf(path) === undefined) fileCall("stat", path, () => statSync(path));
  const printer = printerOf(flags.string("write-out"), output);
  const database = await openCurrent(path, consoleLog(output), (file) =>
    openDatabase(file, "shared", flags.durationMillis("timeout")),
  );
  printer.status(await withDatabase(database, ({ file }) => statusOf(file)));
}
