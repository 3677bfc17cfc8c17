// A follower may respond to a write before its leader has committed it. Clients expect the leader to have every
// acknowledged write, so the requests that use its state without a read index first wait for what it has announced.

import type { Announcements } from "../../core/raft/early-commit.ts";
import type { Clock } from "../../ports/clock.ts";
import type { AppliedWaits } from "./applied-waits.ts";

export type AnnouncedParts = {
  readonly engine: {
    readonly term: number;
    readonly appliedIndex: number;
    readonly raft?: { readonly earlyCommit: Announcements };
  };
  readonly appliedWaits: AppliedWaits;
  readonly clock: Clock;
  readonly options: { readonly electionMillis: number };
};

/** False once a wait for these entries has timed out, because such requests must also work without a quorum. */
export function trailsAnnounced({ engine, appliedWaits }: AnnouncedParts): boolean {
  const { appliedIndex, raft } = engine;
  if (raft === undefined || raft.earlyCommit.announced <= appliedIndex) return false;
  const { term, index } = appliedWaits.overdue;
  return term !== engine.term || index <= appliedIndex;
}

/** Calls `then` once, at the latest after half an election timeout. */
export function afterAnnounced(replica: AnnouncedParts, then: () => void): void {
  if (!trailsAnnounced(replica)) {
    then();
    return;
  }
  atAnnounced(replica, replica.engine.raft?.earlyCommit.announced ?? 0, () => replica.clock.endOfTurn(then));
}

/**
 * Calls `then` between the entry at `index` and the next one, or after half an election timeout. That is in the middle of
 * a batch, when the engine's applied index is not yet that of the store.
 */
export function atAnnounced(
  { engine: { term }, appliedWaits, clock, options }: AnnouncedParts,
  index: number,
  then: (isApplied: boolean) => void,
): void {
  const failed = (): void => {
    appliedWaits.overdue = { term, index };
    then(false);
  };
  appliedWaits.add(index, clock.now() + options.electionMillis / 2, { ready: () => then(true), failed });
}
