// Finds the users and roles of a restore point. A change of users makes no revision, so the backup only knows between
// which two checks it has happened. Keys must never be combined with users that they did not have, unless the operator
// asks for that.
import type { Catalog } from "./catalog.ts";
import { BackupError, unlessDamaged } from "./errors.ts";
import { type AuthCopy, isSameAuth } from "./format/auth-copy.ts";
import { type Delta, timeOf } from "./format/delta.ts";
import { type FullSnapshot, type Sighting, type Stored, timeText } from "./format/records.ts";

/** What to restore if the users of a point are not known: nothing, those from before their change, or those after it. */
export type UsersChoice = "exact" | "earlier" | "later";

export type UsersWish = {
  readonly full: Stored<FullSnapshot>;
  readonly revision: number;
  /** Users can change while the revision stays. Without a time, the last users of the revision are restored. */
  readonly time?: number | undefined;
  /** The default is "earlier", for callers that only need the keys. */
  readonly users?: UsersChoice;
};

/** In format 2, a change of users started a full snapshot within 30 seconds. The rest allows for its download. */
const FORMAT_2_MILLIS = 60_000;

/**
 * `base` has the users of the full snapshot, and `delta` is the one with the revision, unless the snapshot has it.
 * `haveChanged` is true if the store has other users later on.
 */
export async function usersAt(
  catalog: Catalog,
  wish: UsersWish,
  base: AuthCopy,
  delta: Delta | undefined,
): Promise<{ auth: AuthCopy; haveChanged: boolean }> {
  const { full, revision, time, users: choice = "earlier" } = wish;
  const records = catalog.usersOf(full.timeline).filter(({ number }) => number > (full.users ?? 0));
  const earlier = records.findLast(
    ({ from }) => from.revision <= revision && from.time <= (time ?? Infinity),
  );
  const number = earlier?.number ?? full.users ?? 0;
  const later = records.find((each) => each.number > number);
  const auth = earlier?.auth ?? base;
  const haveChanged = hasOtherUsers(catalog, full, auth, number);
  if (choice === "earlier" || (later?.number === number + 1 && isSameAuth(later.auth, auth)))
    return { auth, haveChanged };

  const all = [delta?.users, later?.previous, await lastSighting(catalog, full.timeline)];
  const sightings = all.filter((each) => each !== undefined);
  const first = earlier?.from ?? full;
  const known = [first, ...sightings.filter(({ users }) => users === number)];
  const isAssumed =
    later === undefined &&
    time === undefined &&
    sightings.some((each) => each.users === number && (each.assumedUntil ?? 0) >= revision);
  const isKnown =
    isAssumed || known.some((each) => each.revision >= revision && each.time >= (time ?? -Infinity));
  const isUnchecked = delta === undefined ? sightings.length === 0 : delta.users === undefined;
  const lost = sightings.find(
    (each) => each.users > number && each.revision <= revision && each.time <= (time ?? Infinity),
  );
  if (lost === undefined && (isKnown || (isUnchecked && !precedesChange(catalog, wish, delta))))
    return { auth, haveChanged };
  if (lost === undefined && revision === full.revision && time === undefined)
    return { auth: base, haveChanged };
  if (choice === "later" && later !== undefined) return { auth: later.auth, haveChanged };

  const point = time === undefined ? `revision ${revision}` : timeText(time);
  const last = Math.min(revision, Math.max(...known.map((each) => each.revision)));
  const before = "--users earlier, although a user who was deleted by then can log in";
  throw new BackupError(
    later === undefined
      ? `nothing was changed, because the backup could not check the users and roles of ${point}. It knows them up to revision ${last}. Restore --revision ${last}, or add ${before}`
      : `nothing was changed, because users or roles changed close to ${point}, and the backup cannot tell whether before or after it. Restore --revision ${[...new Set([last, later.from.revision])].join(" or ")}. Or add --users later for those after the change, or ${before}`,
  );
}

/** The last check of the timeline's users that is stored. Damage is ignored. */
export async function lastSighting(catalog: Catalog, timeline: number): Promise<Sighting | undefined> {
  const delta = await catalog.lastDelta(timeline).catch(unlessDamaged);
  return [delta?.users, catalog.heartbeatOf(timeline)?.users]
    .filter((each) => each !== undefined)
    .sort((a, b) => a.users - b.users || a.revision - b.revision || a.time - b.time)
    .at(-1);
}

function hasOtherUsers(
  { records }: Catalog,
  full: Stored<FullSnapshot>,
  auth: AuthCopy,
  number: number,
): boolean {
  const newest = records.users.at(-1);
  if (newest === undefined) return records.bases.at(-1)?.authState !== full.authState;
  return newest.number > number && !isSameAuth(newest.auth, auth);
}

/** For deltas without checks: whether the next full snapshot shows a change that may be older than the point. */
function precedesChange(
  catalog: Catalog,
  { full, revision, time }: UsersWish,
  delta: Delta | undefined,
): boolean {
  const next = catalog.fullSnapshotsOf(full.timeline).find(({ number }) => number > full.number);
  const at = time ?? (delta && timeOf(delta, revision));
  if (at === undefined || next?.authState === undefined || next.authState === full.authState) return false;
  return next.revision >= revision && next.time - at < FORMAT_2_MILLIS;
}
