// Chooses among the copies of the inventory, and lists them (decision 165). It never proposes a copy that another user
// could have written, and never compares the revisions of two copies unless they are of one history.
import { dirname } from "node:path";
import { isRescueFile } from "../../../base/rescue-file.ts";
import { sharesUrl } from "../cluster/peer.ts";

/** What identifies the history of a copy. A snapshot file has no cluster id. */
export type History = {
  /** The ids of the present and the removed members, in hex. */
  readonly memberIds?: readonly string[] | undefined;
  /** Those of all members. They are all that the settings of a wiped member still show. */
  readonly peerUrls?: readonly string[] | undefined;
  /** The checksums of the oldest rows, by revision. A cluster that is created again may repeat its ids, but not these. */
  readonly oldestRows?: Readonly<Record<string, number>> | undefined;
  /** The revision of the last write. */
  readonly revision?: number | undefined;
};

/** A snapshot file, or a directory that no member uses. A fact that was not read is undefined. */
export type Candidate = History & {
  readonly path: string;
  /** When it was last written; ISO 8601, UTC. */
  readonly modified: string;
  readonly owner?: number | undefined;
  /** Who can change it, if that user is not trusted with the member's data. */
  readonly distrust?: string | undefined;
  readonly intact?: boolean | undefined;
  readonly isDirectory?: boolean;
  /** The member's --wal-dir, if that has the log of this directory. */
  readonly walDirectory?: string;
  /** A directory that a repair has put out of use. Its writes may have been given up on purpose. */
  readonly isSetAside?: boolean;
  /** A compressed file or an archive, of which only the time is known. */
  readonly isPacked?: boolean;
};

/** The data that is restored: a candidate, or the data of a member. */
type Chosen = History & Partial<Pick<Candidate, "path" | "modified">>;

const LINES_MAX = 5;
/** A backup that is fetched during an incident is a newer file than the member's own data, by up to this time. */
const INCIDENT_MILLIS = 86_400_000;

export function sharesMember(a: History, b: History): boolean {
  return a.memberIds?.some((id) => b.memberIds?.includes(id)) === true;
}

export function relationOf(a: History, b: History): "same" | "other" | "unknown" {
  const rows = Object.entries(a.oldestRows ?? {});
  if (rows.some(([revision, checksum]) => (b.oldestRows?.[revision] ?? checksum) !== checksum))
    return "other";
  if (!a.memberIds?.length || !b.memberIds?.length) return "unknown";
  return sharesMember(a, b) ? "same" : "other";
}

/** By how many revisions `a` is ahead of `b`. NaN, which fails every comparison, unless they are of one history. */
export function leadOf(a: History, b: History): number {
  return relationOf(a, b) === "same" ? (a.revision ?? Number.NaN) - (b.revision ?? Number.NaN) : Number.NaN;
}

const hasData = ({ intact, revision }: Candidate): boolean => intact !== false && revision !== 1;
const timeOf = ({ modified }: Candidate): number => Date.parse(modified);
export const newestFirst = (a: Candidate, b: Candidate): number =>
  timeOf(b) - timeOf(a) || (a.path < b.path ? -1 : 1);

function isRestorable(one: Candidate): boolean {
  const isUnread = one.isPacked || (one.isSetAside && one.revision === undefined);
  return hasData(one) && one.distrust === undefined && !isUnread;
}

/**
 * Proposes the copy to restore if no member is intact. `member` is what damaged members, or else the settings, show of
 * the cluster. The proposal `isCertain` only if it is known to be of that cluster, and nothing that was found may be
 * later. Otherwise the operator must choose.
 */
