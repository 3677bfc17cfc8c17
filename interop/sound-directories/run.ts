// `npm run campaign -- sound-directories`: real servers write data directories from seeded histories, and Cairn must neither call
// one damaged nor read other keys from it. The last line is `N passed, N failed`, counted in directories.
import { mkdirSync, rmSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { makeRunDir, outputDir } from "../../test/framework/paths.ts";
import { freePort } from "../../test/framework/ports.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { copySparse, EVENTS, readSample, type Sample, sampleFolders } from "./corpus.ts";
import { writeHistory } from "./history.ts";
import { CHECKS, type Failure, judge } from "./judge.ts";
import { WRITERS } from "./writers.ts";

const USAGE = `npm run campaign -- sound-directories [options] [WORD...]

  --writers LIST    the servers that write (${WRITERS.join()})
  --directories N   for each of them; a history gives ten (250)
  --seed S          the seed of the first history; each further one takes the next (1)
  --jobs N          histories that run concurrently (4)
  --write FOLDER    only writes the directories, and keeps them there with their expected keys
  --judge FOLDER    judges those whose names contain one of the words, or all, without running etcd
  --checks LIST     ${CHECKS.join()}; "start" includes the import and the scrubber

etcd 3.4 needs the package lists of Debian 12. A failed directory is kept in .cache/failed/sound-directories.`;

const COMMAND = "npm run campaign -- sound-directories";
const HISTORY_DIRECTORIES = 10;
const PROBLEM_LENGTH_MAX = 600;

const { values, positionals: words } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    writers: { type: "string", default: WRITERS.join() },
    directories: { type: "string", default: "250" },
    seed: { type: "string", default: "1" },
    jobs: { type: "string", default: "4" },
    write: { type: "string" },
    judge: { type: "string" },
    checks: { type: "string", default: CHECKS.join() },
  },
});

function numberOf(option: "directories" | "seed" | "jobs"): number {
  return /^[1-9]\d*$/.test(values[option])
    ? Number(values[option])
    : refuse(USAGE, `--${option} must be a positive number.`);
}

function listOf<T extends string>(option: "writers" | "checks", known: readonly T[]): T[] {
  return values[option]
    .split(",")
    .map((name) => known.find((each) => each === name) ?? refuse(USAGE, `--${option} has no "${name}".`));
}

const [writers, checks] = [listOf("writers", WRITERS), listOf("checks", CHECKS)];
const results: { readonly sample: Omit<Sample, "expected">; readonly failures: readonly Failure[] }[] = [];
let failedHistories = 0;

function record(folder: string, failures: readonly Failure[]): void {
  const { expected: _, ...sample } = readSample(folder);
  results.push({ sample, failures });
  if (results.length % 50 === 0)
    console.log(`${results.length} directories after ${Math.round(process.uptime())} s`);
}

async function judgeSample(folder: string): Promise<void> {
  const failures = await judge(folder, checks);
  record(folder, failures);
  if (failures.length === 0) return;
  const name = basename(folder);
  const corpus = values.judge ?? join(outputDir, "failed/sound-directories");
  if (values.judge === undefined) await copySparse(folder, join(corpus, name));
  const lines = failures.map(({ check, problem }) => `    ${check}: ${problem.slice(0, PROBLEM_LENGTH_MAX)}`);
  console.log(`FAILED ${name}\n${lines.join("\n")}\n    repeat: ${COMMAND} --judge ${corpus} ${name}`);
}

async function writeAll(): Promise<void> {
  const corpus = values.write === undefined ? makeRunDir("corpus") : resolve(values.write);
  mkdirSync(corpus, { recursive: true });
  const total = numberOf("directories");
  const plans = Array.from({ length: Math.ceil(total / HISTORY_DIRECTORIES) }, (_, at) => ({
    seed: numberOf("seed") + at,
    directories: Math.min(HISTORY_DIRECTORIES, total - at * HISTORY_DIRECTORIES),
  }))
    .flatMap((plan) => writers.map((writer) => ({ ...plan, writer, corpus })))
    .values();
  const work = async (): Promise<void> => {
    const ports = [await freePort(), await freePort(), await freePort(), await freePort()];
    for (const plan of plans) {
      const folders = await writeHistory({ ...plan, ports }).catch((error: unknown) => {
        failedHistories++;
        const repeat = `${COMMAND} --writers ${plan.writer} --seed ${plan.seed} --directories ${plan.directories}`;
        console.log(
          `FAILED history ${plan.seed} of ${plan.writer}: ${errorText(error)}\n    repeat: ${repeat}`,
        );
        return [];
      });
      for (const folder of folders) {
        if (values.write !== undefined) record(folder, []);
        else await judgeSample(folder).finally(() => rmSync(folder, { recursive: true }));
      }
    }
  };
  await Promise.all(Array.from({ length: numberOf("jobs") }, work));
}

async function judgeAll(corpus: string): Promise<void> {
  const folders = sampleFolders(corpus)
    .filter((folder) => words.length === 0 || words.some((word) => basename(folder).includes(word)))
    .filter((folder) => writers.includes(readSample(folder).writer));
  if (folders.length === 0) refuse(USAGE, `${corpus} has no such directory.`);
  for (const folder of folders) await judgeSample(folder);
}

function printSummary(): void {
  type Result = (typeof results)[number];
  const row = (label: string, cell: (own: Result[]) => string | number): void => {
    const cells = writers.map((writer) => cell(results.filter(({ sample }) => sample.writer === writer)));
    console.log(label.padEnd(30) + cells.map((text) => `${text}`.padStart(10)).join(""));
  };
  console.log("\nDirectories with the event in their history / since the previous directory");
  console.log("".padEnd(30) + writers.map((writer) => writer.padStart(10)).join(""));
  for (const event of EVENTS)
    row(event, (own) =>
      (["events", "recentEvents"] as const)
        .map((list) => own.filter(({ sample }) => sample[list].includes(event)).length)
        .join("/"),
    );
  row("all directories", (own) => own.length);
  for (const name of values.write === undefined ? checks : [])
    row(
      `failed: ${name}`,
      (own) => own.filter(({ failures }) => failures.some(({ check }) => check === name)).length,
    );
}

await runProgram(async () => {
  if (values.judge !== undefined && values.write !== undefined)
    refuse(USAGE, "Use either --write or --judge.");
  await (values.judge === undefined ? writeAll() : judgeAll(resolve(values.judge)));
  printSummary();
  const passed = results.filter(({ failures }) => failures.length === 0).length;
  const failed = results.length - passed + failedHistories;
  console.log(`${passed} passed, ${failed} failed`);
  process.exitCode = failed > 0 ? 1 : 0;
});
