// Disks that are full, slow, cold, or fail an fsync. A full disk may only make the member read-only; a slow one must break
// nothing. After a failed fsync the process must exit, because it is unknown which bytes were kept.

import { sleep } from "../../ports/clock.ts";
import { countFault, type FaultKind } from "../context.ts";

export const diskFull: FaultKind = {
  name: "disk-full",
  inject: async (sim, random) => {
    const { disk } = sim.machine;
    disk.capacityBytes = disk.usedBytes + random.below(40_000);
    countFault(sim, "disk-full");
    await sleep(sim.clock, random.between(500, 6000));
    disk.capacityBytes = Number.POSITIVE_INFINITY;
    await sleep(sim.clock, 3000);
  },
};

export const slowFlush: FaultKind = {
  name: "slow-flush",
  inject: async (sim, random) => {
    sim.machine.diskMillis.flush = random.pick([2, 30, 400]);
    sim.machine.diskMillis.other = random.pick([0, 1, 20]);
    countFault(sim, "slow-flush");
    await sleep(sim.clock, random.between(500, 5000));
    sim.machine.diskMillis.flush = random.pick([0, 0, 0.3, 1]);
    sim.machine.diskMillis.other = random.pick([0, 0.1]);
  },
};

export const coldCache: FaultKind = {
  name: "cold-cache",
  inject: async (sim, random) => {
    const { disk, diskMillis } = sim.machine;
    diskMillis.coldRead = random.pick([2, 20, 20, 100]);
    countFault(sim, "cold-cache");
    for (let evictions = random.between(1, 10); evictions > 0; evictions--) {
      disk.evict();
      await sleep(sim.clock, random.between(20, 400));
    }
  },
};

export const failedFlush: FaultKind = {
  name: "failed-flush",
  inject: async (sim, random) => {
    if (!sim.machine.up) return;
    const code = random.pick(["EIO", "ENOSPC"]);
    let failed = false;
    const before = sim.machine.fatals;
    sim.machine.fault = (kind, path) => {
      // If an fsync fails during a start, the start fails and is retried. This fault targets a running member.
      if (sim.machine.memberIfAny === undefined) return undefined;
      if (kind !== "sync" || failed || !path.endsWith(".segment")) return undefined;
      failed = true;
      countFault(sim, "failed-flush");
      return { code };
    };
    for (let waited = 0; waited < 200 && !failed && sim.machine.on; waited++) await sleep(sim.clock, 10);
    sim.machine.fault = undefined;
    if (!failed) return;
    await sleep(sim.clock, 50);
    // A removed member exits without an error.
    if (sim.machine.gone) return;
    if (sim.machine.fatals === before) sim.history.violation("an fsync failed and the process continued");
  },
};
