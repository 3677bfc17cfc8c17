// Finds the keys of a set-aside copy that the running cluster has had too. If it lacks them now, a client has deleted them.
import { equalBytes } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { ZERO_BYTE } from "../../base/key-range.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { BackupError } from "../backup/errors.ts";
import type { Work } from "../backup/progress.ts";
import { clusterCopy, oldestRevision } from "../host/copies/cluster.ts";
import type { KeyState } from "../host/copies/copy.ts";
import { keyDifferences } from "../host/copies/key-differences.ts";
import { type Origin, originRevision } from "../host/copies/origin.ts";
import { UnreadableCopy } from "../host/copies/sources.ts";
import { clusterChanges, HistoryUnknown } from "./changes.ts";
import type { Verdict } from "./part.ts";
import type { ComparedKey, PastKey } from "./part-keys.ts";

/**
 * Returns a function that gives the reason to skip a key. The cluster's history shows what it has had. Before its
 * compaction, only the revision at which the two have parted does: a restore records that in the cluster's id.
 */
export async function sharedKeys(
  client: ServiceClient,
  copy: Origin,
  past: readonly PastKey[],
  work: Work,
): Promise<(key: ComparedKey) => Verdict | undefined> {
  const { clusterId, revision: current } = (await client.kv.get(ZERO_BYTE, { countOnly: true })).header!;
  const origin = clusterId === copy.clusterId ? undefined : originRevision(clusterId, copy);
  const oldest = await oldestRevision((key, options) => client.kv.get(key, options), 1, current);
  const keys = new Map(
    past.map(({ key, createRevision, writtenAt, version, lease, value }) => [
      key,
      { createRevision, modRevision: writtenAt, version, checksum: crc32c(value()), hasLease: lease !== 0n },
    ]),
  );
  const last = Math.min(origin ?? copy.revision, copy.revision, current);
  const parted =
    oldest === 1 ? last : await lastShared(client, { revision: copy.revision, keys }, oldest, last);
  const byKey = new Map(past.map((each) => [each.key, each]));
  const deletedAt = new Map<string, number>();
  const written = new Set<string>();
  try {
    for await (const { key, kv, revision, isDeletion } of clusterChanges(
      client,
      { after: oldest, until: current },
      work,
    )) {
      const own = byKey.get(key);
      if (own === undefined) continue;
      if (isDeletion && revision > Math.min(own.createRevision, parted)) deletedAt.set(key, revision);
      if (!isDeletion && revision === own.writtenAt && equalBytes(kv.value, own.value())) written.add(key);
    }
  } catch (error) {
    if (!(error instanceof HistoryUnknown)) throw error;
    throw new BackupError(
      `nothing was written: the cluster's deletions are not known, because ${error.message}. Run the command again, or select keys with --prefix`,
    );
  }
  const unseen = Math.min(oldest, parted);
  return ({ key, state, createRevision, writtenAt }) => {
    if (state === "missing" && deletedAt.has(key))
      return { outcome: "shared", note: `deleted in the cluster at revision ${deletedAt.get(key)}` };
    if ((state === "missing" ? createRevision : writtenAt) > unseen && !written.has(key)) return undefined;
    const note = written.has(key) ? "also written in the cluster" : "older than the cluster's history";
    return { outcome: "shared", note };
  };
}

/** Returns a revision up to `last` after which the histories differ: the lowest one that their keys prove. */
async function lastShared(
  client: ServiceClient,
  mine: KeyState,
  oldest: number,
  last: number,
): Promise<number> {
  const { stateFrom } = await clusterCopy(client)();
  const theirs = await stateFrom?.(oldest, last).catch((error: unknown) => {
    if (!(error instanceof UnreadableCopy)) throw error;
  });
  if (!theirs) return last;
  const differ = (revision: number): boolean => keyDifferences(mine, theirs, revision).conflicting.length > 0;
  if (!differ(last)) return last;
  let [shared, forked] = [1, last];
  while (forked - shared > 1) {
    const middle = shared + Math.floor((forked - shared) / 2);
    if (differ(middle)) forked = middle;
    else shared = middle;
  }
  return shared;
}
