// Goal: Raft's safety properties hold under any faults of network, disks and members, and the cluster agrees
// again once the faults end. Method: seeded random faults in simulated clusters of 3 to 5 members with random
// options; safety.ts checks every step. FUZZ_SEED sets the first seed and FUZZ_RUNS the number of runs. A
// failure prints its seed.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { Simulation } from "./testing/simulation.ts";

const STEPS = 6000;
const firstSeed = Number(process.env["FUZZ_SEED"] ?? "1");
const runs = fuzzRuns({ short: 40, long: 120 });

test("safety holds under random faults, and every cluster agrees again after them", () => {
  let commits = 0;
  let earlyCommits = 0;
  let reads = 0;
  for (let seed = firstSeed; seed < firstSeed + runs; seed++) {
    try {
      const result = new Simulation(seed).run(STEPS);
      commits += result.commits;
      earlyCommits += result.earlyCommits;
      reads += result.reads;
    } catch (cause) {
      throw new Error(`FUZZ_SEED=${seed} FUZZ_RUNS=1 npm test -- raft.fuzz`, { cause });
    }
  }
  assert.ok(commits > runs * 10, `entries are committed despite the faults (${commits})`);
  // A single seed, as in a replay, may have none.
  assert.ok(earlyCommits >= Math.floor(runs / 20), `followers commit before their leader (${earlyCommits})`);
  assert.ok(reads > runs, `reads are answered despite the faults (${reads})`);
});
