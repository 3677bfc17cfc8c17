// `cairn restore-keys --deleted-at`: finds the keys that certain revisions have deleted, in the log of a backup. Each key
// comes back with the value that it had when it was deleted, which may be newer than the first of those revisions.
import { copyBytes } from "../../base/bytes.ts";
import type { KeyValue } from "../../wire/generated/mvccpb.ts";
import { BackupError } from "../backup/errors.ts";
import type { Change } from "./changes.ts";

/** Both maps are by key, in latin1. */
export type Deleted = {
  /** The row is undefined if the key has not changed between the first revision and its deletion. */
  readonly rows: ReadonlyMap<string, KeyValue | undefined>;
  /** The revision of a key's last deletion, if that is not among those to undo. Somebody may want that key gone. */
  readonly again: ReadonlyMap<string, number>;
};

/**
 * `revisions` are sorted. `changes` yields those from the first of them up to a revision, or without one up to now. The
 * last deletion of a key counts.
 */
export async function findDeleted(
  revisions: readonly number[],
  changes: (until?: number) => AsyncIterable<Change>,
): Promise<Deleted> {
  const wanted = new Set(revisions);
  const unseen = new Set(revisions);
  const again = new Map<string, number>();
  const deletedAt = new Map<string, number>();
  for await (const { key, revision, isDeletion } of changes()) {
    if (!isDeletion) continue;
    if (!wanted.has(revision)) {
      if (deletedAt.has(key)) again.set(key, revision);
      continue;
    }
    again.delete(key);
    deletedAt.set(key, revision);
    unseen.delete(revision);
  }
  const [wrong] = unseen;
  if (wrong !== undefined)
    throw new BackupError(
      `revision ${wrong} has deleted no key; cairn backup changes --deletions lists those that have`,
    );
  const deleted = new Map<string, KeyValue | undefined>([...deletedAt.keys()].map((key) => [key, undefined]));
  for await (const { key, kv, revision, isDeletion } of changes(revisions.at(-1)))
    if (!isDeletion && revision < (deletedAt.get(key) ?? 0))
      deleted.set(key, { ...kv, key: copyBytes(kv.key), value: copyBytes(kv.value) });
  return { rows: deleted, again };
}
