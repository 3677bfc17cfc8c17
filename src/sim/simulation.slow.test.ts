// Goal: histories with faults keep every guarantee, and one seed always gives the same history. Method: run a
// few seeds of the whole simulation (npm run sim runs hundreds), one seed several times, and the seeds that
// once found a bug.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { nodeDigest } from "../node/digest.ts";
import { fuzzRuns, IS_LONG_FORM } from "../node/testing/fuzz-runs.ts";
import { type SimulationResult, simulate } from "./simulation.ts";

const first = Number(process.env["FUZZ_SEED"] ?? 1000);
const runs = fuzzRuns({ short: 0, long: 4 });
/**
 * Seeds that found bugs: a false progress notification to a watcher overtaken by a compaction, and a compaction that
 * looped while a hash was being computed.
 */
const BUG_SEEDS = [3, 7];

function simulateSeed(seed: number, seconds?: number): Promise<SimulationResult> {
  const options = { seed, digest: nodeDigest(), turn };
  return simulate(seconds === undefined ? options : { ...options, seconds });
}

test("a member keeps its guarantees under crashes, full disks, failed fsyncs and flipped bits", async () => {
  let keys = 0;
  for (const seed of [...BUG_SEEDS, ...Array.from({ length: runs }, (_, n) => first + n)]) {
    const { violations, auditedKeys } = await simulateSeed(seed);
    keys += auditedKeys;
    assert.deepEqual(violations, [], `npm run sim -- --seed ${seed}`);
  }
  assert.ok(keys > 0, "responses were compared with the audit log");
});

test("the same seed gives the same history", async () => {
  const histories = new Set<string>();
  for (let n = 0; n < (IS_LONG_FORM ? 3 : 2); n++) histories.add((await simulateSeed(5, 4)).fingerprint);
  assert.equal(histories.size, 1);
});
