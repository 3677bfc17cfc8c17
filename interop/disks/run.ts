// `npm run campaign -- power-cuts`: cuts the power of real members on real file systems, and counts how they come back. A cut counts
// as survived only if every member serves a state that really existed, with every write that was really flushed.
import { mkdirSync, renameSync, rmSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { makeRunDir, outputDir, removeRunDir } from "../../test/framework/paths.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { type ServerCommand, subject } from "../../test/framework/server.ts";
import { FILE_SYSTEM_KINDS, type FileSystemKind } from "./file-system.ts";
import { type Cut, type Outcome, RESULTS } from "./power-cut.ts";
import { inSandbox, whyNoSandbox } from "./sandbox.ts";

const USAGE = `npm run campaign -- power-cuts [options]

  --single N           cuts of a single member (100)
  --triple N           cuts of three members at once (50)
  --seed S             the seed of the first cut; each further cut takes the next (1)
  --file-systems LIST  used in turn (ext4,xfs,btrfs)
  --ignored-millis N   the disk ignores the flushes of this time before the cut (1000)
  --jobs N             cuts that run concurrently (3)
  --subject etcd       tests the real etcd, with Cairn's doctor and commands
  --replay DIR         repeats the recovery of a failed cut

It needs root. A failed cut keeps its logs and data directories in .cache/failed.`;

const { values } = readCommandLine(USAGE, {
  options: {
    single: { type: "string", default: "100" },
    triple: { type: "string", default: "50" },
    seed: { type: "string", default: "1" },
    "file-systems": { type: "string", default: FILE_SYSTEM_KINDS.join(",") },
    "ignored-millis": { type: "string", default: "1000" },
    jobs: { type: "string", default: "3" },
    subject: { type: "string" },
    replay: { type: "string" },
  },
});
const kinds = values["file-systems"].split(",") as FileSystemKind[];
if (!kinds.every((kind) => FILE_SYSTEM_KINDS.includes(kind))) refuse(USAGE, "Unknown file system.");

function numberOf(option: "single" | "triple" | "seed" | "ignored-millis" | "jobs"): number {
  return /^\d+$/.test(values[option])
    ? Number(values[option])
    : refuse(USAGE, `--${option} must be a number.`);
}

function keepFailure(dir: string, failsRun = true): void {
  const kept = join(outputDir, "failed", basename(dir));
  mkdirSync(kept, { recursive: true });
  renameSync(dir, kept);
  console.log(`    kept in ${kept}`);
  if (failsRun) process.exitCode = 1;
}

/** Returns undefined if the cut could not be completed, which fails the run too. */
async function runCut(cut: Omit<Cut, "dir">): Promise<Outcome | undefined> {
  const name = `${cut.command.label}-x${cut.members}-${cut.kind}-${cut.seed}`;
  const dir = makeRunDir(name);
  try {
    const outcome = await inSandbox("cutPower", { ...cut, dir });
    const { activity, keptShare, neededFsck, wereFilesChanging, result, detail } = outcome;
    const notes = [
      activity,
      wereFilesChanging && "files changing",
      `${keptShare} kept`,
      neededFsck && "fsck",
    ];
    console.log(`${name} (${notes.filter(Boolean).join(", ")}): ${result}: ${detail}`);
    if (result !== "by itself" && result !== "with commands") keepFailure(dir, result === "failed");
    return outcome;
  } catch (error) {
    console.log(`${name}: not completed: ${errorText(error)}`);
    keepFailure(dir);
    return undefined;
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

async function campaign(command: ServerCommand, members: number, count: number): Promise<void> {
  if (count === 0) return;
  const shared = {
    command,
    members,
    prepared: makeRunDir("prepared"),
    ignoredMillis: numberOf("ignored-millis"),
  };
  await inSandbox("prepareStore", { command, members, dir: shared.prepared });
  const seeds = Array.from({ length: count }, (_, index) => numberOf("seed") + index).values();
  const outcomes: (Outcome | undefined)[] = [];
  const work = async (): Promise<void> => {
    for (const seed of seeds)
      outcomes.push(await runCut({ ...shared, seed, kind: kinds[seed % kinds.length]! }));
  };
  await Promise.all(Array.from({ length: Math.max(1, numberOf("jobs")) }, work));
  removeRunDir(shared.prepared);
  const results = [...RESULTS, "not completed"].map(
    (result) => `${outcomes.filter((each) => (each?.result ?? "not completed") === result).length} ${result}`,
  );
  const repaired = outcomes.filter((each) => each?.neededFsck).length;
  const changing = outcomes.filter((each) => each?.wereFilesChanging).length;
  console.log(
    `${count} cuts of ${members} × ${command.label}: ${results.join(", ")} (${repaired} needed fsck, ${changing} while files were changing)`,
  );
}

await runProgram(async () => {
  const why = await whyNoSandbox();
  if (why !== undefined) refuse(USAGE, `This ${why}.`);
  const command = await subject(values.subject);
  if (values.replay === undefined) {
    await campaign(command, 1, numberOf("single"));
    await campaign(command, 3, numberOf("triple"));
    return;
  }
  const dir = makeRunDir("replay");
  const { result, detail } = await inSandbox("replayCut", { command, dir, from: resolve(values.replay) });
  console.log(`${result}: ${detail}`);
  if (result === "failed") keepFailure(dir);
});
