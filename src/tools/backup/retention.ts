// The clean-up of a backup store. Even if interrupted, it must never delete an object that a restore point in the
// retention window needs. Ages are measured from the newest full snapshot instead of the clock, so neither a clock jump
// nor a stopped backup empties the store.
import { Catalog, HEARTBEATS_KEPT, PARALLEL_MAX } from "./catalog.ts";
import { DamageError, isStoreError } from "./errors.ts";
import {
  deltaName,
  type FullSnapshot,
  type Kind,
  RECORD_NAME,
  recordName,
  SNAPSHOT_NAME,
  type Stored,
  type Window,
} from "./format/records.ts";
import type { Work } from "./progress.ts";
import type { Store } from "./store/store.ts";
import { windowProblems } from "./verify.ts";

export type Retention = {
  /** Every revision within this period can be restored. */
  readonly windowMillis: number;
  /** How many hourly, daily and weekly full snapshots are kept. Periods without a full snapshot do not count. */
  readonly hourly: number;
  readonly daily: number;
  readonly weekly: number;
};

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
/** 1970 began on a Thursday, and weeks begin on Mondays. */
const WEEK_OFFSET = 3 * DAY;
/** More than the number of members in any cluster, because each member records its own restore. */
const RESTORES_KEPT = 32;

type Dated = Pick<Stored<FullSnapshot>, "number" | "time" | "elapsedMillis">;

/**
 * Computes the retention window. `fullSnapshots` is not empty, and sorted oldest first. The window cannot start before
 * `earliest`, because older deltas are already deleted.
 */
export function windowOf(fullSnapshots: readonly Dated[], retention: Retention, earliest: number): Window {
  let at = fullSnapshots.length - 1;
  for (let age = 0; age < retention.windowMillis && at > 0 && fullSnapshots[at - 1]!.number >= earliest; at--)
    age += fullSnapshots[at]!.elapsedMillis;
  const from = Math.max(earliest, fullSnapshots[at]!.number);
  const grid = [
    ...lastOfPeriods(fullSnapshots, HOUR, retention.hourly),
    ...lastOfPeriods(fullSnapshots, DAY, retention.daily),
    ...lastOfPeriods(fullSnapshots, 7 * DAY, retention.weekly),
    fullSnapshots.at(-1)!.number,
  ];
  return { from, kept: [...new Set(grid)].filter((number) => number < from).sort((a, b) => a - b) };
}

function lastOfPeriods(fullSnapshots: readonly Dated[], millis: number, count: number): number[] {
  const last = new Map<number, number>();
  for (const { number, time } of fullSnapshots.toReversed()) {
    const period = Math.floor((time + WEEK_OFFSET) / millis);
    if (last.size < count && !last.has(period)) last.set(period, number);
  }
  return [...last.values()];
}

/**
 * Returns the number of deleted objects. Rejects with a DamageError if the retention window is incomplete afterwards.
 */
export async function prune(catalog: Catalog, retention: Retention, work: Work): Promise<number> {
  // Check the last delta's format version: a newer Cairn may have written only deltas so far, and the catalog does not
  // read deltas.
  await catalog.lastDelta(Math.max(0, ...catalog.deltas.keys())).catch((error: unknown) => {
    if (!(error instanceof DamageError)) throw error;
  });
  // The sweep needs additional S3 permissions. If it fails, report that but continue, so that the store does not fill
  // up.
  const [swept] = await Promise.allSettled([catalog.repository.store.sweep()]);
  const deleted = await deleteSurplus(catalog, retention, work);
  if (swept.status === "rejected") throw swept.reason;
  return deleted;
}

async function deleteSurplus(catalog: Catalog, retention: Retention, work: Work): Promise<number> {
  const { repository, records } = catalog;
  const { store } = repository;
  if (records.bases.length === 0) return 0;
  const [unread] = recordNames(
    catalog,
    "pins",
    (number) => !catalog.isReleased(number) && !records.pins.some((pin) => pin.number === number),
  );
  if (unread !== undefined)
    throw new DamageError(
      `${unread} is damaged, so nothing is deleted until that pin is removed with cairn backup unpin`,
    );
  const { from, kept } = windowOf(records.bases, retention, records.windows.at(-1)?.from ?? 0);
  const pinned = catalog.pins.map(({ base }) => base).filter((number) => number < from);
  const window = { from, kept: [...new Set([...kept, ...pinned])] };
  const start = records.bases.find(({ number }) => number >= window.from) ?? records.bases.at(-1)!;
  const isSurplus = (number: number): boolean => number < window.from && !window.kept.includes(number);
  const fullSnapshots = recordNames(catalog, "bases", isSurplus);
  const snapshots = surplusSnapshots(catalog, isSurplus);
  const deltas = surplusDeltas(catalog, start);
  const old = oldRecords(catalog, start);
  if (fullSnapshots.length + snapshots.length + deltas.length === 0) return deleteAll(store, [old], work);
  // Verify this snapshot first: if it is damaged, the older snapshots and deltas are still needed.
  await repository.readSnapshot(start, () => {}, work);
  const record = { ...window, number: catalog.nextNumber("windows"), time: Date.now() };
  await repository.writeRecord("windows", record).catch(async (error: unknown) => {
    if (!isStoreError(error, "failed")) throw error;
    // The store may be too full even for this record, so free some space and retry.
    await deleteAll(store, [fullSnapshots, snapshots], work);
    await repository.writeRecord("windows", record);
  });
  const deleted = await deleteAll(store, [fullSnapshots, snapshots, deltas, old], work);
  const [problem] = await windowProblems(await Catalog.load(repository), work);
  if (problem !== undefined) throw new DamageError(`${problem}; cairn backup verify lists all damage`);
  return deleted;
}

