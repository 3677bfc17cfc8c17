// Decisions by majority: the committed index and the result of a vote. A MajorityConfig is a sorted list of
// distinct member ids, treated as a value.
import type { MemberId } from "../../../base/brand.ts";

export type MajorityConfig = readonly MemberId[];

export const EMPTY_MAJORITY: MajorityConfig = [];

/** Returns the index that a voter has acknowledged, or undefined when it has not reported. */
export interface AckedIndexer {
  ackedIndex(voter: MemberId): number | undefined;
}

export const VoteResult = { Pending: 1, Lost: 2, Won: 3 } as const;
export type VoteResult = (typeof VoteResult)[keyof typeof VoteResult];

/** Sorts the ids and removes duplicates. */
export function majorityOf(ids: Iterable<MemberId>): MajorityConfig {
  return [...new Set(ids)].sort(compareIds);
}

export function compareIds(a: MemberId, b: MemberId): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

/** A reused buffer, because the commit index is recalculated for every acknowledgement. */
const reached: number[] = [];

/**
 * The largest N such that more than half of the voters have acknowledged N (Raft, figure 2). N is always one of the
 * acknowledged indexes, and clusters are small enough to try them all. An empty configuration imposes no limit.
 */
export function majorityCommittedIndex(config: MajorityConfig, acked: AckedIndexer): number {
  const voters = config.length;
  for (let i = 0; i < voters; i++) reached[i] = acked.ackedIndex(config[i]!) ?? 0;
  let best = voters === 0 ? Number.POSITIVE_INFINITY : 0;
  for (let i = 0; i < voters; i++) {
    const candidate = reached[i]!;
    if (candidate <= best) continue;
    let copies = 0;
    for (let j = 0; j < voters; j++) if (reached[j]! >= candidate) copies++;
    if (2 * copies > voters) best = candidate;
  }
  return best;
}

/** Example: "(1 2 a)", with ids in hex, as etcd logs them. */
export function describeMajority(config: MajorityConfig): string {
  return `(${config.map((id) => id.toString(16)).join(" ")})`;
}
