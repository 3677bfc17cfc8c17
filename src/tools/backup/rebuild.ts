// Builds etcd's database file for one revision from a full snapshot and its deltas, with the original revisions.
import { createHash } from "node:crypto";
import type { Pace, Steps } from "../../base/pace.ts";
import { BoltFile, type ByteSource, bucketName } from "../../storage/bbolt/reader.ts";
import { type BucketSource, cursorOfRows, type Row } from "../../storage/bbolt/rows.ts";
import { BoltWriter } from "../../storage/bbolt/writer.ts";
import { BucketName, readTables } from "../../storage/etcdfile/backend.ts";
import { backendBuckets } from "../../storage/etcdfile/backend-writer.ts";
import { decodeRevision, KeyValueFields } from "../../storage/etcdfile/key-row.ts";
import type { Lease } from "../../wire/generated/leasepb.ts";
import { hashKvSteps } from "../datafile/hash-kv.ts";
import { NewestRows } from "../host/newest-rows.ts";
import type { Catalog } from "./catalog.ts";
import { type AuthCopy, decodeAuth, encodeAuth } from "./format/auth-copy.ts";
import { type Delta, decodeRows, timeOf } from "./format/delta.ts";
import type { FullSnapshot, Stored } from "./format/records.ts";
import { paced, type Work } from "./progress.ts";
import { ScratchFile } from "./scratch-file.ts";
import { type UsersWish, usersAt } from "./users.ts";

export type Point = { readonly full: Stored<FullSnapshot>; readonly revision: number };

export type Shape = Pick<UsersWish, "time" | "users"> & {
  /** The history before this revision is omitted. 0 keeps all history in the full snapshot and its deltas. */
  readonly compactRevision: number;
};

export type Rebuilt = {
  /** A snapshot file, with its checksum at the end. */
  readonly snapshot: ByteSource;
  /** Computed from the written file: the hash that a member returns for the point's revision. */
  readonly hashKv: number;
  /** When the backup received the point's revision. */
  readonly time: number;
  /** True if the store has other users or roles at a later point. */
  readonly haveUsersChanged: boolean;
  /** The leases that have UNKNOWN_TTL_SECONDS. */
  readonly guessedLeases: ReadonlySet<bigint>;
};

/** Used for a lease whose TTL the backup could not query, because the lease or the cluster was gone. */
export const UNKNOWN_TTL_SECONDS = 60;

/** The result is valid while `use` runs. */
export function rebuild<T>(
  catalog: Catalog,
  target: Point & Shape,
  work: Work,
  use: (rebuilt: Rebuilt) => T | Promise<T>,
): Promise<T> {
  return ScratchFile.with(async (out) => {
    const facts = await ScratchFile.with((full) =>
      ScratchFile.with((log) => merge(catalog, target, { full, log, out }, work)),
    );
    const snapshot = out.content();
    const { hash } = await paced(work, (pace) => hashKvSteps(new BoltFile(snapshot), 0, pace));
    return await use({ ...facts, snapshot, hashKv: hash });
  });
}

export function* keyRows(file: BoltFile): Generator<Row> {
  const bucket = file.buckets().find((each) => bucketName(each) === BucketName.Key);
  const cursor = bucket === undefined ? undefined : file.rows(bucket);
  while (cursor?.next() === true) yield { key: cursor.key(), value: cursor.value() };
}

