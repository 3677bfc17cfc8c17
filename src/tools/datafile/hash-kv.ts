// Computes etcd's HashKV of a database file, the same number that a running member returns.
import { utf8ToBytes } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { errors } from "../../base/errors.ts";
import type { Pace, Steps } from "../../base/pace.ts";
import { Exit, ExitError } from "../../cli/exit.ts";
import type { BoltFile } from "../../storage/bbolt/reader.ts";
import { BucketName, readTables } from "../../storage/etcdfile/backend.ts";
import { KeyCursor } from "../../storage/etcdfile/key-cursor.ts";
import { NewestRows } from "../host/newest-rows.ts";

export type HashKv = {
  readonly hash: number;
  readonly hashRevision: number;
  readonly compactRevision: number;
};

/** etcd's compact revision of a store that was never compacted. */
const NEVER_COMPACTED = -1;
const FIRST_REVISION = 1;

/**
 * Returns the positions of the rows that a compaction at `revision` keeps: the newest row of each key, unless it is a
 * tombstone. A key deleted at `revision` itself keeps no row, even if the same transaction wrote it again, because etcd
 * considers only the key's generation that the deletion ended. Infinity stands for the current revision.
 */
function* keptRows(file: BoltFile, revision: number, compacted: number, pace: Pace): Steps<NewestRows> {
  const kept = NewestRows.forFile(file.size);
  const keys = new KeyCursor(file.forScan());
  let [deletedAt, writtenAgainAt] = [0, 0];
  while (keys.next() && keys.revision.main <= revision) {
    if (--pace.left <= 0) yield;
    const { main, tombstone } = keys.revision;
    kept.add(keys.fields.key, tombstone);
    if (tombstone && main === revision) kept.exclude(keys.fields.key);
    if (tombstone) deletedAt = main;
    else if (deletedAt === main) writtenAgainAt = main;
  }
  // The current revision is known only now, and it seldom matters.
  const current = Math.max(keys.revision.main, compacted);
  return revision === Infinity && writtenAgainAt === current
    ? yield* keptRows(file, current, compacted, pace)
    : kept;
}

/** Computes the hash at `revision`; 0 for the current one. */
export function* hashKvSteps(file: BoltFile, revision: number, pace: Pace): Steps<HashKv> {
  const tables = readTables(file);
  // A restored member first finishes an interrupted compaction.
  const compacted = Math.max(
    tables.finishedCompactRevision ?? NEVER_COMPACTED,
    tables.scheduledCompactRevision ?? NEVER_COMPACTED,
  );
  if (revision > 0 && revision < compacted)
    throw new ExitError(Exit.Error, mvccText(errors.compacted.message));
  const until = revision === 0 ? Infinity : revision;
  const kept = compacted > 0 ? yield* keptRows(file, until, compacted, pace) : new NewestRows();
  let hash = crc32c(utf8ToBytes(BucketName.Key));
  const keys = new KeyCursor(file.forScan());
  for (let position = 0; keys.next(); position++) {
    if (--pace.left <= 0) yield;
    const { main, tombstone } = keys.revision;
    if (main > until) continue;
    if (main <= compacted && kept.size > 0 && !kept.has(position)) continue;
    if (main === compacted && tombstone) continue;
    hash = keys.checksum(hash);
  }
  const current = Math.max(FIRST_REVISION, keys.revision.main, compacted);
  if (revision > current) throw new ExitError(Exit.Error, mvccText(errors.futureRevision.message));
  return { hash, hashRevision: revision || current, compactRevision: compacted };
}

/** Removes the prefix that only the server's error messages have. */
function mvccText(text: string): string {
  return text.replace(/^etcdserver: /, "");
}