function recordNames(catalog: Catalog, kind: Kind, selects: (number: number) => boolean): string[] {
  return [...catalog.sizes.keys()].filter((name) => {
    const found = RECORD_NAME.exec(name);
    return found?.[1] === kind && selects(Number(found[2]));
  });
}

/** Includes snapshots left by an interrupted attempt, once another snapshot has taken their number. */
function surplusSnapshots({ sizes, records }: Catalog, isSurplus: (number: number) => boolean): string[] {
  return [...sizes.keys()].filter((name) => {
    const number = Number(SNAPSHOT_NAME.exec(name)?.[1]);
    return (
      isSurplus(number) || records.bases.some((full) => full.number === number && full.snapshot !== name)
    );
  });
}

/** A timeline in the retention window keeps its last delta, to which the next delta is chained. */
function surplusDeltas({ deltas, pins, records }: Catalog, start: Stored<FullSnapshot>): string[] {
  return [...deltas].flatMap(([timeline, firsts]) => {
    if (timeline > start.timeline) return [];
    const needed =
      timeline < start.timeline
        ? firsts.length
        : firsts.findLastIndex((first) => first <= start.revision + 1);
    const spans = pins
      .filter((pin) => pin.timeline === timeline)
      .map(({ base: full, until }) => ({
        after: records.bases.find(({ number }) => number === full)?.revision ?? 0,
        until,
      }));
    const isFree = (first: number, at: number): boolean =>
      spans.every(
        ({ after, until }) => first > until || (firsts[at + 1] ?? Number.POSITIVE_INFINITY) <= after + 1,
      );
    return firsts
      .slice(0, Math.max(0, needed))
      .filter(isFree)
      .map((first) => deltaName(timeline, first));
  });
}

function oldRecords(catalog: Catalog, start: Stored<FullSnapshot>): string[] {
  const { proofs, windows } = catalog.records;
  const proven = proofs.findLast(({ failure }) => failure === "")?.number ?? 0;
  return [
    ...recordNames(
      catalog,
      "timelines",
      (number) => number < start.timeline && catalog.fullSnapshotsOf(number).length === 0,
    ),
    ...catalog.records.users
      .filter(({ timeline, number }) => timeline < start.timeline || number < (start.users ?? 0))
      .filter(({ timeline }) => !catalog.pins.some((pin) => pin.timeline === timeline))
      // The last one is kept, so that no number is reused.
      .filter(({ number }) => number < catalog.nextNumber("users") - 1)
      .map(({ number }) => recordName("users", number)),
    ...recordNames(
      catalog,
      "heartbeats",
      (number) => number < catalog.nextNumber("heartbeats") - HEARTBEATS_KEPT,
    ),
    ...recordNames(catalog, "proofs", (number) => number < proven),
    ...recordNames(catalog, "windows", (number) => number < (windows.at(-1)?.number ?? 0)),
    ...recordNames(catalog, "restores", (number) => number < catalog.nextNumber("restores") - RESTORES_KEPT),
    // The last pin is kept, so that no number is reused. A release record is deleted only after its pin.
    ...recordNames(
      catalog,
      "pins",
      (number) => catalog.isReleased(number) && number < catalog.nextNumber("pins") - 1,
    ),
    ...recordNames(catalog, "releases", (number) => !catalog.sizes.has(recordName("pins", number))),
  ];
}

/** Deletes the groups sequentially. */
async function deleteAll(store: Store, groups: readonly (readonly string[])[], work: Work): Promise<number> {
  for (const names of groups) {
    for (let at = 0; at < names.length; at += PARALLEL_MAX) {
      work.signal.throwIfAborted();
      work.progress("deleting old objects", at, names.length);
      await Promise.all(names.slice(at, at + PARALLEL_MAX).map((name) => store.delete(name)));
    }
  }
  return groups.flat().length;
}
