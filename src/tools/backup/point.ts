// Finds the requested restore point. An ambiguous revision or time is rejected.
import type { Catalog } from "./catalog.ts";
import { BackupError, DamageError } from "./errors.ts";
import { lateSince, timeOf } from "./format/delta.ts";
import { type FullSnapshot, type Stored, timeText } from "./format/records.ts";
import type { Point } from "./rebuild.ts";

/** 0 means "not given". Without a revision or time, the newest point is restored. */
export type Wish = {
  readonly timeline: number;
  readonly full: number;
  readonly revision: number;
  readonly time: number;
};

export const NEWEST: Wish = { timeline: 0, full: 0, revision: 0, time: 0 };

const SEE_STATUS = "cairn backup status lists what can be restored";
/** Corrections of a clock up to this size are normal. */
const CLOCK_STEP_MILLIS = 5000;
/** How far the clock of this host may be behind that of the backup. */
const CLOCK_SKEW_MILLIS = 3_600_000;

export async function findPoint(catalog: Catalog, wish: Wish): Promise<Point> {
  const fullSnapshots = catalog.records.bases.filter(
    ({ timeline, number }) => [0, timeline].includes(wish.timeline) && [0, number].includes(wish.full),
  );
  const newest = fullSnapshots.at(-1);
  if (newest === undefined)
    throw new BackupError(`there is no such full snapshot or timeline; ${SEE_STATUS}`);
  if (wish.revision !== 0) return atRevision(catalog, fullSnapshots, wish.revision);
  if (wish.time !== 0) {
    const point = await atTime(catalog, fullSnapshots, wish.time);
    await requireNoGap(catalog, point, wish.time);
    return point;
  }
  return { full: newest, revision: await lastRevision(catalog, newest) };
}

/** The highest revision that the backup has recorded, on any timeline or for an earlier restore. */
export function highestRevision(catalog: Catalog): number {
  const { timelines, bases: fullSnapshots, restores } = catalog.records;
  const recorded = [...timelines, ...fullSnapshots, ...restores].map(({ revision }) => revision);
  return Math.max(...recorded, ...[...catalog.deltas.keys()].map((each) => catalog.witnessed(each)));
}

async function lastRevision(catalog: Catalog, full: Stored<FullSnapshot>): Promise<number> {
  if (!catalog.hasLog(full)) return catalog.keptUntil(full);
  return Math.max(catalog.witnessed(full.timeline), (await catalog.lastDelta(full.timeline))?.last ?? 0);
}

async function atRevision(
  catalog: Catalog,
  fullSnapshots: readonly Stored<FullSnapshot>[],
  revision: number,
): Promise<Point> {
  const nearest = new Map(
    fullSnapshots.filter((full) => full.revision <= revision).map((full) => [full.timeline, full]),
  );
  const found: Stored<FullSnapshot>[] = [];
  for (const full of nearest.values()) {
    // Read the last delta only if necessary: it may be damaged, and the operator may be restoring an earlier point to
    // avoid it.
    const isCovered = catalog.hasLog(full) && revision <= catalog.witnessed(full.timeline);
    if (isCovered || revision <= (await lastRevision(catalog, full))) found.push(full);
  }
  if (found.length === 1) return { full: found[0]!, revision };
  if (found.length === 0) throw new BackupError(`revision ${revision} is not in the backup; ${SEE_STATUS}`);
  const timelines = found.map(({ timeline }) => timeline).join(" and ");
  throw new BackupError(
    `the timelines ${timelines} each have a revision ${revision}: choose one with --timeline`,
  );
}

/**
 * The last revision that the backup had received at that time. A clock that was wrong for a while shows as recorded times
 * that go back. The time is rejected if that affects the last record before it, or the first one after it.
 */
