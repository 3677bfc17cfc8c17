// `npm run operator-errors`: runs the procedures of docs/recovery.md with one seeded mistake each. The last line is
// `N passed, N failed`.

import { errorText } from "../../src/base/error-text.ts";
import { readCommandLine } from "../lib/command-line.ts";
import { runProgram } from "../lib/process/run-program.ts";
import { runTrial, trialOf } from "./trial.ts";

const USAGE = `npm run operator-errors -- [SEED...] [options]   runs these seeds, or a range

  --seed N   the first seed (1)
  --runs N   the number of seeds (500)
  --jobs N   the number of concurrent runs (8); most of a run is spent waiting for elections
  --verbose  prints the output of every command
  --list     prints what each seed does

It needs mount namespaces. Running a step without sudo needs root.`;

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    seed: { type: "string", default: "1" },
    runs: { type: "string", default: "500" },
    jobs: { type: "string", default: "8" },
    verbose: { type: "boolean", default: false },
    list: { type: "boolean", default: false },
  },
});

await runProgram(async () => {
  const range = Array.from({ length: Number(values.runs) }, (_, n) => Number(values.seed) + n);
  const seeds = positionals.length > 0 ? positionals.map(Number) : range;
  if (values.list) return console.log(seeds.map((seed) => `${seed} ${trialOf(seed).name}`).join("\n"));
  const endings = new Map<string, number>();
  const failed: number[] = [];
  const queue = seeds.values();
  const work = async (): Promise<void> => {
    for (const seed of queue) {
      const trial = trialOf(seed);
      try {
        const ending = await runTrial(trial, values.verbose ? console.log : undefined);
        endings.set(ending, (endings.get(ending) ?? 0) + 1);
        console.log(`ok ${seed} ${trial.name} → ${ending}`);
      } catch (error) {
        failed.push(seed);
        console.log(`FAIL ${seed} ${trial.name}\n${errorText(error).replace(/^/gm, "    ")}`);
      }
    }
  };
  await Promise.all(Array.from({ length: Number(values.jobs) }, work));
  for (const [ending, count] of endings) console.log(`${ending}: ${count}`);
  if (failed.length > 0) console.log(`To repeat: npm run operator-errors -- ${failed.join(" ")}`);
  console.log(`${seeds.length - failed.length} passed, ${failed.length} failed`);
  process.exitCode = failed.length > 0 ? 1 : 0;
});
