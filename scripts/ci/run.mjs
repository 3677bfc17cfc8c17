// `.ci/run`: installs the npm packages, builds, and runs the named stages or all of them. It is JavaScript because it
// runs before the build, and until then it may import only from Node and from this folder.
import { spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { rmSync, statSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { runStage, stopSteps, summary } from "./runner.mjs";
import { casesStage, stages } from "./stages.mjs";

const describe = ({ name, about, needs }) =>
  `  ${name.padEnd(13)}${about}${needs === "" ? "" : `\n${" ".repeat(15)}needs ${needs}`}`;
const USAGE = `.ci/run [STAGE...] [options]   runs the named stages of continuous integration, or all

${stages(1).map(describe).join("\n")}

  --changed    runs the stages that the changed paths need, and their interop cases in full form
  --base REF   what --changed compares with (the upstream branch, or else main)
  --dry-run    only prints what would run; with --changed, it builds first
  --seed N     the first seed of the random tests (1); "new" draws one

Each stage installs the Debian packages and builds the programs that it needs. After a failure the other steps still run.
The exit code is 1 if a stage failed, or if one that you named could not run on this host.`;

function refuse(problem) {
  console.error(`${problem}\n\n${USAGE}`);
  process.exit(2);
}

function readCommandLine() {
  const options = {
    seed: { type: "string", default: "1" },
    changed: { type: "boolean" },
    base: { type: "string" },
    "dry-run": { type: "boolean" },
    help: { type: "boolean", short: "h" },
  };
  try {
    return parseArgs({ options, allowPositionals: true });
  } catch (error) {
    return refuse(error.message);
  }
}

/** `npm ci` also builds. It is repeated only when the installed packages are older than the lock file. */
function install() {
  const modified = (path) => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const isInstalled = modified("node_modules/.package-lock.json") > modified("package-lock.json");
  // A dry run must not delete the packages that are there.
  const keepsPackages = isInstalled || (values["dry-run"] && modified("node_modules/typescript") > 0);
  const command = keepsPackages ? "npm run --silent build" : "npm ci --no-audit --no-fund";
  console.log(`== ${command}`);
  if (spawnSync(command, { shell: true, stdio: "inherit" }).status === 0) return;
  console.error(`No stage can run, because this command failed: ${command}`);
  process.exit(1);
}

/** Returns the stages that the changed paths need, and those that are named. */
async function stagesOfChange() {
  const { changedPaths, planFor } = await import("../../dist/scripts/check/changed.js");
  const { allCases } = await import("../../dist/interop/catalog.js");
  const hasUpstream = spawnSync("git", ["rev-parse", "@{upstream}"]).status === 0;
  const base = values.base ?? (hasUpstream ? "@{upstream}" : "main");
  let paths;
  try {
    paths = changedPaths(base);
  } catch (error) {
    refuse(`${error.message.trim()}\nName a commit to compare with in --base.`);
  }
  const plan = planFor(paths, all, await allCases());
  console.log(`paths changed since ${base}: ${paths.length}`);
  for (const command of plan.byHand) console.log(`not included, because it takes long: ${command}`);
  const chosen = all.filter(({ name }) => plan.stages.includes(name) || names.includes(name));
  return plan.files.length === 0 ? chosen : [...chosen, casesStage(plan.files, seed)];
}

const { values, positionals: names } = readCommandLine();
if (values.help) {
  console.log(USAGE);
  process.exit(0);
}
if (!/^(new|[1-9]\d{0,8})$/.test(values.seed)) refuse('--seed must be a positive integer, or "new".');
const seed = values.seed === "new" ? randomInt(2, 1e9) : Number(values.seed);
const all = stages(seed);
const unknown = names.find((name) => !all.some((stage) => stage.name === name));
if (unknown !== undefined) refuse(`There is no stage "${unknown}".`);
if (values.base !== undefined && !values.changed) refuse("--base needs --changed.");

process.chdir(fileURLToPath(new URL("../..", import.meta.url)));
if (seed !== 1) console.log(`seed ${seed}`);
// The cases declare what they cover, so even a dry run of --changed needs the build.
if (values.changed || !values["dry-run"]) install();
const chosen = values.changed
  ? await stagesOfChange()
  : all.filter(({ name }) => names.length === 0 || names.includes(name));
if (values["dry-run"]) {
  for (const { name, steps } of chosen)
    for (const step of steps.flat()) console.log(`${name.padEnd(13)}${step}`);
  process.exit(0);
}
// The stages of one run share one build of the release; see test/framework/process/release.ts.
process.env.CAIRN_RELEASE_DIR = `${process.cwd()}/.cache/release-${process.pid}`;
process.on("exit", () => rmSync(process.env.CAIRN_RELEASE_DIR, { recursive: true, force: true }));
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => stopSteps(signal));
const results = [];
const kept = new (await import("../../dist/scripts/check/results.js")).Results();
for (const stage of chosen) {
  const result = await runStage(stage, console.log);
  results.push(result);
  kept.set(`stage-${stage.name}`, { ...result, step: stage.name, seed: `${seed}` });
}
console.log(summary(results).join("\n"));
const isFailure = ({ outcome }) => outcome === "FAILED" || (outcome === "not run" && names.length > 0);
process.exitCode = results.some(isFailure) ? 1 : 0;