async function merge(
  catalog: Catalog,
  target: Point & Shape,
  files: Record<"full" | "log" | "out", ScratchFile>,
  work: Work,
): Promise<Omit<Rebuilt, "snapshot" | "hashKv">> {
  const { full, revision } = target;
  await catalog.repository.readSnapshot(full, (bytes) => files.full.append(bytes), work);
  const file = new BoltFile(files.full.content());
  const tables = readTables(file);
  const leases = new Map(tables.leases.map((lease) => [lease.id, lease]));
  const { last, copy, guessedLeases } = await copyLog(catalog, target, { file: files.log, leases }, work);
  const { auth, haveChanged } = await usersAt(catalog, target, copy ?? encodeAuth(tables), last);
  function* all(): Generator<Row> {
    yield* keyRows(file.forScan());
    yield* decodeRows(files.log.content(), full.revision + 1, revision);
  }
  const compacted = Math.max(
    target.compactRevision,
    tables.scheduledCompactRevision ?? 0,
    tables.finishedCompactRevision ?? 0,
  );
  const live = await paced(work, (pace) => liveRows(all(), compacted, pace));
  function* kept(): Generator<Row> {
    let position = 0;
    for (const row of all()) if (live.has(position++) || decodeRevision(row.key).main >= compacted) yield row;
  }
  const mark = compacted > 0 ? compacted : undefined;
  // Drop the alarms: they refer to members of the old cluster, and would block writes in the new cluster.
  const changes = {
    leases: [...leases.values()],
    alarms: [],
    ...decodeAuth(auth),
    scheduledCompactRevision: mark,
    finishedCompactRevision: mark,
  };
  const buckets = backendBuckets({ ...tables, ...changes }, () => cursorOfRows(kept()));
  await paced(work, (pace) => writeSnapshot(buckets, files.out, work, pace));
  const time = last === undefined ? full.time : timeOf(last, revision);
  return { time, haveUsersChanged: haveChanged, guessedLeases };
}

/**
 * Copies the deltas and adds their leases. A lease that had expired has no keys, and simply expires again. Returns the
 * last delta, and the users and roles with which deltas of format 2 replace those of the full snapshot.
 */
async function copyLog(
  catalog: Catalog,
  { full, revision }: Point,
  { file, leases }: { file: ScratchFile; leases: Map<bigint, Lease> },
  work: Work,
): Promise<{ last: Delta | undefined; copy: AuthCopy | undefined; guessedLeases: Set<bigint> }> {
  let last: Delta | undefined;
  let copy: AuthCopy | undefined;
  const guessedLeases = new Set<bigint>();
  for await (const delta of catalog.log(full.timeline, full.revision, revision)) {
    work.signal.throwIfAborted();
    work.progress("reading the deltas", delta.last - full.revision, revision - full.revision);
    file.append(delta.rows);
    last = delta;
    if (delta.auth !== undefined && delta.first > full.revision && delta.auth.watchId !== full.watchId)
      copy = delta.auth;
    for (const [text, ttl] of Object.entries(delta.leases)) {
      const id = BigInt(text);
      if (ttl === 0 && leases.has(id)) continue;
      leases.set(id, { id, ttl: ttl || UNKNOWN_TTL_SECONDS, remainingTtl: 0 });
      if (ttl === 0) guessedLeases.add(id);
      else guessedLeases.delete(id);
    }
  }
  return { last, copy, guessedLeases };
}

/** The positions of the rows that hold the keys at `revision`. */
export function* liveRows(rows: Iterable<Row>, revision: number, pace: Pace): Steps<NewestRows> {
  const newest = new NewestRows();
  const fields = new KeyValueFields();
  for (const { key, value } of rows) {
    const { main, tombstone } = decodeRevision(key);
    if (main > revision) break;
    fields.read(value, 0, value.length);
    newest.add(fields.key, tombstone);
    if (--pace.left <= 0) yield;
  }
  return newest;
}

export function* writeSnapshot(
  buckets: readonly BucketSource[],
  out: ScratchFile,
  work: Work,
  pace: Pace,
): Steps<void> {
  const writer = new BoltWriter(buckets, { chunkBytes: 1 << 20 });
  while (!writer.plan(pace.left)) yield;
  const hash = createHash("sha256");
  let size = 0;
  for (const chunk of writer.chunks()) {
    hash.update(chunk);
    out.append(chunk);
    size += chunk.length;
    work.progress("writing the database", size, writer.fileBytes);
    yield;
  }
  out.append(hash.digest());
}
