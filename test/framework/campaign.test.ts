// Goal: the loop of the campaigns runs the chosen seeds, survives any trial, and never passes by mistake. Method: run a
// toy campaign as a program, and compare its whole output, without durations, and its exit code.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { shellWords } from "../../src/base/shell.ts";
import { moduleUrl } from "../../src/node/process/module-url.ts";
import { runCommand } from "./process/command.ts";

const COMMAND = "npm run campaign -- toy";
const TOY = shellWords([
  process.execPath,
  fileURLToPath(moduleUrl("./testing/toy-campaign.ts", import.meta.url)),
]);

/** Returns the lines of the output, and then the exit code. `options` is read by a shell. */
async function toy(options: string): Promise<(string | number)[]> {
  const { stdout, code } = await runCommand(["sh", "-c", `exec ${TOY} ${options}`]);
  return [
    ...stdout
      .replace(/ \(\d+\.\d s\)$/gm, " (s)")
      .split("\n")
      .filter(Boolean),
    code,
  ];
}

test("a failed trial does not end the others, and its replay command repeats only that trial", async () => {
  const replay = "'--trials=throws,has a problem,passes' --seed 5 --seeds 1";
  const failure = [
    "FAILED  seed 5: has a problem (s)",
    "        two",
    "        lines",
    "        a note",
    `        replay: ${COMMAND} ${replay}`,
  ];
  assert.deepEqual(await toy("--seed 4 --trials 'throws,has a problem,passes' --minutes 9 --match s\\|m"), [
    "FAILED  seed 4: throws (s)",
    "        thrown",
    `        replay: ${COMMAND} ${replay.replace("5", "4")}`,
    ...failure,
    "ok      seed 6: passes (s)",
    "1 passed, 2 failed",
    1,
  ]);
  assert.deepEqual(await toy(replay), [...failure, "0 passed, 1 failed", 1]);
});

test("a trial that hangs fails, and its processes are killed", async () => {
  assert.deepEqual(await toy("--each --trials hangs,passes --limit 0.0001"), [
    "FAILED  seed 1: hangs (s)",
    "        timed out after 0.0001 minutes",
    `        replay: ${COMMAND} --trials=hangs,passes --each --limit=0.0001 --seed 1 --seeds 1`,
    "ok      seed 2: passes (s)",
    "the child got SIGKILL",
    "1 passed, 1 failed",
    1,
  ]);
});

test("the processes that a passed trial leaves are killed", async () => {
  assert.deepEqual(await toy("--each --trials 'leaves a child'"), [
    "ok      seed 1: leaves a child (s)",
    "the child got SIGKILL",
    "1 passed, 0 failed",
    0,
  ]);
});

test("an exception outside a trial's promise, or in the summary, fails the run as a whole", async () => {
  const options = "--each --trials 'throws elsewhere,spoils the summary'";
  const failure = (text: string): string[] => [
    "FAILED  the run as a whole (s)",
    `        ${text}`,
    `        replay: ${COMMAND} ${options}`,
  ];
  assert.deepEqual(await toy(options), [
    ...failure("stray"),
    "ok      seed 1: throws elsewhere (s)",
    "ok      seed 2: spoils the summary (s)",
    "        spoilt",
    ...failure("1 of 2 is spoilt"),
    "2 passed, 2 failed",
    1,
  ]);
});

test("no trial starts after --minutes", async () => {
  assert.deepEqual(await toy("--trials 'takes a minute' --seeds 5 --minutes 2"), [
    "ok      seed 1: takes a minute (s)",
    "ok      seed 2: takes a minute (s)",
    "3 trials were not started in time.",
    "2 passed, 0 failed",
    0,
  ]);
});

test("--jobs limits the concurrent trials, and a trial that needs all CPUs runs alone at the end", async () => {
  const lines = await toy("--each --trials alone,alone,counts,counts,counts --jobs 2");
  const counts = lines.flatMap((line) => /(\d) running/.exec(String(line))?.[1] ?? []).map(Number);
  assert.equal(Math.max(...counts), 2);
  assert.deepEqual(lines.slice(-6), [
    ...[1, 2].flatMap((seed) => [`ok      seed ${seed}: alone (s)`, "        1 running"]),
    "5 passed, 0 failed",
    0,
  ]);
});

test("--seeds counts the seeds that match, and a list of kinds is taken once from any seed", async () => {
  assert.deepEqual(await toy("--list --trials a,b,c --match b --seeds 2"), ["seed 2: b", "seed 5: b", 0]);
  assert.deepEqual(await toy("--list --trials a,b,c --match 'a|c' --each --seed 6"), [
    "seed 6: c",
    "seed 7: a",
    0,
  ]);
});

test("a run without a trial fails, and a wrong number is refused", async () => {
  assert.deepEqual((await toy("--match nothing")).slice(-2), ["0 passed, 1 failed", 1]);
  for (const options of ["--seeds 0", "--jobs many"]) assert.deepEqual(await toy(options), [2]);
});

test("a batch runs the chosen seeds and no more, and may narrow its replay command", async () => {
  const own = `${COMMAND} '--trials=throws,passes,narrows its seeds' --batch=10`;
  assert.deepEqual(await toy("--trials 'throws,passes,narrows its seeds' --batch 10 --seeds 25"), [
    "FAILED  seeds 1 to 10: throws (s)",
    "        thrown",
    `        replay: ${own} --seed 1 --seeds 10`,
    "ok      seeds 11 to 20: passes (s)",
    "FAILED  seeds 21 to 25: narrows its seeds (s)",
    "        narrowed",
    `        replay: ${own} --seed 99 --seeds 2`,
    "1 passed, 2 failed",
    1,
  ]);
});
