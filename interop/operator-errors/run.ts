// `npm run campaign -- operator-errors`: runs the procedures of docs/recovery.md on seeded installations, half of them with one
// mistake. The last line is `N passed, N failed`.

import { errorText } from "../../src/base/error-text.ts";
import { readCommandLine } from "../../test/framework/command-line.ts";
import { PRIVATE_NETWORK, runInPrivateNetwork } from "../../test/framework/namespaces.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { generatedTrialOf, type Outcome, runTrial, trialOf } from "./trial.ts";

const USAGE = `npm run campaign -- operator-errors [SEED...] [options]   runs these seeds, or a range

  --seed N      the first seed (1)
  --runs N      the number of seeds (300)
  --match TEXT  runs only the seeds whose description matches this regular expression
  --jobs N      the number of concurrent runs (12); most of a run is spent waiting
  --loopback    uses one plain installation on loopback, and always a mistake
  --verbose     prints the output of every command
  --list        prints what each seed does

It needs root, iproute2, openssl and the package lists of Debian 12. With --loopback, mount namespaces are enough.`;

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    seed: { type: "string", default: "1" },
    runs: { type: "string", default: "300" },
    match: { type: "string", default: "" },
    loopback: { type: "boolean", default: false },
    jobs: { type: "string", default: "12" },
    verbose: { type: "boolean", default: false },
    list: { type: "boolean", default: false },
  },
});

function printCounts(title: string, items: readonly string[]): void {
  const counts = [...new Set(items)].map(
    (item) => [items.filter((each) => each === item).length, item] as const,
  );
  console.log(`${title}:`);
  for (const [count, item] of counts.sort(([a], [b]) => b - a))
    console.log(`${String(count).padStart(5)} ${item}`);
}

await runProgram(async () => {
  const range = Array.from({ length: Number(values.runs) }, (_, n) => Number(values.seed) + n);
  const trials = (positionals.length > 0 ? positionals.map(Number) : range)
    .map((seed) => ({ seed, ...(values.loopback ? trialOf : generatedTrialOf)(seed) }))
    .filter(({ name }) => new RegExp(values.match).test(name));
  if (values.list) return console.log(trials.map(({ seed, name }) => `${seed} ${name}`).join("\n"));
  if (!values.loopback && process.env[PRIVATE_NETWORK] === undefined) {
    // Nothing can be downloaded from the private network.
    for (const { fetch } of trials) await fetch?.();
    return await runInPrivateNetwork();
  }
  const outcomes: Outcome[] = [];
  const failed: number[] = [];
  const queue = trials.values();
  const work = async (): Promise<void> => {
    for (const trial of queue) {
      try {
        const outcome = await runTrial(trial, values.verbose ? console.log : undefined);
        outcomes.push(outcome);
        const refusals = outcome.refusals.map((reason) => ` [${reason}]`).join("");
        console.log(`ok ${trial.seed} ${trial.name} → ${outcome.ending}${refusals}`);
      } catch (error) {
        failed.push(trial.seed);
        console.log(`FAIL ${trial.seed} ${trial.name}\n${errorText(error).replace(/^/gm, "    ")}`);
      }
    }
  };
  await Promise.all(Array.from({ length: Number(values.jobs) }, work));
  printCounts(
    "Endings",
    outcomes.map(({ ending }) => ending),
  );
  const refused = outcomes.filter(({ refusals }) => refusals.length > 0);
  printCounts(
    `${refused.length} runs met a refusal`,
    refused.flatMap(({ refusals }) => [...new Set(refusals)]),
  );
  if (failed.length > 0)
    console.log(
      `To repeat: npm run campaign -- operator-errors ${values.loopback ? "--loopback " : ""}${failed.join(" ")}`,
    );
  console.log(`${outcomes.length} passed, ${failed.length} failed`);
  process.exitCode = failed.length > 0 ? 1 : 0;
});
