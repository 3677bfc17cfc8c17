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

/** Returns the revisions that a member would have after a restore from this file. */
function* revisionsOf(file: BoltFile, pace: Pace): Steps<{ current: number; compacted: number }> {
  const tables = readTables(file);
  const keys = new KeyCursor(file);
  let current = FIRST_REVISION;
  while (keys.next()) {
    current = keys.revision.main;
    if (--pace.left <= 0) yield;
  }
  // A restored member first finishes an interrupted compaction.
  const compacted = Math.max(
    tables.finishedCompactRevision ?? NEVER_COMPACTED,
    tables.scheduledCompactRevision ?? NEVER_COMPACTED,
  );
  return { current: Math.max(current, compacted), compacted };
}

/**
 * Returns the positions of the rows that a compaction at `revision` keeps: the newest row of each key, unless it is a
 * tombstone. A key deleted at `revision` itself keeps no row, even if the same transaction wrote it again, because etcd
 * considers only the key's generation that the deletion ended.
 */
function* keptRows(file: BoltFile, revision: number, pace: Pace): Steps<NewestRows> {
  const kept = new NewestRows();
  const keys = new KeyCursor(file);
  while (keys.next() && keys.revision.main <= revision) {
    if (--pace.left <= 0) yield;
    const { main, tombstone } = keys.revision;
    kept.add(keys.fields.key, tombstone);
    if (tombstone && main === revision) kept.exclude(keys.fields.key);
  }
  return kept;
}

/** Computes the hash at `revision`; 0 for the current one. */
export function* hashKvSteps(file: BoltFile, revision: number, pace: Pace): Steps<HashKv> {
  const { current, compacted } = yield* revisionsOf(file, pace);
  if (revision > 0 && revision < compacted)
    throw new ExitError(Exit.Error, mvccText(errors.compacted.message));
  if (revision > 0 && revision > current)
    throw new ExitError(Exit.Error, mvccText(errors.futureRevision.message));
  const at = revision === 0 ? current : revision;
  const kept = compacted > 0 ? yield* keptRows(file, at, pace) : new NewestRows();
  let hash = crc32c(utf8ToBytes(BucketName.Key));
  const keys = new KeyCursor(file);
  for (let position = 0; keys.next(); position++) {
    if (--pace.left <= 0) yield;
    const { main, tombstone } = keys.revision;
    if (main > at) break;
    if (main <= compacted && kept.size > 0 && !kept.has(position)) continue;
    if (main === compacted && tombstone) continue;
    hash = keys.checksum(hash);
  }
  return { hash, hashRevision: at, compactRevision: compacted };
}

/** Removes the prefix that only the server's error messages have. */
function mvccText(text: string): string {
  return text.replace(/^etcdserver: /, "");
}
