// Tests the lab together with the doctor: injects some faults into a cluster of real processes. The doctor must find
// each fault, and the commands that it prints must repair it. `cairn lab run --all` tests all faults.
import { spawn } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { unverifiedProcesses } from "../../../src/node/host/processes.ts";
import { isRunning } from "../../../src/node/process/process-mark.ts";
import { readText } from "../../../src/node/read-text.ts";
import { caller } from "../../../src/tools/dashboard/testing/caller.ts";
import { restore } from "../../../src/tools/lab/engine/backup.ts";
import { Lab } from "../../../src/tools/lab/engine/lab.ts";
import { degradedMembers } from "../../../src/tools/lab/engine/readiness.ts";
import { paths, readState } from "../../../src/tools/lab-state/layout.ts";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import { withDashboard } from "../../../test/framework/dashboard.ts";
import { MICROMAMBA, POSTGRES } from "../../../test/framework/needs.ts";
import { makeRunDir, projectRoot, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { killOnExit } from "../../../test/framework/process/children.ts";
import { buildClient, type ClientProgram } from "../../../test/framework/process/client-program.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { until } from "../../../test/framework/until.ts";
import { blocksOf } from "../release/examples.ts";

const LIMIT_MILLIS = 300_000;
/** One fault of each kind: processes, data directories, data and network. */
const ON_ETCD = ["quorum-lost", "member-wiped", "corrupt-data", "partition-leader", "one-way"];
/** etcd has no checksums of values. */
const SHORT = [...ON_ETCD, "flipped-bit"];
/** conda-forge's Node loads libnode.so and its other libraries from its own prefix. */
const SHARED_NODE: ClientProgram = {
  folder: "shared-node",
  build: "micromamba create -y -q -p ./env -f environment.yml",
  run: ["env/bin/node"],
};

async function run(
  { seed, quick }: Settings,
  programs: readonly string[],
  lessons = quick ? SHORT.slice(0, 2) : SHORT,
  node: readonly string[] = [],
): Promise<void> {
  const dir = makeRunDir("lab");
  const cairn = [...node, node.length === 0 ? ownProgram("cairn") : join(projectRoot, "bin/cairn"), "lab"];
  const flags = [`--dir=${join(dir, "lab")}`, "--output=json", `--seed=${seed}`, ...programs];
  try {
    const { code, stdout, stderr } = await runCommand([...cairn, "run", ...flags, ...lessons], {
      timeoutMs: LIMIT_MILLIS,
      cwd: dir,
    });
    check(code === 0, `${stdout}${stderr}`);
    match(stderr, new RegExp(`^${lessons.length} passed, 0 failed$`, "m"), "the last line");
    const { outcomes, isIsolated } = JSON.parse(stdout) as {
      outcomes: { writes: number }[];
      isIsolated: boolean;
    };
    check(isIsolated, stdout);
    check(
      outcomes.every(({ writes }) => writes > 0),
      "every lesson has acknowledged writes to lose",
    );
    const left = await runCommand([...cairn, "status", `--dir=${join(dir, "lab")}`]);
    match(left.stderr, /no lab is running/, "nothing is left behind");
  } finally {
    removeRunDir(dir);
  }
}

/** A lab node sees only its own resources, cannot change the host, and leaves nothing behind on the host. */
async function isolation(): Promise<void> {
  const dir = makeRunDir("lab-nodes");
  const lab = (...args: string[]) =>
    runCommand([ownProgram("cairn"), "lab", `--dir=${join(dir, "lab")}`, ...args], {
      timeoutMs: LIMIT_MILLIS,
    });
  const canary = join(dir, "canary");
  writeFileSync(canary, "");
  try {
    const started = await lab("start", "restore-from-survivor");
    check(started.code === 0 && !started.stdout.includes("not isolated"), started.stdout + started.stderr);
    const forbidden = [
      `test -e ${canary}`,
      `test -e /proc/1/root${canary}`,
      "test -e /var/backups/snapshot.db",
      "grep -qs ETCD_NAME=m1 /proc/[0-9]*/environ",
      "env | grep -q CAIRN_LAB",
      "mount -n -o remount,bind,rw /usr",
      ...["/usr", "/proc/sys/kernel/panic", join(projectRoot, "bin")].map((path) => `test -w ${path}`),
    ];
    const script = forbidden.map((command) => `${command} && echo '${command}'; `).join("");
    match((await lab("shell", "m2", `${script}uname -n`)).stdout, /^m2\n$/, "what node m2 can reach");
    check(!readText("/proc/self/mountinfo").includes(dir), "the host has no mount of the lab");
    check(!readText("/proc/net/dev").includes("to-m1"), "the host has no link of the lab");
    await withDashboard(
      [ownProgram("cairn"), "lab", `--dir=${join(dir, "lab")}`, "dashboard"],
      async (link) => {
        equal(link.hostname, "127.0.0.1", "the address of the lab's dashboard");
        const call = caller(link.origin, { cluster: "lab" });
        const reaches = async () =>
          (await call("overview")).members.some(({ program }) => program === "Cairn");
        await until(() => reaches().catch(() => false), "a member in the lab's dashboard", 60_000);
      },
    );
    await restore(Lab.open(join(dir, "lab")), true);
    const isLossSeen = async () =>
      /\d+ of \d+ acknowledged writes are missing/.test((await lab("check")).stderr);
    await until(isLossSeen, "a check that fails if the backup is restored instead of the survivor", 60_000);
  } finally {
    await lab("stop");
    removeRunDir(dir);
  }
}

/** A member stays degraded for some seconds after its fault has ended. */
async function recovery(...command: string[]): Promise<void> {
  const dir = makeRunDir("lab-recovery");
  const directory = join(dir, "lab");
  const cairn = (...args: string[]) =>
    mustRun([ownProgram("cairn"), "lab", `--dir=${directory}`, ...args], { timeoutMs: LIMIT_MILLIS });
  try {
    await cairn("start", "starved-leader");
    const lab = Lab.open(directory);
    await lab.until(async () => (await degradedMembers(lab)).length > 0, "a degraded member");
    await cairn(...command);
    equal(await degradedMembers(lab), [], `the degraded members after ${command[0]}`);
  } finally {
    await Lab.stop(directory);
    removeRunDir(dir);
  }
}

/** Runs the commands below a heading as printed, in one shell, and then `more`. Exactly those in `failing` must fail. */
async function tour(page: string, title: string, failing: readonly string[], more = ""): Promise<string> {
  const blocks = blocksOf(page).filter(({ heading, language }) => heading === title && language === "sh");
  const script = ["trap 'echo \"failed: $BASH_COMMAND\"' ERR", ...blocks.map(({ code }) => code), more].join(
    "\n",
  );
  const env = { TMPDIR: makeRunDir("tour") };
  try {
    const options = { cwd: projectRoot, env, timeoutMs: LIMIT_MILLIS };
    const { stdout, stderr } = await runCommand(["bash", "-c", script], options);
    equal(
      stdout.match(/(?<=^failed: ).*/gm) ?? ([] as readonly string[]),
      failing,
      `the commands that fail in\n${stdout}${stderr}`,
    );
    return stdout;
  } finally {
    await runCommand([ownProgram("cairn"), "lab", "stop"], { env });
    removeRunDir(env.TMPDIR);
  }
}

async function readmeTour(): Promise<void> {
  const stdout = await tour("README.md", "Try it in ten minutes", ["cairn lab shell m1 'cairn doctor'"]);
  match(stdout, /^The disk of m1 takes \d+ ms for an fsync\..*disk\.fsync-slow/ms, "the verdict");
  match(stdout, /^Healed, and all \d+ acknowledged/m, "the check");
  match(stdout, /^All three members are serving requests/m, "the repair");
  match(stdout, /^Restored 1 key\.\n\/shop\/order-1\npaid$/m, "the restore");
}

async function auditTour(): Promise<void> {
  const undo = `cairn lab shell m1 "$(cairn lab shell m1 'cairn audit' | grep -m1 '^  cairn restore-keys.*--apply')"`;
  const stdout = await tour("docs/audit.md", "Try it in the lab", [], `${undo}\ncairn lab check`);
  match(stdout, /by certificate "contractor" from 127\.0\.0\.1:/, "the author");
  match(stdout, /^Healed, and all \d+ acknowledged/m, "the check");
}

/** Kills `cairn lab run` while its lab runs. Processes and files must vanish. */
async function killRun(signal: "SIGINT" | "SIGKILL"): Promise<void> {
  const dir = makeRunDir("lab-killed");
  const lab = join(dir, "lab");
  const processes = (): number =>
    unverifiedProcesses().filter(({ words }) => words.some((arg) => arg.includes(lab))).length;
  const args = [join(projectRoot, "bin/cairn"), "lab", "run", `--dir=${lab}`, "quorum-lost"];
  const child = spawn(process.execPath, args, { stdio: "ignore" });
  killOnExit(child);
  try {
    await until(async () => existsSync(paths(lab).ledger), "the lab to start", 60_000);
    const state = readState(lab)!;
    const marks = [...state.processes, ...Object.values(state.nodes)];
    child.kill(signal);
    await until(
      async () => processes() === 0 && !marks.some(isRunning) && !existsSync(lab),
      `the cleanup after ${signal}`,
      60_000,
    );
  } finally {
    removeRunDir(dir);
  }
}

export const suite: Suite = {
  schedule: "weekly/doctor",
  covers: [
    "src/tools/lab/",
    "src/tools/lab-state/",
    "src/tools/doctor/",
    "src/tools/audit/",
    "src/service/audit/",
    "src/node/audit/",
    "README.md",
    "docs/audit.md",
  ],
};
export const cases: readonly Case[] = [
  {
    name: "lab: the doctor finds and fixes faults of a cluster",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    alone: true,
    run: (settings) => run(settings, []),
  },
  {
    name: "lab: the doctor finds and fixes faults of a real etcd cluster",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    alone: true,
    run: async (settings) => run(settings, [`--etcd=${await peer("etcd")}`], ON_ETCD),
  },
  {
    name: "lab: the README's ten minutes run as printed",
    limitMs: LIMIT_MILLIS,
    alone: true,
    run: readmeTour,
  },
  {
    name: "lab: the audit log's walk runs as printed",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    run: auditTour,
  },
  {
    name: "lab: repair and solve return only when no member is degraded",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    alone: true,
    run: async () => {
      await recovery("repair", "client");
      await recovery("solve");
    },
  },
  {
    name: "lab: after a power cut, the doctor's commands restore the longest log",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    run: (settings) => run(settings, [], ["after-the-power-cut"]),
  },
  {
    name: "lab: replicas survive a failover of their database",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    needs: [POSTGRES],
    run: (settings) => run(settings, [], ["database-failover"]),
  },
  {
    name: "lab: the doctor finds packet loss and a wrong MTU",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    alone: true,
    run: (settings) => run(settings, [], ["packet-loss", "wrong-mtu"]),
  },
  {
    name: "lab: the doctor finds a dead webhook and a list flood",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    alone: true,
    run: async (settings) => {
      await run(
        settings,
        [`--kube-apiserver=${await peer("kube-apiserver")}`],
        ["webhook-dead", "list-flood"],
      );
    },
  },
  {
    name: "lab: the audit log names who deleted a namespace's keys under kube-apiserver, and its command restores them",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    alone: true,
    run: async (settings) =>
      run(settings, [`--kube-apiserver=${await peer("kube-apiserver")}`], ["deleted-keys"]),
  },
  {
    name: "lab: the nodes start with a Node that loads libnode.so from its own prefix",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    needs: [MICROMAMBA],
    run: async (settings) => {
      const node = join(await buildClient(SHARED_NODE), ...SHARED_NODE.run);
      match((await runCommand(["ldd", node])).stdout, /env\/bin\/\.\.\/lib\/libnode\.so/, "its libraries");
      await run(settings, [], ["member-down"], [node]);
    },
  },
  {
    name: "lab: a node has no access to the host, and lost writes are counted",
    limitMs: LIMIT_MILLIS,
    run: isolation,
  },
  {
    name: "lab: nothing is left when the command is killed",
    longOnly: true,
    run: async () => {
      await killRun("SIGINT");
      await killRun("SIGKILL");
    },
  },
];
