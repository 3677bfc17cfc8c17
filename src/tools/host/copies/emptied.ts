// Decides whether a cluster serves a new store in place of its earlier data. The doctor, `cairn member join` and the last
// check of a repair all ask here. A copy that another user could have written is never evidence.
import { type Listed, sharesUrl } from "../cluster/peer.ts";
import { type Candidate, isUnreadable, mayHaveData, newestFirst, relationOf } from "./choice.ts";
import type { ServedStore } from "./served-store.ts";

export type Emptied<T extends Candidate = Candidate> = {
  /** False if the store has writes of its own, so that it may be a cluster that was created again on purpose. */
  readonly isCertain: boolean;
  /** The copies that may have the earlier data, newest first. Only the lack of kubeadm's objects needs none as evidence. */
  readonly earlier: readonly T[];
};

export type ServingCluster = {
  readonly store: ServedStore;
  /** The result of `isNewStore`. */
  readonly isNew: boolean;
  readonly members: readonly Listed[];
};

/** A control plane writes this many entries within a few hours. */
export const NEW_ENTRIES_MAX = 100_000;
/** A cluster that has run beside its earlier data for this long was created again on purpose, unless it stays small. */
export const ADOPTED_MILLIS = 7 * 86_400_000;
/** A new store with less than this share of a copy's keys is not taken for its continuation without proof. */
const UNRELATED_SHARE = 0.1;
/** `etcdutl snapshot restore` stores this URL unless it is given another, and a single member runs on with it. */
const DEFAULT_PEER_URL = "http://localhost:2380";

/** True if the store has no writes, or has recently begun empty. A restored one has more revisions than log entries. */
export function isNewStore(
  status: { readonly revision: number; readonly raftIndex: number } | undefined,
): boolean {
  if (status === undefined) return false;
  const { revision, raftIndex } = status;
  return revision === 1 || (revision <= raftIndex && raftIndex < NEW_ENTRIES_MAX);
}

/** `store` must be read after the copies, or a backup that was taken in between would seem to be ahead of it. */
export function emptiedOf<T extends Candidate>(
  { store, isNew, members }: ServingCluster,
  copies: readonly T[],
  nowMillis: number,
): Emptied<T> | undefined {
  const usable = copies.filter(hasTrustedData).sort(newestFirst);
  if (store.hasKubeadmObjects === false)
    return { isCertain: true, earlier: usable.filter((one) => !isBackupOf(one, store)) };
  // Only `kubeadm init` creates these objects in a new store, so the cluster was created on purpose.
  if (store.hasKubeadmObjects || !isNew) return undefined;
  const isCertain = store.revision === 1;
  const earlier = usable.filter(
    (one) => !one.isSetAside && mayBeOf(one, members) && (isCertain || hasMore(one, store, nowMillis)),
  );
  return earlier.length === 0 ? undefined : { isCertain, earlier };
}

/** Completes the sentence "X serves a new store, ". */
export function emptiedText({ earlier: [copy] }: Emptied, { hasKubeadmObjects }: ServedStore): string {
  return hasKubeadmObjects === false
    ? "without the objects that kubeadm created"
    : `and ${copy!.path} has its earlier data`;
}

export function hasTrustedData(one: Candidate): boolean {
  return mayHaveData(one) && !isUnreadable(one) && one.distrust === undefined && !one.isStore;
}

/** A scheduled backup goes on saving the store after it was emptied. */
function isBackupOf(copy: Candidate, store: ServedStore): boolean {
  return relationOf(copy, store) === "same" && (copy.revision ?? Infinity) <= store.revision;
}

/** Ids and URLs prove no common history, but a copy with none of the cluster's is that of some other etcd. */
function mayBeOf({ memberIds, peerUrls, isDirectory }: Candidate, members: readonly Listed[]): boolean {
  if (!peerUrls?.length) return isDirectory === true;
  return (
    peerUrls.every((url) => url === DEFAULT_PEER_URL) ||
    members.some((member) => memberIds?.includes(member.id) || sharesUrl(member.peerUrls, peerUrls))
  );
}

/** True if the copy has writes that the store never had, and the store has not taken its place. */
function hasMore(copy: Candidate, store: ServedStore, nowMillis: number): boolean {
  const relation = relationOf(copy, store);
  const share = store.keys === undefined || copy.keys === undefined ? undefined : store.keys / copy.keys;
  const isBelow = (limit: number): boolean => share !== undefined && share < limit;
  // Once the store has overtaken the copy's revision and is compacted, only its size is left to go by.
  const isApart = relation === "other" || (relation === "unknown" && isBelow(UNRELATED_SHARE));
  if ((copy.revision ?? 0) <= store.revision && !isApart) return false;
  if (nowMillis - Date.parse(copy.active ?? copy.modified) >= ADOPTED_MILLIS) return isBelow(0.5);
  // The backups of a cluster outlive it, whereas its directory is rarely kept without a reason.
  return copy.isDirectory === true || isBelow(1);
}
