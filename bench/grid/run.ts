// Runs the grid of degraded members on Cairn and etcd, saves each result, and draws the pictures. It must never compare
// results that were measured with different settings. The last line is `N passed, N failed, N known failures`, in cells.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { errorText } from "../../src/base/error-text.ts";
import { Cgroup } from "../../test/framework/cgroup.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { withDegradedDisk } from "../../test/framework/degraded-disk.ts";
import { CGROUPS, LOOP_DEVICES, programs, ROOT, requireNeeds } from "../../test/framework/needs.ts";
import { makeRunDir, outputDir } from "../../test/framework/paths.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { runTask } from "../../test/framework/process/sandbox.ts";
import { realEtcd, type ServerCommand } from "../../test/framework/server.ts";
import { drawBars } from "./bars.ts";
import {
  type Cell,
  type Comparison,
  cellsOf,
  type Degree,
  nameOf,
  type Outcome,
  RESOURCES,
  type Resource,
  type Settings,
  SIDES,
  type Side,
  TIMES,
  VICTIMS,
} from "./cells.ts";
import { drawHeatMap } from "./heat-map.ts";
import type { Task } from "./measure.ts";
import { RECOVERY_SECONDS_MAX } from "./recovery.ts";
import { judge, KNOWN_FAILURES, type Verdict } from "./verdict.ts";

const USAGE = `npm run campaign -- grid [CELLS...] [OPTIONS]

Degrades members of a Cairn cluster and of an etcd cluster in the same way. A cell fails if Cairn loses a write, does not recover
when the fault ends, or has no valid result. It also fails if, twice in a row, Cairn's longest gap in writes or delay of
events is worse than etcd's by a factor of two and by three seconds, unless that is a known failure. The exit code is then
1. Measuring needs root.

A cell is named RESOURCE-DEGREE-PLACE-DEATH, such as fsync-700-two-kill. PLACE is leader, follower, two (the leader and a
follower) or all, and DEATH is alive or kill. Each argument selects the cells that have all of its words: "cpu hung-kill"
selects all CPU limits, and all hung disks with a kill. By default all cells run.

  --fsync LIST      mean milliseconds per fsync, or hung (80,700,1500,hung)
  --reads LIST      disk reads per second with an empty page cache, or hung (100,20,5,hung)
  --cpu LIST        CPU limits in thousandths of a core (100,30,10,3)
  --seconds N       the duration of the fault; a gap in writes at its end is followed for as long again (25)
  --warm-up N       seconds of load before the fault (3)
  --rate N          writes per second through all members together (6)
  --kill-after N    seconds from the start of the fault to the kill -9 (5)
  --victim ROLE     leader, follower (a healthy one if there is one), degraded (a follower if one is degraded), or
                    auto: the leader, but a follower where only the leader is degraded (auto)
  --parallel N      cells that run at the same time (5)
  --bin DIR         the folder of Cairn's binaries (bin)
  --measure SIDE    both, cairn, etcd or none; the rest comes from saved results with the same settings (both)
  --failed          selects only the cells that have not passed according to the saved results, including known failures
  --results DIR     the folder for each cell's JSON and logs (.cache/grid)
  --pictures DIR    the folder for grid.svg and grid-bars.svg, which show all saved results (that of --results)`;

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    fsync: { type: "string", default: "80,700,1500,hung" },
    reads: { type: "string", default: "100,20,5,hung" },
    cpu: { type: "string", default: "100,30,10,3" },
    seconds: { type: "string", default: "25" },
    "warm-up": { type: "string", default: "3" },
    rate: { type: "string", default: "6" },
    "kill-after": { type: "string", default: "5" },
    victim: { type: "string", default: "auto" },
    parallel: { type: "string", default: "5" },
    bin: { type: "string" },
    measure: { type: "string", default: "both" },
    failed: { type: "boolean", default: false },
    results: { type: "string", default: join(outputDir, "grid") },
    pictures: { type: "string" },
  },
});

const SETUP_SECONDS_MAX = 180;
/** Starting and filling a cluster takes the most CPU time, so two cells never begin at once. */
const STAGGER_MILLIS = 4000;
const LABELS: Readonly<Record<Verdict["kind"], string>> = {
  passed: "ok",
  known: "known",
  slow: "SLOW",
  broken: "FAIL",
};

function countOf(option: keyof typeof values, text = `${values[option]}`): number {
  return /^[1-9]\d*$/.test(text)
    ? Number(text)
    : refuse(USAGE, `--${option}: "${text}" is not a positive integer.`);
}

function choiceOf<const T extends string>(option: keyof typeof values, choices: readonly T[]): T {
  return (
    choices.find((each) => each === values[option]) ??
    refuse(USAGE, `--${option} must be one of ${choices.join(", ")}.`)
  );
}

function degreesOf(resource: Resource): Degree[] {
  const texts = [...new Set(values[resource].split(","))];
  return texts.map((text) => (text === "hung" && resource !== "cpu" ? text : countOf(resource, text)));
}

function matches(cell: Cell, pattern: string): boolean {
  return pattern.split("-").every((word) => nameOf(cell).split("-").includes(word));
}

const settings: Settings = {
  seconds: countOf("seconds"),
  killAfterSeconds: countOf("kill-after"),
  warmUpSeconds: countOf("warm-up"),
  victim: choiceOf("victim", VICTIMS),
  writesPerSecond: countOf("rate"),
};
const parallel = countOf("parallel");
const measured = choiceOf("measure", ["both", ...SIDES, "none"]);
const sides = SIDES.filter((side) => measured === "both" || measured === side);
const cairnProgram = values.bin === undefined ? ownProgram("etcd") : resolve(values.bin, "etcd");
const grid = RESOURCES.flatMap((resource) =>
  degreesOf(resource).flatMap((degree) => cellsOf(resource, degree)),
);
if (settings.killAfterSeconds >= settings.seconds) refuse(USAGE, "--kill-after must be less than --seconds.");
if (!existsSync(cairnProgram)) refuse(USAGE, `${cairnProgram} does not exist.`);
for (const pattern of positionals)
  if (!grid.some((cell) => matches(cell, pattern))) refuse(USAGE, `No cell matches "${pattern}".`);

