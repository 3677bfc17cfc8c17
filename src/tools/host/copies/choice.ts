// Chooses among the copies of the inventory, and lists them (decision 165). It never proposes a copy that another user
// could have written, and never compares the revisions of two copies unless they are of one history.
import { dirname } from "node:path";
import { isRescueFile } from "../../../base/rescue-file.ts";

/** What identifies the history of a copy. A snapshot file has no cluster id. */
export type History = {
  /** The ids of the present and the removed members, in hex. */
  readonly memberIds?: readonly string[] | undefined;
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
  /** A directory that a repair or the operator has put out of use, and that was not read. */
  readonly isSetAside?: boolean;
};

/** The data that is restored: a candidate, or the data of a member. */
type Chosen = History & { readonly path?: string };

const LINES_MAX = 5;
/** A backup that is fetched during an incident is a newer file than the member's own data, by up to this time. */
const INCIDENT_MILLIS = 86_400_000;

export function relationOf(a: History, b: History): "same" | "other" | "unknown" {
  const rows = Object.entries(a.oldestRows ?? {});
  if (rows.some(([revision, checksum]) => (b.oldestRows?.[revision] ?? checksum) !== checksum))
    return "other";
  if (!a.memberIds?.length || !b.memberIds?.length) return "unknown";
  return a.memberIds.some((id) => b.memberIds!.includes(id)) ? "same" : "other";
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
  return hasData(one) && one.distrust === undefined && !one.isSetAside;
}

/**
 * Proposes the copy to restore if no member is intact. `member` is what a damaged member shows of the cluster's history.
 * Unless the proposal `isCertain`, the operator must choose.
 */
export function propose<T extends Candidate>(
  candidates: readonly T[],
  member?: History,
): (T & { readonly isCertain: boolean }) | undefined {
  const restorable = candidates.filter(isRestorable).sort(newestFirst);
  const isOwn = (one: Candidate): boolean => member === undefined || relationOf(one, member) === "same";
  const newest = restorable.find(isOwn) ?? restorable[0];
  if (newest === undefined) return undefined;
  const isOfIncident = (one: Candidate): boolean =>
    (one.isDirectory || isRescueFile(one.path)) && timeOf(newest) - timeOf(one) < INCIDENT_MILLIS;
  const best = restorable.find((one) => isOfIncident(one) && leadOf(one, newest) > 0) ?? newest;
  // A revision never falls within a history, so a newer copy with a lower one may be of a cluster that began again.
  const isSuperseded = (one: Candidate): boolean =>
    timeOf(one) <= timeOf(best) &&
    (one.isSetAside || (isRestorable(one) && one.owner === best.owner && leadOf(best, one) >= 0));
  const isCertain =
    isOwn(best) && candidates.every((one) => one === best || !hasData(one) || isSuperseded(one));
  return { ...best, isCertain };
}

/** The copies that may have writes that `chosen` lacks, newest first. If its history `isKnown` to be right, no other counts. */
export function passedOver(candidates: readonly Candidate[], chosen: Chosen, isKnown: boolean): Candidate[] {
  return candidates
    .filter((one) => isRestorable(one) && one.path !== chosen.path)
    .filter((one) => (isKnown ? leadOf(one, chosen) > 0 : !(leadOf(one, chosen) <= 0)))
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
    return isRestorable(one) ? 1 : 2;
  };
  const ranked = candidates.map((one) => ({ one, rank: rankOf(one) }));
  const sorted = ranked.sort((a, b) => a.rank - b.rank || newestFirst(a.one, b.one)).map(({ one }) => one);
  const rest = sorted.splice(sorted.length > LINES_MAX ? LINES_MAX - 1 : LINES_MAX);
  const hasPlaces = new Set(candidates.map(({ on }) => on)).size > 1;
  const lines = sorted.sort(newestFirst).map((one) => {
    const { path, modified, owner, on } = one;
    const facts = [
      ...contentsOf(one, chosen),
      one.distrust ?? (owner === undefined ? [] : `user ${owner}`),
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
  if (one.revision === undefined) return [one.isSetAside ? "set aside" : "not read", ...trust];
  if (chosen === undefined) return [`revision ${one.revision}`, ...trust];
  const histories = { same: "same history", other: "another history", unknown: "history unknown" };
  const history = one.path === chosen.path ? "used here" : histories[relationOf(one, chosen)];
  return [`revision ${one.revision}`, history, ...trust];
}
