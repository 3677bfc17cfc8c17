// Ranks the voters that could take over the leadership. Members and tools use this one order, whatever their reason for
// a transfer.

export type Candidate = {
  /** False if the member should lead only when no other one can. */
  readonly isFit: boolean;
  /** The last entry that it has acknowledged. One with a stalled disk is behind, and could not store its own vote. */
  readonly match: number;
  /** Lower for the member that has acknowledged sooner, which is the nearer one or has the faster disk. */
  readonly arrival: number;
};

/** Returns the candidates, the best first. */
export function rankSuccessors<T extends Candidate>(candidates: readonly T[]): T[] {
  return [...candidates].sort(
    (a, b) => Number(b.isFit) - Number(a.isFit) || b.match - a.match || a.arrival - b.arrival,
  );
}
