// The changes of keys, in order, from a backup's log, a database file or the running cluster's history. The cluster is
// asked for what has happened since a copy was made, because a restore must not undo that.
import { latin1FromBytes } from "../../base/bytes.ts";
import { Code } from "../../base/errors.ts";
import { ZERO_BYTE } from "../../base/key-range.ts";
import { RpcError } from "../../client/errors.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { bytesSource } from "../../storage/bbolt/reader.ts";
import type { Row } from "../../storage/bbolt/rows.ts";
import { decodeRevision } from "../../storage/etcdfile/key-row.ts";
import { decodeKeyValue, EventType, type KeyValue } from "../../wire/generated/mvccpb.ts";
import type { Catalog } from "../backup/catalog.ts";
import { BackupError, isDenial } from "../backup/errors.ts";
import { decodeRows } from "../backup/format/delta.ts";
import type { Work } from "../backup/progress.ts";
import { isCompacted } from "../host/copies/cluster.ts";

/** `key` is in latin1. The bytes of `kv` are valid until the next change is read. */
export type Change = {
  readonly key: string;
  readonly kv: KeyValue;
  readonly revision: number;
  readonly isDeletion: boolean;
};

/** The revisions from `after` (exclusive) to `until`. */
export type Span = { readonly after: number; readonly until: number };

/** The cluster cannot show a part of its history. The message is a clause that says why. */
export class HistoryUnknown extends BackupError {}

export function* changesOf(rows: Iterable<Row>): Generator<Change> {
  for (const row of rows) {
    const kv = decodeKeyValue(row.value);
    const { main, tombstone } = decodeRevision(row.key);
    yield { key: latin1FromBytes(kv.key), kv, revision: main, isDeletion: tombstone };
  }
}

export async function* loggedChanges(
  catalog: Catalog,
  timeline: number,
  { after, until }: Span,
  work: Work,
): AsyncGenerator<Change> {
  for await (const delta of catalog.log(timeline, after, until)) {
    work.progress("looking for deletions", delta.first - after, until - after);
    yield* changesOf(decodeRows(bytesSource(delta.rows), after + 1, until));
  }
}

/** `until` is a revision that the cluster has reached. Throws HistoryUnknown. */
export async function* clusterChanges(
  client: ServiceClient,
  { after, until }: Span,
  work: Work,
): AsyncGenerator<Change> {
  if (until === after) return;
  if (until < after) throw new HistoryUnknown(`the cluster has gone back to revision ${until}`);
  const compacted = new HistoryUnknown("the cluster has compacted that history");
  try {
    // etcd accepts a watch from the revision of a compaction, although its deletions may be gone.
    await client.kv.get(ZERO_BYTE, { countOnly: true, revision: after });
    // Every revision changes a key, so only a watch of all keys shows where the history ends.
    const options = { prefix: true, fragment: true, requireLeader: true, isResumedByOwner: true };
    const responses = client.watch("", { ...options, revision: after + 1 });
    try {
      for await (const { compactRevision, events } of responses) {
        if (compactRevision !== 0) throw compacted;
        for (const { type, kv } of events) {
          const revision = kv!.modRevision;
          yield { key: latin1FromBytes(kv!.key), kv: kv!, revision, isDeletion: type === EventType.DELETE };
        }
        const reached = events.at(-1)?.kv?.modRevision ?? after;
        if (reached >= until) return;
        work.progress("reading the cluster's history", reached - after, until - after);
      }
      throw responses.error ?? new RpcError(Code.Unavailable, "the member ended the watch");
    } finally {
      responses.cancel();
    }
  } catch (error) {
    if (isDenial(error)) throw new HistoryUnknown("only a user who can read all keys may ask the cluster");
    throw isCompacted(error) ? compacted : error;
  }
}
