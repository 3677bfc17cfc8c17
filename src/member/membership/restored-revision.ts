// Chooses the revision at which restored data continues (decision 220). It follows the clock, so it is above what an
// earlier restore has reached even if no trace of that restore is left.

/** More revisions than a cluster makes in a week at 1,000 writes per second: etcd's advice for --bump-revision. */
const BUMP = 1_000_000_000;
/** Lua prints numbers with 14 digits, so from here on lua-resty-etcd starts its watches at a rounded revision. */
export const ROUNDED_REVISION = 1e14;
const REVISIONS_PER_MILLISECOND = 50;
/** A clock outside these years counts as wrong. Their end is at revision 9.5e13. */
const CLOCK_MILLIS_MIN = Date.UTC(2026, 0);
const CLOCK_MILLIS_MAX = Date.UTC(2086, 0);
const WRONG_CLOCK_PERIOD_MILLIS = 2 ** 32;

/** Returns undefined if the clock is wrong, or gives no revision above `known`. */
export function revisionByClock(known: number, millis: number): number | undefined {
  if (millis < CLOCK_MILLIS_MIN || millis > CLOCK_MILLIS_MAX) return undefined;
  const revision = BUMP + (millis - CLOCK_MILLIS_MIN) * REVISIONS_PER_MILLISECOND;
  return revision > known ? revision : undefined;
}

export function revisionAbove(known: number, millis: number): number {
  // Even a wrong clock advances, which usually puts a second restore of the same file above the first.
  const bump = BUMP + (Math.max(0, millis) % WRONG_CLOCK_PERIOD_MILLIS);
  return (
    known + (known < ROUNDED_REVISION ? Math.min(bump, Math.ceil((ROUNDED_REVISION - known) / 2)) : bump)
  );
}
