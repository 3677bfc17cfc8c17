// Tests the lab together with the doctor: causes some faults in a cluster of real processes, which the doctor
// must find and repair with the commands that it prints. `cairn lab run --all` tests all faults.
import { spawn } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { hostProcesses } from "../../src/node/host/processes.ts";
import { type Case, check, match, type Settings } from "../lib/case.ts";
import { endWithRun } from "../lib/children.ts";
import { runCommand } from "../lib/command.ts";
import { ownProgram } from "../lib/own-programs.ts";
import { makeRunDir, projectRoot, removeRunDir } from "../lib/paths.ts";
import { until } from "../lib/until.ts";
import { peer } from "../peers.ts";

const LIMIT_MILLIS = 300_000;
/** One of each kind: processes, data directories, data and network. */
const SHORT = ["quorum-lost", "member-wiped", "corrupt-data", "partition-leader", "one-way"];

async function run({ seed, quick }: Settings, etcd: readonly string[]): Promise<void> {
  const lessons = quick ? SHORT.slice(0, 3) : SHORT;
  const dir = makeRunDir("lab");
  const report = join(dir, "report.json");
  const cairn = [ownProgram("cairn"), "lab"];
  const flags = [`--dir=${join(dir, "lab")}`, `--json=${report}`, `--seed=${seed}`, ...etcd];
  try {
    const { code, stdout, stderr } = await runCommand([...cairn, "run", ...flags, ...lessons], {
      timeoutMs: LIMIT_MILLIS,
    });
    check(code === 0, `${stdout}${stderr}`);
    match(stdout, new RegExp(`^${lessons.length} passed, 0 failed$`, "m"), "the last line");
    const { outcomes } = JSON.parse(readFileSync(report, "utf8")) as { outcomes: { writes: number }[] };
    check(
      outcomes.every(({ writes }) => writes > 0),
      "every lesson has acknowledged writes to lose",
    );
    const left = await runCommand([...cairn, "status", `--dir=${join(dir, "lab")}`]);
    match(left.stderr, /no lab runs/, "nothing is left behind");
  } finally {
    removeRunDir(dir);
  }
}

/** The supervisor, three members and their client. */
const PROCESSES = 5;

/** Kills `cairn lab run` while its lab runs. Processes and files must vanish. */
async function killRun(signal: "SIGINT" | "SIGKILL"): Promise<void> {
  const dir = makeRunDir("lab-killed");
  const lab = join(dir, "lab");
  const processes = (): number =>
    hostProcesses().filter(({ words }) => words.some((word) => word.includes(lab))).length;
  const words = [join(projectRoot, "bin/cairn"), "lab", "run", `--dir=${lab}`, "quorum-lost"];
  const child = spawn(process.execPath, words, { stdio: "ignore" });
  endWithRun(child);
  try {
    await until(async () => processes() > PROCESSES, "a lab that runs", 60_000);
    child.kill(signal);
    await until(async () => processes() === 0 && !existsSync(lab), `the end after ${signal}`, 60_000);
  } finally {
    removeRunDir(dir);
  }
}

export const labCases: readonly Case[] = [
  {
    name: "lab: the doctor finds and fixes faults of a cluster",
    limitMs: LIMIT_MILLIS,
    alone: true,
    run: (settings) => run(settings, []),
  },
  {
    name: "lab: the doctor finds and fixes faults of a real etcd cluster",
    repeats: true,
    limitMs: LIMIT_MILLIS,
    alone: true,
    run: async (settings) => run(settings, [`--etcd=${await peer("etcd")}`]),
  },
  {
    name: "lab: nothing is left when the command is killed",
    run: async () => {
      await killRun("SIGINT");
      await killRun("SIGKILL");
    },
  },
];
