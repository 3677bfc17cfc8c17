// `.ci/run`: installs the npm packages, builds, and runs the named stages or all of them. It is JavaScript because it
// runs before the build, and it may import only from Node and from this folder.
import { spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { statSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { runStage, stopSteps, summary } from "./runner.mjs";
import { stages } from "./stages.mjs";

const describe = ({ name, about, needs }) =>
  `  ${name.padEnd(13)}${about}${needs === "" ? "" : `\n${" ".repeat(15)}needs ${needs}`}`;
const USAGE = `.ci/run [STAGE...] [--seed N]   runs the named stages of continuous integration, or all

${stages(1).map(describe).join("\n")}

  --seed N     the first seed of the random tests (1); "new" draws one

Each stage installs the Debian packages and builds the programs that it needs. After a failure the other steps still run.
The exit code is 1 if a stage failed, or if one that you named could not run on this host.`;

function refuse(problem) {
  console.error(`${problem}\n\n${USAGE}`);
  process.exit(2);
}

function readCommandLine() {
  const options = { seed: { type: "string", default: "1" }, help: { type: "boolean", short: "h" } };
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
  const command = isInstalled ? "npm run --silent build" : "npm ci --no-audit --no-fund";
  console.log(`== ${command}`);
  if (spawnSync(command, { shell: true, stdio: "inherit" }).status === 0) return;
  console.error(`No stage can run, because this command failed: ${command}`);
  process.exit(1);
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

process.chdir(fileURLToPath(new URL("../..", import.meta.url)));
if (seed !== 1) console.log(`seed ${seed}`);
install();
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => stopSteps(signal));
const results = [];
for (const stage of all)
  if (names.length === 0 || names.includes(stage.name)) results.push(await runStage(stage, console.log));
console.log(summary(results).join("\n"));
const isFailure = ({ outcome }) => outcome === "FAILED" || (outcome === "not run" && names.length > 0);
process.exitCode = results.some(isFailure) ? 1 : 0;
