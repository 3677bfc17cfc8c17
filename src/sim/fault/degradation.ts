// Members that are degraded rather than dead: a slow or frozen disk, too little CPU time, and a pause of all at once.

import { sleep } from "../../ports/clock.ts";
import { countFault, type FaultKind, type SimContext } from "../context.ts";
import type { Machine } from "../machine.ts";

const SLOW_FLUSH_MILLIS = [200, 200, 1500, 5000] as const;

export const degradedDisk: FaultKind = {
  name: "degraded-disk",
  inject: async (sim, random) => {
    const { diskMillis, leadsTerm } = sim.machine;
    diskMillis.flush = random.pick(SLOW_FLUSH_MILLIS);
    countFault(sim, leadsTerm > 0 ? "degraded-disk (leader)" : "degraded-disk");
    await sleep(sim.clock, random.between(1000, 6000));
    diskMillis.flush = 0;
  },
};

/** Kills a member, or cuts the power of one or of all, while it has applied entries that its disk does not have. */
export const deathAhead: FaultKind = {
  name: "death-ahead",
  inject: async (sim, random) => {
    const { machine } = sim;
    machine.diskMillis.flush = random.pick(SLOW_FLUSH_MILLIS);
    await sleep(sim.clock, random.below(2500));
    for (let waited = 0; waited < 100 && !isAhead(machine); waited++) await sleep(sim.clock, 10);
    if (isAhead(machine)) {
      const how = random.pick(["kill", "power", "power of all"] as const);
      if (how === "kill") machine.kill();
      else for (const each of how === "power" ? [machine] : sim.members) if (each.on) each.powerLoss();
      countFault(sim, `death-ahead (${how})`);
    }
    machine.diskMillis.flush = 0;
  },
};

function isAhead({ memberIfAny }: Machine): boolean {
  const engine = memberIfAny?.replica.engine;
  return engine?.raft !== undefined && engine.appliedIndex > engine.raft.replication.flushedIndex;
}

export const littleCpu: FaultKind = {
  name: "little-cpu",
  inject: async (sim, random) => {
    const end = sim.clock.now() + random.between(2000, 6000);
    countFault(sim, "little-cpu");
    await starve(sim, sim.machine, () => sim.clock.now() < end);
  },
};

/** Lets the process run for about a tenth of the time. */
export async function starve(
  { clock }: Pick<SimContext, "clock">,
  machine: Machine,
  continues: () => boolean,
): Promise<void> {
  while (continues()) {
    machine.pause();
    await sleep(clock, 120);
    machine.resume();
    await sleep(clock, 13);
  }
}

export const sharedPause: FaultKind = {
  name: "shared-pause",
  inject: async (sim, random) => {
    const members = sim.members.filter(({ up }) => up);
    for (const machine of members) machine.pause();
    countFault(sim, "shared-pause");
    await sleep(sim.clock, random.pick([700, 1500, 4000]));
    for (const machine of members) machine.resume();
  },
};
