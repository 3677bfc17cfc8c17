// `npm run fuzz`: repeats the seeded tests (cluster faults, power losses, model tests), each round with new seeds. A
// failure prints the command that reproduces it. The last line is `N passed, N failed`.
import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { run } from "node:test";
import { readCommandLine } from "../../test/framework/command-line.ts";
import { failureText, selectTests, sourceOf } from "../check/test-files.ts";

const MINUTES_DEFAULT = 1;
/** The distance between the seeds of two rounds: more than the number of seeds that one file tries. */
const SEED_STEP = 10_000;
const SEED_MAX = 1_000_000_000;

const USAGE = `npm run fuzz -- [WORD...] [options]   repeats the seeded tests with new seeds

  WORD         selects test files, as in npm test
  --minutes N  duration (1)
  --seed S     the first seed (default: random)`;

const { values, positionals: filters } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: { minutes: { type: "string" }, seed: { type: "string" } },
});
const files = selectTests(filters, (file) =>
  /FUZZ_SEED|fuzz-runs|forEachSeed/.test(readFileSync(file, "utf8")),
);

type Round = { passed: number; failed: number };

/** Runs all files once. Their processes inherit the seed. */
function runRound(seed: number): Promise<Round> {
  process.env["FUZZ_SEED"] = String(seed);
  const round: Round = { passed: 0, failed: 0 };
  const stream = run({ files, concurrency: availableParallelism() });
  stream.on("test:pass", () => {
    round.passed++;
  });
  stream.on("test:fail", (event) => {
    round.failed++;
    console.log(
      `${failureText(event)}\n  replay: FUZZ_SEED=${seed} npm test -- ${sourceOf(event.file ?? "")}`,
    );
  });
  return new Promise((resolve) => {
    stream.on("end", () => resolve(round));
    stream.resume();
  });
}

const until = Date.now() + Number(values.minutes ?? MINUTES_DEFAULT) * 60_000;
let seed = values.seed === undefined ? Math.floor(Math.random() * SEED_MAX) : Number(values.seed);
let passed = 0;
let failed = 0;
console.log(`${files.length} seeded files, first seed ${seed}`);
for (let rounds = 0; rounds === 0 || Date.now() < until; rounds++, seed += SEED_STEP) {
  const round = await runRound(seed);
  passed += round.passed;
  failed += round.failed;
  console.log(`seed ${seed}: ${round.passed} passed, ${round.failed} failed`);
}
console.log(`${passed} passed, ${failed} failed`);
process.exitCode = failed > 0 || passed === 0 ? 1 : 0;
