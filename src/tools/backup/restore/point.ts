// Finds the point that a restore asks for. Where a revision or a time fits more than one, it refuses instead of choosing.
import type { Catalog } from "../catalog.ts";
import { BackupError } from "../errors.ts";
import { type Base, type Stored, timeText } from "../format/records.ts";
import type { Point } from "./rebuild.ts";

/** 0 stands for "not given". Without revision and time: the newest point. */
export type Wish = {
  readonly timeline: number;
  readonly base: number;
  readonly revision: number;
  readonly time: number;
};

const SEE_STATUS = "cairn backup status lists what can be restored";
/** More revisions than a cluster makes in a week at 1,000 writes per second: etcd's advice for --bump-revision. */
const BUMP = 1_000_000_000;
/** Corrections of a clock up to this size are normal. */
const CLOCK_STEP_MILLIS = 5000;

export async function findPoint(catalog: Catalog, wish: Wish): Promise<Point> {
  const bases = catalog.records.bases.filter(
    ({ timeline, number }) => [0, timeline].includes(wish.timeline) && [0, number].includes(wish.base),
  );
  const newest = bases.at(-1);
  if (newest === undefined)
    throw new BackupError(`there is no such full snapshot or timeline; ${SEE_STATUS}`);
  if (wish.revision !== 0) return atRevision(catalog, bases, wish.revision);
  if (wish.time !== 0) return atTime(catalog, bases, wish.time);
  return { base: newest, revision: await lastRevision(catalog, newest) };
}

/** Far above every revision that clients of any timeline, or of an earlier restore, can have seen. */
export function raisedRevision(catalog: Catalog, restoredBefore: number): number {
  const { timelines, bases, restores } = catalog.records;
  const recorded = [...timelines, ...bases, ...restores].map(({ revision }) => revision);
  const highest = Math.max(
    restoredBefore,
    ...recorded,
    ...[...catalog.pieces.keys()].map((each) => catalog.witnessed(each)),
  );
  return revisionAbove(highest);
}

/** A round revision that no client has seen, if `highest` is the highest known one. */
export function revisionAbove(highest: number): number {
  return (Math.floor(highest / BUMP) + 2) * BUMP;
}

async function lastRevision(catalog: Catalog, base: Stored<Base>): Promise<number> {
  if (!catalog.hasLog(base)) return catalog.keptUntil(base);
  return Math.max(catalog.witnessed(base.timeline), (await catalog.lastPiece(base.timeline))?.last ?? 0);
}

async function atRevision(
  catalog: Catalog,
  bases: readonly Stored<Base>[],
  revision: number,
): Promise<Point> {
  const nearest = new Map(
    bases.filter((base) => base.revision <= revision).map((base) => [base.timeline, base]),
  );
  const found: Stored<Base>[] = [];
  for (const base of nearest.values()) {
    // The last piece is read only if it must be: it may be the damaged one that this restore avoids.
    const isCovered = catalog.hasLog(base) && revision <= catalog.witnessed(base.timeline);
    if (isCovered || revision <= (await lastRevision(catalog, base))) found.push(base);
  }
  if (found.length === 1) return { base: found[0]!, revision };
  if (found.length === 0) throw new BackupError(`revision ${revision} is not in the backup; ${SEE_STATUS}`);
  const timelines = found.map(({ timeline }) => timeline).join(" and ");
  throw new BackupError(
    `the timelines ${timelines} each have a revision ${revision}: choose one with --timeline`,
  );
}

/** The last revision that the backup had received at that time. */
async function atTime(catalog: Catalog, bases: readonly Stored<Base>[], time: number): Promise<Point> {
  const at = bases.findLastIndex((each) => each.time <= time);
  const base = bases[at];
  if (base === undefined)
    throw new BackupError(`the backup begins at ${timeText(bases[0]!.time)}; ${SEE_STATUS}`);
  const jumped = new BackupError(
    `the backup's clock went back over ${timeText(time)}: use --revision; ${SEE_STATUS}`,
  );
  if (bases.slice(0, at).some((each) => each.time > time + CLOCK_STEP_MILLIS)) throw jumped;
  const next = bases.slice(at + 1).find(({ timeline }) => timeline === base.timeline)?.revision;
  const kept = catalog.hasLog(base) ? undefined : catalog.keptUntil(base);
  let before: number | undefined;
  let last = base.revision;
  let latest = 0;
  for await (const piece of catalog.log(base.timeline, base.revision, kept ?? next)) {
    for (const [revision, arrived] of piece.times) {
      if (arrived > time) before ??= revision - 1;
      else if (latest > time + CLOCK_STEP_MILLIS) throw jumped;
      latest = Math.max(latest, arrived);
    }
    last = piece.last;
  }
  return { base, revision: Math.max(base.revision, Math.min(before ?? last, kept ?? last)) };
}