export function propose<T extends Candidate>(
  candidates: readonly T[],
  member: History = {},
): (T & { readonly isCertain: boolean }) | undefined {
  const restorable = candidates.filter(isRestorable).sort(newestFirst);
  // A directory may be the data of a second etcd on this machine, and a rescue file may be its export. So without ids,
  // a backup that lists the member must vouch for them.
  const hasDirectory = restorable.some((one) => one.isDirectory && !one.isSetAside);
  const backups = restorable
    .filter((one) => !one.isDirectory && !(hasDirectory && isRescueFile(one.path)))
    .filter((one) => sharesUrl(one.peerUrls ?? [], member.peerUrls ?? []));
  const witnesses = member.memberIds?.length ? [member] : backups;
  const isOwn = (one: Candidate): boolean => witnesses.some((each) => relationOf(one, each) === "same");
  const mayBeOwn = (one: Candidate): boolean =>
    isOwn(one) || (!member.memberIds?.length && !!one.isDirectory);
  const newest = restorable.find(mayBeOwn) ?? restorable[0];
  if (newest === undefined) return undefined;
  const isOfIncident = (one: Candidate): boolean =>
    (one.isDirectory || isRescueFile(one.path)) && timeOf(newest) - timeOf(one) < INCIDENT_MILLIS;
  const best = restorable.find((one) => isOfIncident(one) && leadOf(one, newest) > 0) ?? newest;
  // A revision never falls within a history, so a newer copy with a lower one may be of a cluster that began again.
  const isSuperseded = (one: Candidate): boolean => {
    if (timeOf(one) > timeOf(best)) return false;
    if (one.isSetAside || one.intact === false) return !(leadOf(one, best) > 0);
    return one.distrust === undefined && (one.isPacked || leadOf(best, one) >= 0);
  };
  // A damaged directory can be salvaged.
  const others = candidates.filter(
    (one) => one !== best && (hasData(one) || (one.isDirectory && one.revision !== 1)),
  );
  return { ...best, isCertain: isOwn(best) && !best.isSetAside && others.every(isSuperseded) };
}

/** The copies that may have writes that `chosen` lacks, newest first. If its history `isKnown` to be right, no other counts. */
export function passedOver(candidates: readonly Candidate[], chosen: Chosen, isKnown: boolean): Candidate[] {
  const mayHaveMore = (one: Candidate): boolean => {
    if (isKnown) return !one.isSetAside && leadOf(one, chosen) > 0;
    if (one.isPacked) return !(one.modified <= (chosen.modified ?? ""));
    return one.isSetAside ? leadOf(one, chosen) > 0 : !(leadOf(one, chosen) <= 0);
  };
  return candidates
    .filter(
      (one) => hasData(one) && one.distrust === undefined && one.path !== chosen.path && mayHaveMore(one),
    )
    .sort(newestFirst);
}

/** One line for each candidate, newest first. If there are too many, those that matter least are only counted. */
export function candidateLines(
  candidates: readonly (Candidate & { readonly on?: string })[],
  chosen?: Chosen,
): string[] {
  const rankOf = (one: Candidate): number => {
    if (one.path === chosen?.path) return 0;
    if (!hasData(one) || candidates.some((other) => isRestorable(other) && isLaterThan(other, one))) return 3;
    return one.distrust === undefined ? 1 : 2;
  };
  const ranked = candidates.map((one) => ({ one, rank: rankOf(one) }));
  const sorted = ranked.sort((a, b) => a.rank - b.rank || newestFirst(a.one, b.one)).map(({ one }) => one);
  const rest = sorted.splice(sorted.length > LINES_MAX ? LINES_MAX - 1 : LINES_MAX);
  const hasPlaces = new Set(candidates.map(({ on }) => on)).size > 1;
  const lines = sorted.sort(newestFirst).map((one) => {
    const { path, modified, owner, on } = one;
    const facts = [
      chosen === undefined ? [] : path === chosen.path ? "used here" : "not used",
      ...contentsOf(one, chosen),
      one.isSetAside ? "set aside by a repair" : [],
      one.distrust ?? (owner === undefined ? [] : `owned by ${owner === 0 ? "root" : `user ${owner}`}`),
    ].flat();
    return `${modified.slice(0, 16).replace("T", " ")}Z ${path}${hasPlaces ? ` on ${on}` : ""}: ${facts.join(", ")}`;
  });
  const places = new Set(rest.map(({ path }) => dirname(path)));
  if (rest.length > 0) lines.push(`${rest.length} more in ${[...places].join(", ")}`);
  // A stranger chooses the name of their file, which must not begin a line of its own.
  return lines.map((line) => line.replace(/\p{C}/gu, "?"));
}

function isLaterThan(a: Candidate, b: Candidate): boolean {
  return timeOf(a) > timeOf(b) && leadOf(a, b) >= 0;
}

function contentsOf(one: Candidate, chosen: Chosen | undefined): string[] {
  const trust = one.distrust === undefined ? [] : ["not trusted"];
  if (!hasData(one)) return [one.intact === false ? "not intact" : "empty", ...trust];
  if (one.revision === undefined) return [one.isPacked ? "unpack it to use it" : "not read", ...trust];
  if (chosen === undefined || one.path === chosen.path) return [`revision ${one.revision}`, ...trust];
  const histories = { same: "same history", other: "another history", unknown: "history unknown" };
  return [`revision ${one.revision}`, histories[relationOf(one, chosen)], ...trust];
}
