// Reads the state of a member's thread, queues and log for saturation.ts. Work that waits for a read index, an fsync or a
// round trip is in no queue here.
import type { HeldMemory } from "../../base/held-memory.ts";
import { hasOwnEntries, type Replica } from "../../member/replica.ts";
import type { CostlyWrites } from "./costly-writes.ts";
import type { FairQueue } from "./fair-queue.ts";
import type { Gauges } from "./saturation.ts";

type Queues = {
  readonly requests: Pick<FairQueue, "isEmpty" | "holdsWrites">;
  /** The reads that have their read index. */
  readonly reads: Pick<FairQueue, "isEmpty">;
  readonly writes: Pick<CostlyWrites, "hasQueue">;
};

export function gaugesOf(replica: Replica, memory: HeldMemory, { requests, reads, writes }: Queues): Gauges {
  return {
    busyMillis: () => replica.clock.busyMillis?.() ?? 0,
    hasQueue: () =>
      Number.isFinite(memory.inputWaitsSince) ||
      !requests.isEmpty ||
      !reads.isEmpty ||
      replica.engine.hasReadyReads ||
      replica.pacedWork.hasQueue ||
      // Rejections here would not shorten a queue of the writes that other members have proposed.
      hasOwnEntries(replica) ||
      memory.responses + memory.lists > 0,
    logFill: () => (requests.holdsWrites || writes.hasQueue ? 1 : replica.proposals.fill("log")),
    appliedIndex: () => replica.engine.appliedIndex,
    unapplied: () => replica.engine.committedIndex - replica.engine.appliedIndex,
    term: () => (replica.engine.leader === 0n ? 0 : replica.engine.term),
  };
}