const folderOf = (cell: Cell): string => resolve(values.results, nameOf(cell));

function readOutcome(cell: Cell, side: Side): Outcome {
  const file = join(folderOf(cell), `${side}.json`);
  if (!existsSync(file)) return { error: "it has not been measured" };
  const saved = JSON.parse(readFileSync(file, "utf8")) as { settings: Settings; outcome: Outcome };
  if (isDeepStrictEqual(saved.settings, settings)) return saved.outcome;
  return { error: `it was measured with other settings: ${JSON.stringify(saved.settings)}` };
}

function compare(cell: Cell): Comparison {
  return { cell, cairn: readOutcome(cell, "cairn"), etcd: readOutcome(cell, "etcd") };
}

async function commandOf(cell: Cell, side: Side): Promise<ServerCommand> {
  const command = side === "etcd" ? await realEtcd() : { label: side, argv: [cairnProgram] };
  return cell.resource === "fsync" ? withDegradedDisk(command) : command;
}

async function measure(cell: Cell, side: Side): Promise<void> {
  mkdirSync(folderOf(cell), { recursive: true });
  const cgroups = [1, 2, 3].map(() => Cgroup.temporary("cpu", "memory", "blkio"));
  const task: Task = {
    cell,
    settings,
    command: await commandOf(cell, side),
    dir: makeRunDir("grid"),
    cgroups: cgroups.map(({ directories }) => directories),
    logPrefix: join(folderOf(cell), `${side}-`),
  };
  const timeoutMs =
    1000 * (SETUP_SECONDS_MAX + settings.warmUpSeconds + 2 * settings.seconds + RECOVERY_SECONDS_MAX);
  const outcome = await runTask<Outcome>("dist/bench/grid/measure.js", "measure", task, { timeoutMs }).catch(
    (error) => ({ error: errorText(error) }),
  );
  await Promise.all(cgroups.map((cgroup) => cgroup.remove()));
  const saved = { cell, settings, date: new Date(), outcome };
  writeFileSync(join(folderOf(cell), `${side}.json`), `${JSON.stringify(saved, null, 2)}\n`);
}

function report(comparison: Comparison): void {
  const { kind, problems } = judge(comparison);
  const figures = SIDES.map((side) => {
    const outcome = comparison[side];
    if ("error" in outcome) return `${side} has no result`;
    const times = TIMES.map(([time]) => (outcome[time] === 0 ? "-" : outcome[time].toFixed(1)));
    const recovery = "error" in outcome.recovery ? "never" : outcome.recovery.seconds.toFixed(1);
    return side + [...times, `${outcome.terms}`, recovery].map((figure) => figure.padStart(6)).join("");
  });
  console.log(`${LABELS[kind].padEnd(5)} ${nameOf(comparison.cell).padEnd(27)}${figures.join("    ")}`);
  for (const problem of problems) console.log(`       ${problem}`);
}

async function measureAll(cells: readonly Cell[]): Promise<void> {
  await requireNeeds([ROOT, CGROUPS, LOOP_DEVICES, ...programs("setpriv")]);
  // Builds the Go programs now, because a build would disturb the cells that run.
  for (const cell of cells) for (const side of sides) await commandOf(cell, side);
  const running = new Set<Promise<void>>();
  for (const cell of cells) {
    if (running.size >= parallel) await Promise.race(running);
    const done: Promise<void> = Promise.all(sides.map((side) => measure(cell, side))).then(() => {
      running.delete(done);
      report(compare(cell));
    });
    running.add(done);
    await delay(STAGGER_MILLIS);
  }
  await Promise.all(running);
}

await runProgram(async () => {
  const kindOf = (cell: Cell): Verdict["kind"] => judge(compare(cell)).kind;
  const cells = grid
    .filter((cell) => positionals.length === 0 || positionals.some((pattern) => matches(cell, pattern)))
    .filter((cell) => !values.failed || kindOf(cell) !== "passed");
  mkdirSync(values.results, { recursive: true });
  console.log(
    "The columns are the gap in writes, the delay of events on healthy and on degraded members, new terms, and the time to recover.",
  );
  const cellsThatAre = (...kinds: Verdict["kind"][]) => cells.filter((cell) => kinds.includes(kindOf(cell)));
  if (sides.length === 0) for (const cell of cells) report(compare(cell));
  else await measureAll(cells);

  const [pictures, comparisons] = [values.pictures ?? values.results, grid.map(compare)];
  writeFileSync(join(pictures, "grid.svg"), drawHeatMap(comparisons, settings));
  writeFileSync(join(pictures, "grid-bars.svg"), drawBars(comparisons));
  console.log(`The pictures are in ${pictures}.`);
  const [passed, failed] = [cellsThatAre("passed"), cellsThatAre("slow", "broken")];
  for (const name of passed.map(nameOf).filter((each) => KNOWN_FAILURES.has(each)))
    console.log(
      `The known failure ${name} has passed. If it keeps passing, remove it in bench/grid/verdict.ts.`,
    );
  console.log(
    `${passed.length} passed, ${failed.length} failed, ${cellsThatAre("known").length} known failures`,
  );
  process.exitCode = failed.length > 0 ? 1 : 0;
});
