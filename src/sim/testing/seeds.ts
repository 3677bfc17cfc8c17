// Runs a generated test once for each seed, and names the seed that fails.
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../random.ts";

/** FUZZ_SEED sets the first seed. */
export async function forEachSeed(
  runs: Parameters<typeof fuzzRuns>[0],
  run: (random: SeededRandom, seed: number) => void | Promise<void>,
): Promise<void> {
  const first = Number(process.env["FUZZ_SEED"] ?? 1);
  for (let seed = first; seed < first + fuzzRuns(runs); seed++) {
    try {
      await run(new SeededRandom(seed), seed);
    } catch (cause) {
      throw new Error(`repeat this failure with FUZZ_SEED=${seed} FUZZ_RUNS=1`, { cause });
    }
  }
}
