// The question that a member asks when its disk or its memory is full: do the other voters that have headroom form a
// quorum? While they do, the shortage is this member's own problem, and must not stop the cluster's writes.

export const ASK_INTERVAL_MILLIS = 2000;
/** A restarting member does not respond for a moment, so silence counts only after this many consecutive rounds. */
export const ROUNDS_BEFORE_ALARM = 2;

/** Numbers of other voters. */
export type Tally = {
  readonly withHeadroom: number;
  readonly silent: number;
  /** Those that the leader still reaches count as having headroom. */
  readonly reachedByLeader: number;
  readonly quorum: number;
};

/** "possible" means that it depends on the silent voters. */
export function quorumWithHeadroom(tally: Tally): "yes" | "possible" | "no" {
  if (tally.withHeadroom + tally.reachedByLeader >= tally.quorum) return "yes";
  return tally.withHeadroom + tally.silent >= tally.quorum ? "possible" : "no";
}
