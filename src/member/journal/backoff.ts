// How long a replica waits before it tries a failing database again. A thousand replicas may share that database, so
// they slow down, and do not all return at the same moment.
import type { Random } from "../../ports/random.ts";

const MILLIS_MIN = 100;
const MILLIS_MAX = 5000;
/** The wait is at most this share of the outage so far, which limits how much it prolongs a failover. */
const SHARE_OF_OUTAGE = 1 / 5;

export function backoffMillis(outageMillis: number, random: Random): number {
  const longest = Math.min(MILLIS_MAX, Math.max(MILLIS_MIN, Math.round(outageMillis * SHARE_OF_OUTAGE)));
  return longest - random.below(longest >> 1);
}
