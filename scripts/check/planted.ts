// Tests the simulation itself: plants one known bug at a time (planted-bugs.ts) in a copy of the built program, and
// runs seeds of clusters until one fails. Prints a table row for each bug. Fails when a bug was not found.

import { type ChildProcess, execFile } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { readCommandLine } from "../../interop/lib/command-line.ts";
import { PLANTED_BUGS, type PlantedBug } from "./planted-bugs.ts";

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
/**
 * The rarest bug appears only if a follower and the leader both lose power during one fsync, which takes many seeds.
 */
const SEEDS_MAX = 600;
const SEEDS_AT_ONCE = 20;

const USAGE = `node dist/scripts/check/planted.js [options]   checks that the simulation finds each planted bug

  --seeds N     the most seeds to try for each bug (${SEEDS_MAX})
  --only WORDS  only the bugs whose names contain the words`;

const { values } = readCommandLine(USAGE, {
  options: { seeds: { type: "string" }, only: { type: "string" } },
});

function copyOfTheBuild(): string {
  const directory = mkdtempSync(join(tmpdir(), "planted-"));
  cpSync(join(ROOT, "dist"), join(directory, "dist"), { recursive: true });
  cpSync(join(ROOT, "package.json"), join(directory, "package.json"));
  symlinkSync(join(ROOT, "node_modules"), join(directory, "node_modules"));
  return directory;
}

/** Plants the bug, and returns true if the simulation finds it. */
async function plant(directory: string, bug: PlantedBug, seeds: number): Promise<boolean> {
  const path = join(directory, "dist/src", bug.file);
  const original = readFileSync(path, "utf8");
  if (original.split(bug.from).length !== 2)
    throw new Error(`${bug.file} does not contain exactly once: ${bug.from}`);
  writeFileSync(
    path,
    original.replace(bug.from, () => bug.to),
  );
  let found: Found | undefined;
  let run = 0;
  for (; found === undefined && run < seeds; run += SEEDS_AT_ONCE)
    found = await search(directory, bug, run + 1);
  writeFileSync(path, original);
  const columns = [
    bug.name,
    `\`src/${bug.file.replace(/js$/, "ts")}\``,
    `${found?.failed ?? 0} of ${run}`,
    found?.seed ?? "-",
    `\`${found?.message ?? "nothing"}\``,
  ];
  console.log(`| ${columns.join(" | ")} |`);
  return found !== undefined;
}

type Found = { readonly failed: string; readonly seed: string; readonly message: string };

/** The process that runs the current seeds. */
let child: ChildProcess | undefined;

/** Runs SEEDS_AT_ONCE seeds, beginning with `from`. */
async function search(directory: string, bug: PlantedBug, from: number): Promise<Found | undefined> {
  const options = { members: 3, seed: from, seeds: SEEDS_AT_ONCE };
  const arguments_ = Object.entries(options).flatMap(([name, value]) => [`--${name}`, `${value}`]);
  if (bug.journal) arguments_.push("--journal");
  if (bug.damage) arguments_.push("--damage");
  const command = [join(directory, "dist/scripts/check/sim.js"), ...arguments_];
  const stdout = await new Promise<string>((resolve) => {
    // The output is parsed; the exit code is not needed.
    child = execFile(process.execPath, command, { maxBuffer: 64 << 20 }, (_error, text) => resolve(text));
  });
  const [, seed, message] = /^ {2}replay: .*--seed (\d+)\n {2}(.*)$/m.exec(stdout) ?? [];
  if (seed === undefined || message === undefined) return undefined;
  const failed = /, (\d+) failed$/m.exec(stdout.slice(stdout.lastIndexOf("passed")))?.[1] ?? "some";
  return { failed, seed, message: message.slice(0, 110).replaceAll("|", "/") };
}

const seeds = Number(values.seeds ?? SEEDS_MAX);
const only = values.only ?? "";
const directory = copyOfTheBuild();
for (const signal of ["SIGINT", "SIGTERM"])
  process.once(signal, () => {
    child?.kill();
    rmSync(directory, { recursive: true });
    process.exit(1);
  });
let missed = 0;
console.log("| Planted bug | File | Failed | Seed | Message |\n|---|---|---|---|---|");
for (const bug of PLANTED_BUGS.filter(({ name }) => name.includes(only)))
  if (!(await plant(directory, bug, seeds))) missed++;
rmSync(directory, { recursive: true });
console.log(`${missed} not found`);
process.exitCode = missed > 0 ? 1 : 0;
