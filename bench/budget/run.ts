// `npm run budget`: counts what the common operations cost, and fails if a count exceeds budget.json (decision 370).
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { projectRoot } from "../../test/framework/paths.ts";
import { measureFiles } from "./files.ts";
import { unexplainedCommit } from "./history.ts";
import { measure } from "./measure.ts";
import { copyProgram, WASTE, type Waste } from "./program.ts";
import { type Budget, explain, judge, table } from "./verdict.ts";

const FILE = "bench/budget/budget.json";
const HOW_TO_UPDATE = 'run `npm run budget -- --update`, and commit the file with a line "Budget: REASON"';

const USAGE = `npm run budget -- [options]   fails if an operation costs 5 % more than ${FILE} allows

  --update   writes the measured counts into that file; its commit needs a line "Budget: REASON"
  --planted  checks that the budget fails with each of: ${WASTE.map(({ name }) => name).join(", ")}

It needs Linux, strace and Go.`;

const { values } = readCommandLine(USAGE, {
  options: { update: { type: "boolean" }, planted: { type: "boolean" } },
});
if (values.update && values.planted) refuse(USAGE, "--update and --planted exclude each other");
if (spawnSync("strace", ["-V"]).status !== 0)
  refuse(USAGE, "strace is missing: install it and put it on PATH");

/** Measures the build, and prints how it compares with the budget. */
async function compare(waste?: Waste) {
  const budget = JSON.parse(readFileSync(join(projectRoot, FILE), "utf8")) as Budget;
  // No time is measured, so the data may be on a memory file system.
  const directory = mkdtempSync(join(tmpdir(), "cairn-budget-"));
  try {
    const program = copyProgram(directory, waste);
    const measured = { ...(await measure(program, directory)), ...(await measureFiles(program, directory)) };
    const verdicts = judge(budget, measured);
    console.log(`${table(verdicts)}\n`);
    for (const verdict of verdicts)
      if (verdict.outcome !== "ok" && !values.update) console.log(explain(verdict, budget, measured));
    return { measured, verdicts };
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Returns whether each check has passed. */
async function check(): Promise<boolean[]> {
  const outcomes = (await compare()).verdicts.map(({ outcome }) => outcome);
  if (outcomes.includes("FAILED")) console.log(`If the cost is intended, ${HOW_TO_UPDATE}.`);
  else if (outcomes.includes("lower")) console.log(`To keep the gain, ${HOW_TO_UPDATE}.`);
  const commit = unexplainedCommit(projectRoot, FILE);
  if (commit !== undefined)
    console.log(`FAILED "${commit}" changes ${FILE}: add a line "Budget: REASON" to its message`);
  return [...outcomes.map((outcome) => outcome !== "FAILED"), commit === undefined];
}

async function checkPlanted(): Promise<boolean[]> {
  const results: boolean[] = [];
  for (const waste of WASTE) {
    console.log(`With ${waste.name}:`);
    const { verdicts } = await compare(waste);
    const isFound = verdicts
      .filter(({ operation, count }) => operation.startsWith("update") && count === waste.grows)
      .every(({ outcome }) => outcome === "FAILED");
    console.log(`The budget ${isFound ? "notices" : "does NOT notice"} ${waste.name}.\n`);
    results.push(isFound);
  }
  return results;
}

if (values.update) {
  writeFileSync(join(projectRoot, FILE), `${JSON.stringify((await compare()).measured, undefined, 2)}\n`);
  console.log(`Wrote ${FILE}. Commit it with a line "Budget: REASON".`);
} else {
  const results = values.planted ? await checkPlanted() : await check();
  const failed = results.filter((hasPassed) => !hasPassed).length;
  console.log(`${results.length - failed} passed, ${failed} failed`);
  process.exitCode = failed > 0 ? 1 : 0;
}
