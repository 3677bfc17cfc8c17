// A member whose memory limit is too small for its data. Leases fill the memory, because the quota for keys has a
// minimum that no short history reaches.

import { memoryUseOf, type ProcessMemory, quotaShare } from "../../core/apply/memory-quota.ts";
import { sleep } from "../../ports/clock.ts";
import { countFault, type FaultKind } from "../context.ts";
import { isLikeEtcd } from "../etcd-member.ts";
import type { Machine } from "../machine.ts";

/** Each machine needs its own copy, which limitMemory changes. */
export const AMPLE_MEMORY: ProcessMemory = { limitBytes: 2 ** 30, heapLimitBytes: 2 ** 30 };
/** About one lease, so that a member without leases reaches its limit with the next ones. */
const HEAP_BYTES_MIN = 400;

export const memoryLimit: FaultKind = {
  name: "memory-limit",
  inject: async (sim, random) => {
    const { machine } = sim;
    if (!machine.up || isLikeEtcd(machine)) return;
    const restore = limitMemory(machine, random.pick([0.9, 1.2, 3]));
    countFault(sim, "memory-limit");
    await sleep(sim.clock, random.between(1000, 6000));
    restore();
  },
};

/**
 * Lowers the limit until the data takes `share` of the quota, which the member cannot tell from growth of the data. The
 * returned function restarts the member with ample memory, as an operator would.
 */
export function limitMemory(machine: Machine, share: number): () => void {
  const memory = machine.memberOptions.memory!;
  const replica = machine.memberIfAny?.replica;
  const heapBytes = Math.max(HEAP_BYTES_MIN, replica === undefined ? 0 : memoryUseOf(replica).heapBytes);
  const used = quotaShare({ indexBytes: 0, heapBytes }, AMPLE_MEMORY);
  Object.assign(memory, { heapLimitBytes: Math.ceil((AMPLE_MEMORY.heapLimitBytes * used) / share) });
  return () => {
    if (machine.on) machine.kill();
    Object.assign(memory, AMPLE_MEMORY);
  };
}
