// `npm run campaign -- power-cuts`: cuts the power of real members on real file systems, and counts how they come back. A cut counts
// as survived only if every member serves a state that really existed, with every write that was really flushed.
import { mkdirSync, renameSync, rmSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { inTurn, readCampaignLine, runCampaign } from "../../test/framework/campaign.ts";
import { REAL_DISKS, requireNeeds } from "../../test/framework/needs.ts";
import { makeRunDir, outputDir } from "../../test/framework/paths.ts";
import { subject } from "../../test/framework/server.ts";
import { FILE_SYSTEM_KINDS } from "./file-system.ts";
import { type Outcome, RESULTS, type Recovery } from "./power-cut.ts";
import { inSandbox } from "./sandbox.ts";

const ABOUT = `[options]   cuts the power of one or three members, on each file system in turn

  --ignored-millis N  the disk ignores the flushes of this time before the cut (1000)
  --subject etcd      tests the real etcd, with Cairn's doctor and commands
  --replay DIR        only repeats the recovery of a cut that was kept

It needs root. A failed cut keeps its logs and data directories in .cache/failed.`;

const { values, settings, count } = readCampaignLine("power-cuts", ABOUT, {
  seeds: 150,
  jobs: 3,
  options: {
    "ignored-millis": { type: "string", default: "1000" },
    subject: { type: "string" },
    replay: { type: "string" },
  },
});
const TRIAL_MINUTES_MAX = 15;
const LAYOUTS = [1, 1, 3].flatMap((members) => FILE_SYSTEM_KINDS.map((kind) => ({ members, kind })));
const ignoredMillis = count("ignored-millis", 0);
const command = await subject(values.subject);
/** The directory of the prepared store, for each number of members. */
const stores = new Map<number, string>();

function keep(dir: string): string {
  const kept = join(outputDir, "failed", basename(dir));
  mkdirSync(kept, { recursive: true });
  renameSync(dir, kept);
  return `kept in ${kept}`;
}

/** Runs `task` in a new directory, which is kept unless the members have recovered every flushed write. */
async function judged<T extends Recovery>(name: string, task: (dir: string) => Promise<T>) {
  const dir = makeRunDir(name);
  const outcome = await task(dir).catch((error: unknown) => {
    throw new Error(`not completed: ${errorText(error)}\n${keep(dir)}`);
  });
  const { result, detail } = outcome;
  const kept = result === "by itself" || result === "with commands" ? "" : `\n${keep(dir)}`;
  rmSync(dir, { recursive: true, force: true });
  const problem = result === "failed" ? "the members did not recover" : undefined;
  return { ...outcome, note: `${result}: ${detail}${kept}`, problem };
}

function circumstancesOf({ activity, wereFilesChanging, keptShare, neededFsck }: Outcome): string {
  const notes = [activity, wereFilesChanging && "files changing", `${keptShare} kept`, neededFsck && "fsck"];
  return notes.filter(Boolean).join(", ");
}

function printCounts(members: number, cuts: readonly Outcome[]): void {
  const results = RESULTS.map((result) => `${cuts.filter((cut) => cut.result === result).length} ${result}`);
  const repaired = cuts.filter((cut) => cut.neededFsck).length;
  const changing = cuts.filter((cut) => cut.wereFilesChanging).length;
  console.log(
    `${cuts.length} cuts of ${members} × ${command.label}: ${results.join(", ")} (${repaired} needed fsck, ${changing} while files were changing)`,
  );
}

if (!settings.list) await requireNeeds(REAL_DISKS);

if (values.replay !== undefined) {
  const from = resolve(values.replay);
  await runCampaign(settings, {
    trialOf: (seed) => ({ seed, name: `the recovery of ${basename(from)}` }),
    kinds: 1,
    trialMinutesMax: TRIAL_MINUTES_MAX,
    run: () => judged("recovery", (dir) => inSandbox("replayCut", { command, dir, from })),
  });
}

await runCampaign(settings, {
  trialOf(seed) {
    const { members, kind } = inTurn(LAYOUTS, seed);
    return { seed, members, kind, name: `${command.label}-x${members}-${kind}` };
  },
  trialMinutesMax: TRIAL_MINUTES_MAX,
  async prepare(trials) {
    for (const members of new Set(trials.map((trial) => trial.members))) {
      stores.set(members, makeRunDir("prepared"));
      await inSandbox("prepareStore", { command, members, dir: stores.get(members)! });
    }
  },
  async run({ seed, members, kind, name }) {
    const cut = { command, members, kind, seed, ignoredMillis, prepared: stores.get(members)! };
    const outcome = await judged(`${name}-${seed}`, (dir) => inSandbox("cutPower", { ...cut, dir }));
    return { ...outcome, members, note: `(${circumstancesOf(outcome)}) ${outcome.note}` };
  },
  summarize(cuts) {
    for (const members of stores.keys())
      printCounts(
        members,
        cuts.filter((cut) => cut.members === members),
      );
  },
});
