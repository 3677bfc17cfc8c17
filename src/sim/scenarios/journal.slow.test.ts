// Goal: replicas keep every guarantee on a faulty database, and the simulation detects unsafe handling of commits with
// an unknown outcome. Method: run a few seeds (npm run sim -- --journal runs hundreds). Then plant each kind of unsafe
// handling between engine and journal, and check that a row is applied that is not durable.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { isSameRow } from "../../member/journal/row.ts";
import { nodeDigest } from "../../node/digest.ts";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { sleep } from "../../ports/clock.ts";
import type { Journal, JournalError, JournalRow } from "../../ports/journal.ts";
import { countFault, type FaultKind } from "../context.ts";
import { failover } from "../fault/database.ts";
import { type SimulationOptions, type SimulationResult, simulate } from "../simulation.ts";
import { registers } from "../workload/registers.ts";

const FIRST = Number(process.env["FUZZ_SEED"] ?? 1000);
const RUNS = fuzzRuns({ short: 1, long: 4 });
const TRAP_SEEDS_MAX = 40;

function run(seed: number, options: Partial<SimulationOptions>): Promise<SimulationResult> {
  return simulate({ seed, journal: {}, digest: nodeDigest(), turn, ...options });
}

test("replicas keep their guarantees on a hostile journal", async () => {
  for (let seed = FIRST; seed < FIRST + RUNS; seed++) {
    const members = 1 + (seed % 4);
    const { violations } = await run(seed, { members });
    assert.deepEqual(violations, [], `npm run sim -- --journal --members ${members} --seed ${seed}`);
  }
});

test("the same seed gives the same history on a journal", async () => {
  assert.deepEqual(await run(5, { members: 2, seconds: 2 }), await run(5, { members: 2, seconds: 2 }));
});

/** Loses many rows, and starts the replica that has them only after a rebuilt one, which it cannot reach, has forked. */
const lateWitness: FaultKind = {
  name: "late witness",
  inject: async (sim) => {
    const [rebuilt, witness] = [sim.machines[0]!, sim.machines[1]!];
    const database = sim.database!;
    // Each list of faults has its own injector, and one is enough.
    if (sim.faults.has("late witness")) return sleep(sim.clock, 1000);
    countFault(sim, "late witness");
    // A leader with a follower appends rows even while it is idle.
    while (witness.memberIfAny?.replica.membership.members().length !== 2) await sleep(sim.clock, 50);
    const lagging = database.primary.durable;
    while (database.primary.durable.rows.length < lagging.rows.length + 100) await sleep(sim.clock, 50);
    sim.held.add(witness);
    for (const machine of sim.machines) machine.kill();
    rebuilt.disk.wipe();
    database.promote(lagging).state = "down";
    while (sim.running) await sleep(sim.clock, 50);
    // The end of the faults heals the network, so the link is cut for good.
    sim.network!.heal = () => sim.network!.partition([[rebuilt.id], [witness.id]]);
    sim.held.delete(witness);
  },
};

test("a fork stops once a replica with the lost rows runs, long before it reaches their numbers", async () => {
  const { violations, faults } = await run(FIRST, {
    members: 2,
    seconds: 60,
    workloads: [registers],
    faults: [lateWitness],
  });
  assert.deepEqual(violations, []);
  assert.equal(faults.get("journal: forks that raised the alarm"), 1);
});

async function isReadable(journal: Journal, row: JournalRow): Promise<boolean> {
  return isSameRow(row, (await journal.read(row.seq, 1))?.rows[0]);
}

const TRAPS: Record<string, (journal: Journal) => Journal["append"]> = {
  "trusting a row that can be read": (journal) => (row, previous) =>
    journal.append(row, previous).catch(async (error: JournalError) => {
      if (await isReadable(journal, row)) return "committed" as const;
      throw error;
    }),
  "trusting a repeated insert that did nothing": (journal) => (row, previous) =>
    journal.append(row, previous).catch(async () => {
      const outcome = await journal.append(row, previous);
      return outcome === "refused" && (await isReadable(journal, row)) ? "committed" : outcome;
    }),
  "ignoring the warning of a commit": (journal) => (row, previous) =>
    journal.append(row, previous).catch((error: JournalError) => {
      if (error.reason === "unconfirmed") return "committed" as const;
      throw error;
    }),
};

for (const [name, plant] of Object.entries(TRAPS)) {
  test(`the simulation finds the loss from ${name}`, async (context) => {
    const options = { members: 2, seconds: 3, workloads: [registers], faults: [failover] };
    const wrap = (journal: Journal): Journal => ({ ...journal, append: plant(journal) });
    for (let seed = 1; seed <= TRAP_SEEDS_MAX; seed++) {
      const found = (await run(seed, { ...options, journal: { wrap } })).violations.join("; ");
      if (!/which no standby has had/.test(found)) continue;
      assert.deepEqual((await run(seed, options)).violations, [], "the seed passes without the trap");
      context.diagnostic(`seed ${seed}: ${found}`);
      return;
    }
    assert.fail(`not found in ${TRAP_SEEDS_MAX} seeds`);
  });
}
