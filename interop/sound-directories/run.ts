// `npm run campaign -- sound-directories`: real servers write data directories from seeded histories, and Cairn must neither call
// one damaged nor read other keys from it.
import { mkdirSync, rmSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { inTurn, readCampaignLine, runCampaign, type Trial } from "../../test/framework/campaign.ts";
import { refuse } from "../../test/framework/command-line.ts";
import { makeRunDir, outputDir } from "../../test/framework/paths.ts";
import { freePort } from "../../test/framework/ports.ts";
import { copySparse, EVENTS, readSample, type Sample, sampleFolders } from "./corpus.ts";
import { writeHistory } from "./history.ts";
import { CHECKS, type Failure, judge } from "./judge.ts";
import { WRITERS, writerOf } from "./writers.ts";

const ABOUT = `[options]   plays one history for each seed, on ${WRITERS.join(", ")} in turn

  --directories N  the number of directories that a history gives (10)
  --write FOLDER   only writes the directories, and keeps them there with their expected keys
  --judge FOLDER   only judges the directories of the folder, without running etcd; each counts as a seed
  --checks LIST    ${CHECKS.join()}; "start" includes the import and the scrubber

etcd 3.4 needs the package lists of Debian 12. A failed directory is kept in .cache/failed/sound-directories.`;

const { values, settings, usage, count } = readCampaignLine("sound-directories", ABOUT, {
  seeds: 25 * WRITERS.length,
  jobs: 4,
  options: {
    directories: { type: "string", default: "10" },
    write: { type: "string" },
    judge: { type: "string" },
    checks: { type: "string", default: CHECKS.join() },
  },
});
const TRIAL_MINUTES_MAX = 30;
const PROBLEM_LENGTH_MAX = 600;
const KEPT = join(outputDir, "failed/sound-directories");
const directories = count("directories");
const checks = values.checks
  .split(",")
  .map((name) => CHECKS.find((each) => each === name) ?? refuse(usage, `--checks has no "${name}".`));

type Judged = { readonly sample: Omit<Sample, "expected">; readonly failures: readonly Failure[] };

async function judgeAll(folders: readonly string[]) {
  const judged: Judged[] = [];
  const problems: string[] = [];
  for (const folder of folders) {
    const failures = values.write === undefined ? await judge(folder, checks) : [];
    const { expected: _, ...sample } = readSample(folder);
    judged.push({ sample, failures });
    const name = basename(folder);
    for (const { check, problem } of failures)
      problems.push(`${name}, ${check}: ${problem.slice(0, PROBLEM_LENGTH_MAX)}`);
    if (values.judge !== undefined || values.write !== undefined) continue;
    if (failures.length > 0) {
      await copySparse(folder, join(KEPT, name));
      problems.push(`judge it again: npm run campaign -- sound-directories --judge ${KEPT} --match ${name}`);
    }
    rmSync(folder, { recursive: true });
  }
  return { judged, problem: problems.join("\n") || undefined };
}

function summarize(results: readonly { judged: readonly Judged[] }[]): void {
  const all = results.flatMap(({ judged }) => judged);
  const row = (label: string, cell: (own: Judged[]) => string | number): void => {
    const cells = WRITERS.map((writer) => cell(all.filter(({ sample }) => sample.writer === writer)));
    console.log(label.padEnd(30) + cells.map((text) => `${text}`.padStart(10)).join(""));
  };
  console.log("\nDirectories with the event in their history / since the previous directory");
  console.log("".padEnd(30) + WRITERS.map((writer) => writer.padStart(10)).join(""));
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

if (values.judge !== undefined) {
  if (values.write !== undefined) refuse(usage, "Use either --write or --judge.");
  const folders = sampleFolders(resolve(values.judge));
  await runCampaign(settings, {
    trialOf: (seed: number) => ({ seed, name: basename(inTurn(folders, seed)) }),
    kinds: folders.length,
    trialMinutesMax: TRIAL_MINUTES_MAX,
    run: ({ seed }: Trial) => judgeAll([inTurn(folders, seed)]),
    summarize,
  });
}

const corpus = values.write === undefined ? makeRunDir("corpus") : resolve(values.write);
await runCampaign(settings, {
  trialOf: (seed: number) => ({ seed, name: inTurn(WRITERS, seed) }),
  trialMinutesMax: TRIAL_MINUTES_MAX,
  async prepare(trials) {
    mkdirSync(corpus, { recursive: true });
    for (const { seed } of trials) await writerOf(inTurn(WRITERS, seed), seed);
  },
  async run({ seed }: Trial) {
    const writer = inTurn(WRITERS, seed);
    const ports = [await freePort(), await freePort(), await freePort(), await freePort()];
    return await judgeAll(await writeHistory({ writer, seed, directories, corpus, ports }));
  },
  summarize,
});
