// Compares the processes of our programs with those of etcd's, as a shell sees them. It fails for a difference that
// docs/differences.md does not name, and for a named one that no longer exists.
import { copyFileSync, mkdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import {
  type Case,
  check,
  equal,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { runPooled } from "../../../test/framework/job-pool.ts";
import { programs } from "../../../test/framework/needs.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { executableDir, ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd } from "../../../test/framework/server.ts";
import { DIFFERENCES } from "./process-differences.ts";
import { QUICK, TRIALS, type Trial } from "./process-trials.ts";

type Facts = Readonly<Record<string, string>>;

/** The real etcd that both sides' clients use, and a directory that has its snapshot. */
interface Site {
  readonly port: number;
  readonly dir: string;
  /** The directory of our programs. */
  readonly programs: string;
}

const OBSERVER = join(projectRoot, "interop/clients/process/observer.py");
/** Several times what the observer's pipe holds, and what a program may buffer. */
const LONG_VALUE_BYTES = 300_000;
/** The programs of the package are short scripts. */
const LAUNCHER_BYTES_MAX = 1_000_000;
const CONCURRENT_TRIALS = 3;
/** Variables that Node or a launcher reads, and that a job must get unchanged. */
const VARIABLES = { NODE_EXTRA_CA_CERTS: "/dev/null", NODE_TLS_REJECT_UNAUTHORIZED: "1", EMPTY: "" };

function memberFlags(clientPort: number, peerPort: number): string[] {
  const [client, peer] = [clientPort, peerPort].map((port) => `http://127.0.0.1:${port}`);
  return [
    ...[`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`, `--listen-peer-urls=${peer}`],
    ...[`--initial-advertise-peer-urls=${peer}`, `--initial-cluster=default=${peer}`],
    // A real etcd waits for an election timeout before it serves.
    ...["--heartbeat-interval=10", "--election-timeout=100"],
  ];
}

async function observe(site: Site, trial: Trial, side: "real" | "ours"): Promise<Facts> {
  const key = `${side}-${TRIALS.findIndex(({ name }) => name === trial.name)}`;
  const cwd = join(site.dir, key);
  const isMember = trial.kind === "member";
  const port = isMember ? await freePort() : site.port;
  const argv = [
    side === "real" ? await realPeer(trial.program) : join(site.programs, trial.program),
    ...(trial.program === "etcdctl" ? ["--dial-timeout=1m", "--command-timeout=1m"] : []),
    ...trial.args.map((word) => word.replace("{key}", key).replace("{snapshot}", "snapshot.db")),
    ...(isMember ? memberFlags(port, await freePort()) : []),
  ];
  const env = {
    ...VARIABLES,
    PATH: process.env["PATH"],
    PWD: cwd,
    ETCDCTL_ENDPOINTS: `127.0.0.1:${site.port}`,
  };
  const order = JSON.stringify({ streams: ["null", "pipe", "pipe"], ...trial, argv, env, key, port });
  mkdirSync(cwd);
  // etcdutl locks the file that it reads.
  copyFileSync(join(site.dir, "snapshot.db"), join(cwd, "snapshot.db"));
  try {
    return JSON.parse(await mustRun(["python3", "-IS", OBSERVER, order], { cwd, timeoutMs: 600_000 }));
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

function namedFacts(site: Site, { name }: Trial): Facts {
  const isExecutable = statSync(join(site.programs, "etcd")).size > LAUNCHER_BYTES_MAX;
  const known = DIFFERENCES.filter(
    ({ trials, isOfExecutable }) => trials.test(name) && (isExecutable || !isOfExecutable),
  );
  const entries = known.flatMap(({ ours }) => Object.entries(ours));
  return Object.fromEntries(
    entries.map(([fact, value]) => [fact, value.replace("{signal}", name.split(" ").pop()!)]),
  );
}

/** What the observer must wait for, if a program is to have this status. */
function reactionOf(status: string): Trial["awaits"] {
  if (status.startsWith("stops")) return "stop";
  return status.startsWith("serves") || status === "exit 0" ? undefined : "end";
}

async function compare(site: Site, trial: Trial): Promise<string[]> {
  const real = await observe(site, trial, "real");
  if (real["status"]!.includes("never"))
    return [`${trial.name}: the trial is wrong, as etcd ${real["status"]}`];
  const hasRun = Object.keys(real).some((fact) => fact.endsWith("during the run"));
  if (trial.kind !== "short" && !hasRun && real["status"] !== "SIGPIPE")
    return [`${trial.name}: the trial is wrong, as etcd ended at once with ${real["status"]}`];
  const named = namedFacts(site, trial);
  const isStatusKnown = named["status"] !== undefined && trial.steps !== undefined;
  const awaits = isStatusKnown ? reactionOf(named["status"]!) : trial.awaits;
  const ours = await observe(site, { ...trial, awaits }, "ours");
  return Object.keys({ ...real, ...ours, ...named }).flatMap((fact) => {
    // One program has ended before it could be observed, which the status shows.
    if (fact.endsWith("during the run") && !(fact in real && fact in ours)) return [];
    const seen = `${trial.name}: ${fact} is "${ours[fact]}", and etcd's is "${real[fact]}"`;
    if (named[fact] === undefined) return ours[fact] === real[fact] ? [] : [seen];
    if (ours[fact] === real[fact]) return [`${seen}, so this difference no longer exists`];
    return ours[fact] === named[fact] ? [] : [`${seen}, but the known difference is "${named[fact]}"`];
  });
}

function checkDocument(): void {
  const page = readFileSync(join(projectRoot, "docs/differences.md"), "utf8");
  const section = page.split("\n## The process\n")[1]?.split("\n## ")[0] ?? "";
  const rows = section
    .split("\n")
    .filter((line) => line.startsWith("| "))
    .slice(1);
  const claimed = rows.map((line) => DIFFERENCES.find(({ row }) => line.startsWith(`| ${row}`))?.row ?? line);
  equal(new Set(claimed), new Set(DIFFERENCES.map(({ row }) => row)), "the rows of differences.md");
  for (const { row, trials } of DIFFERENCES)
    check(
      TRIALS.some(({ name }) => trials.test(name)),
      `no trial shows the difference "${row}"`,
    );
}

async function compareAll(folder: string, { quick }: Settings): Promise<void> {
  checkDocument();
  const chosen = TRIALS.filter(({ name }) => !quick || QUICK.includes(name));
  if (quick) equal(chosen.length, QUICK.length, "the number of quick trials");
  const problems: string[] = [];
  await withServer(await realEtcd(), {}, async (server, dir) => {
    const etcdctl = [await realPeer("etcdctl"), `--endpoints=${server.endpoint}`, "--command-timeout=1m"];
    await mustRun([...etcdctl, "put", "long"], { input: "v".repeat(LONG_VALUE_BYTES) });
    await mustRun([...etcdctl, "snapshot", "save", join(dir, "snapshot.db")]);
    await runPooled(chosen, CONCURRENT_TRIALS, async (trial) => {
      problems.push(...(await compare({ port: server.clientPort, programs: folder, dir }, trial)));
    });
  });
  check(problems.length === 0, problems.sort().join("\n"));
  console.log(`        ${chosen.length} trials`);
}

export const suite: Suite = {
  schedule: "nightly/process",
  needs: programs("python3"),
  covers: [
    "bin/",
    "scripts/executable/",
    "src/node/process/",
    "src/tools/etcdctl/run/lock.ts",
    "interop/clients/process/",
  ],
};
export const cases: readonly Case[] = [
  {
    name: "process: a shell sees only the documented differences from etcd's programs",
    limitMs: 3_600_000,
    run: (settings) => compareAll(dirname(ownProgram("etcd")), settings),
  },
  {
    name: "process: the executable has only the documented differences too",
    longOnly: true,
    limitMs: 3_600_000,
    run: async (settings) => compareAll(await executableDir(), settings),
  },
];
