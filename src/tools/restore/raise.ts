// Turns a database into the first state of a restored cluster: the current keys without their history, at a higher
// revision that is marked as compacted. Clients that watch then get a compaction error, and list again.
import { EMPTY } from "../../base/bytes.ts";
import type { BoltFile, ByteSource } from "../../storage/bbolt/reader.ts";
import { type BucketSource, cursorOfRows, type Row } from "../../storage/bbolt/rows.ts";
import { readTables } from "../../storage/etcdfile/backend.ts";
import { backendBuckets } from "../../storage/etcdfile/backend-writer.ts";
import { decodeRevision, encodeRevision, KeyValueFields } from "../../storage/etcdfile/key-row.ts";
import { paced, type Work } from "../backup/progress.ts";
import { keyRows, liveRows, writeSnapshot } from "../backup/rebuild.ts";
import { ScratchFile } from "../backup/scratch-file.ts";
import type { NewestRows } from "../host/newest-rows.ts";

/** The rows of clients' keys. An earlier restore has left a row without a key, which only raised the revision. A row is valid until the next. */
function* clientRows(file: BoltFile): Generator<Row> {
  const fields = new KeyValueFields();
  for (const row of keyRows(file.forScan())) {
    fields.read(row.value, 0, row.value.length);
    if (fields.keyLength > 0) yield row;
  }
}

/** The positions of the rows that hold the current keys. */
function currentRows(file: BoltFile, work: Work): Promise<NewestRows> {
  return paced(work, (pace) => liveRows(clientRows(file), Number.POSITIVE_INFINITY, pace));
}

/** The revision of a database, and the number and size of its current keys. */
export async function measure(
  file: BoltFile,
  work: Work,
): Promise<{ revision: number; keys: number; bytes: number }> {
  const current = await currentRows(file, work);
  const { scheduledCompactRevision = 0, finishedCompactRevision = 0 } = readTables(file);
  let revision = Math.max(1, scheduledCompactRevision, finishedCompactRevision);
  let [position, bytes] = [0, 0];
  for (const { key, value } of clientRows(file)) {
    revision = Math.max(revision, decodeRevision(key).main);
    if (current.has(position++)) bytes += key.length + value.length;
  }
  return { revision, keys: current.size, bytes };
}

/** The buckets can be read while the file is open. */
export async function raisedBuckets(file: BoltFile, revision: number, work: Work): Promise<BucketSource[]> {
  const current = await currentRows(file, work);
  function* rows(): Generator<Row> {
    let position = 0;
    for (const row of clientRows(file)) if (current.has(position++)) yield row;
    // Write the same row as etcdutl's --bump-revision.
    yield { key: encodeRevision(revision, 0), value: EMPTY };
  }
  // Drop the alarms: they refer to members of the old cluster, and would block writes in the new cluster.
  const changes = { alarms: [], scheduledCompactRevision: revision, finishedCompactRevision: revision };
  return backendBuckets({ ...readTables(file), ...changes }, () => cursorOfRows(rows()));
}

/** The snapshot is valid while `use` runs. */
export function withRaisedRevision<T>(
  file: BoltFile,
  revision: number,
  work: Work,
  use: (snapshot: ByteSource) => Promise<T>,
): Promise<T> {
  return ScratchFile.with(async (out) => {
    const buckets = await raisedBuckets(file, revision, work);
    await paced(work, (pace) => writeSnapshot(buckets, out, work, pace));
    return await use(out.content());
  });
}
