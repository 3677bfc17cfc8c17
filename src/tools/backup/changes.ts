// `cairn backup changes`: lists when each key was written or deleted, to find the revision before an accident. It must
// never print a value.
import { equalBytes, latin1FromBytes } from "../../base/bytes.ts";
import { escapeKey, quotedKey } from "../../base/key-escape.ts";
import { bytesSource } from "../../storage/bbolt/reader.ts";
import { decodeRevision } from "../../storage/etcdfile/key-row.ts";
import { decodeKeyValue } from "../../wire/generated/mvccpb.ts";
import type { Catalog } from "./catalog.ts";
import { decodeRows, timeOf } from "./format/delta.ts";
import { timeText } from "./format/records.ts";
import type { Work } from "./progress.ts";

export type ChangeFilter = { readonly prefix: Uint8Array; readonly deletionsOnly: boolean };

/** The bytes of `key` are valid until the next change is read. */
export type StoredChange = {
  readonly time: number;
  readonly timeline: number;
  readonly revision: number;
  readonly type: "put" | "delete";
  readonly key: Uint8Array;
};

export function changeLine({ time, timeline, revision, type, key }: StoredChange): string {
  return `${timeText(time)} timeline ${timeline} revision ${revision} ${type} ${quotedKey(key)}`;
}

export function changeJson(change: StoredChange): object {
  return {
    ...change,
    time: new Date(change.time).toISOString(),
    key: escapeKey(latin1FromBytes(change.key)),
  };
}

/** Yields each change in the retention window, oldest first. */
export async function* storedChanges(
  catalog: Catalog,
  { prefix, deletionsOnly }: ChangeFilter,
  work: Work,
): AsyncGenerator<StoredChange> {
  for (const { timeline, revision } of catalog.windowStarts) {
    const total = catalog.witnessed(timeline) - revision;
    for await (const delta of catalog.log(timeline, revision)) {
      work.progress(`reading the deltas of timeline ${timeline}`, delta.first - revision, total);
      for (const row of decodeRows(bytesSource(delta.rows), revision + 1, delta.last)) {
        const { main, tombstone } = decodeRevision(row.key);
        const { key } = decodeKeyValue(row.value);
        if ((deletionsOnly && !tombstone) || !equalBytes(key.subarray(0, prefix.length), prefix)) continue;
        yield {
          time: timeOf(delta, main),
          timeline,
          revision: main,
          type: tombstone ? "delete" : "put",
          key,
        };
      }
    }
  }
}