async function atTime(
  catalog: Catalog,
  fullSnapshots: readonly Stored<FullSnapshot>[],
  time: number,
): Promise<Point> {
  const at = fullSnapshots.findLastIndex((each) => each.time <= time);
  const full = fullSnapshots[at];
  if (full === undefined)
    throw new BackupError(`the backup begins at ${timeText(fullSnapshots[0]!.time)}; ${SEE_STATUS}`);
  // A record from the future is known to be wrong, so it does not put the later ones in doubt.
  const future = Math.max(time, Date.now()) + CLOCK_SKEW_MILLIS;
  const later = fullSnapshots.slice(at + 1).filter(({ timeline }) => timeline === full.timeline);
  const next = later.find((each, n) => each.time <= Math.min(future, later[n + 1]?.time ?? future));
  const kept = catalog.hasLog(full) ? undefined : catalog.keptUntil(full);
  let latest = Math.max(
    0,
    ...fullSnapshots
      .slice(0, at)
      .map((each) => each.time)
      .filter((each) => each <= future),
  );
  let wasBehind = latest > full.time + CLOCK_STEP_MILLIS;
  let wasAhead = false;
  let after: { revision: number; arrived: number } | undefined;
  let last = full.revision;
  for await (const delta of deltasAround(catalog, full, kept)) {
    for (const [revision, arrived] of delta.times) {
      if (arrived > future && delta.last <= full.revision) continue;
      if (arrived > time) after ??= { revision, arrived };
      else {
        wasBehind = latest > Math.max(arrived, full.time) + CLOCK_STEP_MILLIS;
        if (after !== undefined && after.arrived > future) after = undefined;
      }
      wasAhead ||= after !== undefined && after.arrived > arrived + CLOCK_STEP_MILLIS;
      if (arrived <= future) latest = Math.max(latest, arrived);
    }
    last = delta.last;
    // A snapshot has the time at which its download ended, so later revisions than its own may have arrived before it.
    if (kept === undefined && after !== undefined && last >= (next?.revision ?? Infinity)) break;
  }
  if (wasBehind || wasAhead || (after !== undefined && after.arrived > future))
    throw new BackupError(
      `the backup's clock went back, so ${timeText(time)} is ambiguous: use --revision; ${SEE_STATUS}`,
    );
  const revision = Math.min(after === undefined ? last : after.revision - 1, kept ?? last);
  return { full, revision: Math.max(full.revision, revision) };
}

/** The point is the cluster's state at that time only if no write can have been made between the two. */
async function requireNoGap(catalog: Catalog, { full, revision }: Point, time: number): Promise<void> {
  const { timeline } = full;
  const isAmbiguous = catalog.records.bases.some((each) => each.timeline !== timeline);
  const flags = `${isAmbiguous ? `--timeline ${timeline} ` : ""}--revision ${revision}`;
  const refusal = (why: string): BackupError =>
    new BackupError(
      `the state at ${timeText(time)} is not known, because ${why}. Use ${flags} for the last point before it, or find another with cairn backup changes`,
    );
  if (!catalog.hasLog(full) && revision >= catalog.keptUntil(full)) {
    if (time === full.time) return;
    throw refusal("it is older than the window, where only some full snapshots are kept");
  }
  if (revision < (await lastRevision(catalog, full).catch(() => Number.POSITIVE_INFINITY)))
    for await (const delta of catalog.log(timeline, revision, revision + 1)) {
      const since = lateSince(delta, revision + 1);
      if (since === undefined || time <= since) return;
      const from = since > 0 ? ` from ${timeText(since)}` : "";
      throw refusal(`the backup was stopped or behind${from} until ${timeText(timeOf(delta, revision + 1))}`);
    }
  const end = await catalog.completeUntil(timeline);
  if (time > end)
    throw refusal(
      `the backup's records end at ${timeText(end)}, and a running backup extends them every ten seconds`,
    );
}

/** Starts at the previous full snapshot, because the clock may have gone back shortly before this one was taken. */
async function* deltasAround(
  catalog: Catalog,
  full: Stored<FullSnapshot>,
  until: number | undefined,
): ReturnType<Catalog["log"]> {
  const previous = catalog.fullSnapshotsOf(full.timeline).findLast(({ number }) => number < full.number);
  try {
    if (previous !== undefined && catalog.hasLog(previous))
      for await (const delta of catalog.log(full.timeline, previous.revision, full.revision))
        if (delta.last <= full.revision) yield delta;
  } catch (error) {
    // The restore does not need these deltas.
    if (!(error instanceof DamageError)) throw error;
  }
  yield* catalog.log(full.timeline, full.revision, until);
}
