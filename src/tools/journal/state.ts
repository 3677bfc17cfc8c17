// The state of a cluster as an etcd database file, with the summary used to compare two states. Values stay in the
// file; at most the keys are held in memory.

import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { dirname } from "node:path";
import { EMPTY } from "../../base/bytes.ts";
import { countOf } from "../../base/count-of.ts";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import * as guarded from "../../node/guarded/files.ts";
import { BoltFile, type ByteSource } from "../../storage/bbolt/reader.ts";
import type { BucketSource, Row } from "../../storage/bbolt/rows.ts";
import { type BackendTables, readTables } from "../../storage/etcdfile/backend.ts";
import { encodeRevision } from "../../storage/etcdfile/key-row.ts";
import { encodeRole, encodeUser } from "../../wire/generated/authpb.ts";
import { paced, type Work } from "../backup/progress.ts";
import { keyRows, liveRows, writeSnapshot } from "../backup/rebuild.ts";
import type { ScratchFile } from "../backup/scratch-file.ts";
import { openDatabase, syncDirectory, withDatabase, writeAll } from "../datafile/database.ts";
import { hashKvSteps } from "../datafile/hash-kv.ts";
import { refuse } from "./task.ts";

/** The SHA-256 at the end of a snapshot file. */
export const DIGEST_BYTES = 32;
const COPY_BYTES = 1 << 20;

/** Empty versions of the tables that describe a cluster's membership. */
export const NO_MEMBERS: Pick<BackendTables, "confState" | "members" | "removed" | "alarms" | "downgrade"> = {
  confState: { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false },
  members: [],
  removed: [],
  alarms: [],
  downgrade: undefined,
};

export type State = {
  readonly source: ByteSource;
  readonly file: BoltFile;
  readonly tables: BackendTables;
  readonly revision: number;
  /** The compact revision; -1 if there was no compaction. */
  readonly compacted: number;
  readonly keys: number;
  readonly hashKv: number;
  /**
   * A hash of the current keys with their revisions, the leases, users and roles. Raising the revision does not change
   * it.
   */
  readonly digest: string;
  /** The newest row of each key that exists. */
  currentRows(): Iterable<Row>;
};

export async function readState(source: ByteSource, work: Work): Promise<State> {
  const file = new BoltFile(source);
  const tables = readTables(file);
  const { hash, hashRevision, compactRevision } = await paced(work, (pace) => hashKvSteps(file, 0, pace));
  const live = await paced(work, (pace) => liveRows(keyRows(file), hashRevision, pace));
  function* currentRows(): Generator<Row> {
    let position = 0;
    for (const row of keyRows(file)) if (live.has(position++) && row.value.length > 0) yield row;
  }
  const digest = createHash("sha256");
  let keys = 0;
  for (const { value } of currentRows()) {
    digest.update(value);
    work.progress("hashing the keys", ++keys, live.size);
  }
  for (const { id, ttl } of tables.leases) digest.update(`${id} ${ttl} `);
  for (const user of tables.users) digest.update(encodeUser(user));
  for (const role of tables.roles) digest.update(encodeRole(role));
  digest.update(`${tables.authEnabled === true}`);
  const figures = { revision: hashRevision, compacted: compactRevision, keys, hashKv: hash };
  return { source, file, tables, currentRows, ...figures, digest: digest.digest("hex") };
}

/** The `source` of the result is a snapshot that ends with its checksum. */
export async function writeState(
  buckets: readonly BucketSource[],
  out: ScratchFile,
  work: Work,
): Promise<State> {
  await paced(work, (pace) => writeSnapshot(buckets, out, work, pace));
  return await readState(out.content(), work);
}

/** The row with which `etcdutl snapshot restore --bump-revision` sets the revision. No client sees it. */
export function markerRow(revision: number): Row {
  return { key: encodeRevision(revision, 0), value: EMPTY };
}

export function stateText({ revision, keys, tables, hashKv }: State): string {
  return `revision ${revision}, ${countOf(keys, "key")}, ${countOf(tables.leases.length, "lease")}, ${countOf(tables.users.length, "user")}, HashKV ${hashKv}`;
}

export function isSameState(a: State, b: State): boolean {
  return a.digest === b.digest && a.revision === b.revision && a.hashKv === b.hashKv;
}

export function* chunksOf(
  source: ByteSource,
  end: number,
  chunkBytes: number = COPY_BYTES,
): Generator<Uint8Array> {
  for (let at = 0; at < end; at += chunkBytes) yield source.read(at, Math.min(chunkBytes, end - at));
}

export function hasRightDigest(source: ByteSource): boolean {
  const hash = createHash("sha256");
  const end = source.size - DIGEST_BYTES;
  for (const chunk of chunksOf(source, end)) hash.update(chunk);
  return hash.digest().equals(source.read(end, DIGEST_BYTES));
}

export function requireAbsent(path: string): void {
  if (fs.existsSync(path)) refuse(`${path} exists: choose another name, or move it away`);
}

/** The file gets its name only when it is complete, fsynced and verified. */
export async function saveFile(
  path: string,
  chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  check?: (part: string) => Promise<void>,
): Promise<void> {
  const part = `${path}.${process.pid}.part`;
  const fd = fileCall("open", path, () => guarded.openSync(part, "wx", 0o600));
  try {
    for await (const chunk of chunks) fileCall("write", path, () => writeAll(fd, chunk));
    fileCall("fsync", path, () => fs.fsyncSync(fd));
    await check?.(part);
    requireAbsent(path);
    fileCall("rename", part, () => guarded.renameSync(part, path));
    syncDirectory(dirname(path));
  } finally {
    fs.closeSync(fd);
    guarded.rmSync(part, { force: true });
  }
}

/** Saves a result of `writeState`. */
export function saveSnapshot({ source }: State, path: string): Promise<void> {
  return saveFile(path, chunksOf(source, source.size), async (part) => {
    if (!(await withDatabase(await openDatabase(part, "shared", 0), (saved) => hasRightDigest(saved.source))))
      fail(Exit.Error, `${path} differs from what was written: choose another disk`);
  });
}
