// Chooses among the copies of the data (decision 165). Only their contents are evidence of a common history, and whatever
// they do not prove is a question for the operator. It never proposes a copy that another user could have written.
import { sharesUrl } from "../cluster/peer.ts";
import type { History } from "./history.ts";

/** A snapshot file, or a directory that no member uses. A fact that was not read is undefined. */
export type Candidate = History & {
  readonly path: string;
  /** When its files were last written; ISO 8601, UTC. */
  readonly modified: string;
  readonly owner?: number | undefined;
  /** Who can change it, if that user is not trusted with the member's data. */
  readonly distrust?: string | undefined;
  readonly intact?: boolean | undefined;
  /** The size of a file. */
  readonly bytes?: number;
  readonly isDirectory?: boolean;
  /** The member's --wal-dir, if that has the log of this directory. */
  readonly walDirectory?: string;
  /** A directory that a repair has put out of use. Its writes may have been given up on purpose. */
  readonly isSetAside?: boolean;
  /** An archive, or a file that is compressed other than by gzip. Only its time is known. */
  readonly isPacked?: boolean;
  /** A store of `cairn backup`. It is also packed. */
  readonly isStore?: boolean;
  /** A directory on which another member runs. */
  readonly isInUse?: boolean;
};

/** A candidate, or the data of a member. */
export type Data = History & Partial<Pick<Candidate, "path" | "modified" | "intact">>;

/** A compressed snapshot is read in memory, so a larger one is known only by its time. */
export const UNPACKED_BYTES_MAX = 256 << 20;
/** The clocks of a node and of the machine that stores its backups may differ by this much. */
const SKEW_MILLIS_MAX = 300_000;
/** A database begins with two pages that hold no data. */
const META_PAGES_BYTES = 8192;

/** Drops a time in the data that is later than the file, because one of the two comes from a wrong clock. */
export function withPossibleTime<T extends Data>(data: T): T {
  const isImpossible = Date.parse(data.active ?? "") > Date.parse(data.modified ?? "") + SKEW_MILLIS_MAX;
  return isImpossible ? { ...data, active: undefined } : data;
}

/** "unknown" is neither of the others. Ids repeat when a cluster is created again, so they can only show a difference. */
export function relationOf(a: History, b: History): "same" | "other" | "unknown" {
  const shared = Object.keys(a.rows ?? {}).filter((id) => b.rows?.[id] !== undefined);
  const uids = [a, b].flatMap(({ kubernetes }) => kubernetes?.uid ?? []);
  if (shared.some((id) => a.rows![id] !== b.rows![id]) || new Set(uids).size > 1) return "other";
  if (shared.length > 0 || uids.length === 2) return "same";
  const sharesMember = a.memberIds?.some((id) => b.memberIds?.includes(id));
  return a.memberIds?.length && b.memberIds?.length && !sharesMember ? "other" : "unknown";
}

/** True if `earlier` is known to have no write that is later than those of `later`. */
export function precedes(earlier: Data, later: Data): boolean {
  // Nothing can restore such a file, so an old one must not raise a question at every restore.
  if (isUnreadable(earlier)) return timeOf(earlier) < timeOf(later);
  // Copying a file can only make it seem newer.
  if (earlier.revision === undefined)
    return Date.parse(earlier.modified ?? "") < Date.parse(later.active ?? "");
  if (relationOf(earlier, later) !== "same" || !(earlier.revision <= (later.revision ?? 0))) return false;
  // A restore forks a history. So a higher revision proves nothing without the last write, or a time in the data.
  const { lastRow = "", revision } = earlier;
  const isLastWrite = Number.parseInt(lastRow, 10) === revision || lastRow === later.lastRow;
  if (isLastWrite && later.rows?.[lastRow] !== undefined) return true;
  // A restore in between may have given up that write.
  if ((later.bumpedTo ?? 0) > revision) return false;
  return Date.parse(earlier.active ?? "") < Date.parse(later.active ?? "");
}

/** Whether `a` has a higher revision than `b`, and may be of its history. */
export function mayBeAhead(a: History, b: History): boolean {
  return (a.revision ?? 0) > (b.revision ?? Number.POSITIVE_INFINITY) && relationOf(a, b) !== "other";
}

const timeOf = ({ active, modified }: Data): number => Date.parse(active ?? modified ?? "");

export function newestFirst(a: Candidate, b: Candidate): number {
  return timeOf(b) - timeOf(a) || (b.revision ?? 0) - (a.revision ?? 0) || (a.path < b.path ? -1 : 1);
}

/** A damaged copy of which not even the revision could be read. */
export function isUnreadable({ intact, revision }: Pick<Candidate, "intact" | "revision">): boolean {
  return intact === false && revision === undefined;
}

/** False if the copy is empty. An unreadable file still shows that there was a backup, unless it is too short for a key. */
export function mayHaveData(one: Candidate): boolean {
  const { revision, isInUse, isDirectory, bytes = Number.POSITIVE_INFINITY } = one;
  return !isInUse && revision !== 1 && !(isUnreadable(one) && (isDirectory || bytes <= META_PAGES_BYTES));
}

export function isRestorable(one: Candidate): boolean {
  return mayHaveData(one) && one.intact !== false && one.distrust === undefined && !one.isPacked;
}

/** The copies that may have later writes than `chosen`, newest first. */
export function rivalsOf<T extends Candidate>(candidates: readonly T[], chosen: Data): T[] {
  let rivals = candidates.filter((one) => one !== chosen && mayHaveData(one));
  // A write that `chosen` has compacted may still be in one of its earlier states.
  const states = [chosen];
  for (const state of states) {
    const earlier = rivals.filter((one) => precedes(one, state));
    rivals = rivals.filter((one) => !earlier.includes(one));
    states.push(...earlier.filter(isRestorable));
  }
  return rivals.sort(newestFirst);
}

/** Those of them that cast doubt on a member's own data, which is otherwise the cluster's. */
export function rivalsOfMember<T extends Candidate>(candidates: readonly T[], own: Data): T[] {
  return rivalsOf(candidates, own).filter(
    (one) => !one.isSetAside && (mayBeAhead(one, own) || timeOf(one) > timeOf(own)),
  );
}

/**
 * The copy to restore if no member is intact. It `isProposed` if it is the newest by time, and no other data may have
 * later writes. Otherwise it is only the likeliest answer to the question that the operator must be asked.
 */
export function chooseCopy<T extends Candidate>(
  candidates: readonly T[],
  cluster: {
    readonly peerUrls?: readonly string[];
    /** What is left in the directories of its damaged members. */
    readonly remains?: readonly Data[];
    /** False if the search has skipped a place. */
    readonly isSearchComplete?: boolean;
  } = {},
): (T & { readonly isProposed: boolean }) | undefined {
  const { peerUrls = [], remains = [], isSearchComplete = true } = cluster;
  const restorable = candidates.filter(isRestorable).sort(newestFirst);
  const isSuperseded = (one: T): boolean =>
    restorable.some((other) => precedes(one, other) && !precedes(other, one));
  const best = restorable.find((one) => !isSuperseded(one)) ?? restorable[0];
  if (best === undefined) return undefined;
  // The copies may all be of a neighbouring cluster.
  const mayBeOwn = restorable.some((one) => sharesUrl(one.peerUrls ?? [], peerUrls));
  const isLatest = rivalsOf(candidates, best).length === 0 && remains.every((own) => precedes(own, best));
  return { ...best, isProposed: best === restorable[0] && isLatest && mayBeOwn && isSearchComplete };
}
