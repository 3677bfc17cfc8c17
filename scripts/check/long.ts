// `npm run long`: runs the parts of long-parts.ts, and keeps each step's result and output outside the repository. A
// failed step must not keep the others from running, and a result of other code must never spare a step.
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { cacheDir, projectRoot } from "../../test/framework/paths.ts";
import { PARTS, type Part } from "./long-parts.ts";

const USAGE = `npm run long -- [PART...] [options]   runs these parts, those that are "nightly" or "weekly", or all

  --list         prints the steps of the parts
  --json         prints the parts, for a workflow
  --report       prints a table of their latest results
  --again        also runs the steps that have passed on this commit; by default, a run resumes
  --seed N       the first seed of the random steps (derived from the commit)
  --results DIR  where results and output are kept (${join(cacheDir, "long")})

The parts are: ${PARTS.map(({ name }) => name).join(", ")}.

All of them take most of a day, on the Node that the executable ships. Nothing may be skipped:
".ci/tools long" installs what they need. The last line is "N passed, N failed", counted in steps.`;

type Result = { step: string; commit: string; seed: string; hasPassed: boolean; seconds: number };

const { values, positionals: names } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    list: { type: "boolean" },
    json: { type: "boolean" },
    report: { type: "boolean" },
    again: { type: "boolean" },
    seed: { type: "string" },
    results: { type: "string", default: join(cacheDir, "long") },
  },
});
if (!/^\d+$/.test(values.seed ?? "1")) refuse(USAGE, "--seed must be a number.");
const results = resolve(values.results);
const pathOf = ({ name }: Part, at: number): string => join(results, `${name}-${at + 1}`);

function resultOf(part: Part, at: number): Result | undefined {
  const path = `${pathOf(part, at)}.json`;
  const result: Result | undefined = existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : undefined;
  return result?.step === part.steps[at] ? result : undefined;
}

function rowOf(part: Part): string {
  const { name, schedule, steps } = part;
  const known = steps.flatMap((_, at) => resultOf(part, at) ?? []);
  if (known.length === 0) return `| \`${name}\` | ${schedule} | | not run | |`;
  const minutes = Math.ceil(known.reduce((sum, { seconds }) => sum + seconds, 0) / 60);
  const passed = known.length === steps.length ? "passed" : `${known.length} of ${steps.length} steps run`;
  const outcome = known.every(({ hasPassed }) => hasPassed) ? passed : "**failed**";
  const commits = [...new Set(known.map(({ commit }) => `\`${commit}\``))].join(", ");
  return `| \`${name}\` | ${schedule} | ${minutes} min | ${outcome} | ${commits} |`;
}

function passes(part: Part, at: number, commit: string): boolean {
  const [step, path, before] = [part.steps[at]!, pathOf(part, at), resultOf(part, at)];
  // A failed step gets the same seed again.
  const seed = values.seed ?? `${1 + Number.parseInt(commit.slice(0, 5), 16)}`;
  console.log(`\n== ${part.name}: ${step.replaceAll("$SEED", seed)}`);
  const isSame = before?.commit === commit && before.seed === seed && !commit.endsWith("-dirty");
  if (isSame && before.hasPassed && !values.again) {
    console.log("This step has already passed on this commit.");
    return true;
  }
  const began = performance.now();
  const { status } = spawnSync("bash", ["-o", "pipefail", "-c", `${step} 2>&1 | tee "$0.log"`, path], {
    stdio: "inherit",
    cwd: projectRoot,
    env: { ...process.env, CI: "true", SEED: seed },
  });
  const seconds = Math.round((performance.now() - began) / 1000);
  const result: Result = { step, commit, seed, hasPassed: status === 0, seconds };
  writeFileSync(`${path}.json`, JSON.stringify(result));
  return result.hasPassed;
}

function run(parts: readonly Part[]): void {
  mkdirSync(results, { recursive: true });
  const describe = ["describe", "--always", "--dirty", "--exclude=*"];
  const commit = execFileSync("git", describe, { cwd: projectRoot, encoding: "utf8" }).trim();
  const steps = parts.flatMap((part) => part.steps.map((_, at) => [part, at] as const));
  const failed = steps.filter(([part, at]) => !passes(part, at, commit));
  for (const [part, at] of failed) console.log(`FAILED: see ${pathOf(part, at)}.log`);
  console.log(`${steps.length - failed.length} passed, ${failed.length} failed`);
  process.exitCode = failed.length > 0 ? 1 : 0;
}

function partsNamed(word: string): Part[] {
  const found = PARTS.filter(({ name, schedule }) => word === name || word === schedule);
  return found.length > 0 ? found : refuse(USAGE, `There is no part "${word}".`);
}

const HEAD = "| Part | Schedule | Duration | Result | Commit |\n|---|---|---|---|---|";
const chosen = names.length === 0 ? PARTS : names.flatMap(partsNamed);
if (values.json) console.log(JSON.stringify(chosen.map(({ name, needsNodes }) => ({ name, needsNodes }))));
else if (values.report) console.log([HEAD, ...chosen.map(rowOf)].join("\n"));
else if (values.list) for (const { name, steps } of chosen) console.log([name, ...steps].join("\n  "));
else run(chosen);
