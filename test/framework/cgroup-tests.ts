// Tests test/framework/cgroup.ts against the running kernel, with either version of cgroups. It needs root, and its
// argument is a disk of at least 64 MiB, which it only reads. A slow host must not fail a test, so a time is only ever a
// lower bound.
import assert from "node:assert/strict";
import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, realpathSync, statfsSync } from "node:fs";
import { basename, join } from "node:path";
import { test } from "node:test";
import { Cgroup as CgroupReader } from "../../src/node/host/cgroup.ts";
import { type Cgroup, whyNoCgroups, whyNoCgroupV1, withCgroup } from "./cgroup.ts";
import { until } from "./until.ts";

const MIB = 2 ** 20;
const WAIT_MILLIS = 120_000;
const CGROUP2_SUPER_MAGIC = 0x63677270;
const MODULE = new URL("./cgroup.js", import.meta.url);
const DISK = realpathSync(process.argv[2]!);
const DEVICE = readFileSync(`/sys/block/${basename(DISK)}/dev`, "utf8").trim();
/** It also ends if these tests are killed. */
const SPIN = `while kill -0 ${process.pid}; do :; done`;
const READ_30_PAGES = `exec dd if=${DISK} of=/dev/null iflag=direct bs=4k count=30`;

/** Resolves when the script has joined the cgroup. */
async function start(cgroup: Cgroup, script: string): Promise<ChildProcessWithoutNullStreams> {
  const [program, ...args] = cgroup.launcher;
  const child = spawn(program!, [...args, "sh", "-c", `echo; ${script}`]);
  await once(child.stdout, "data");
  return child;
}

/** Returns the exit code, or the signal that has killed the process. */
function endOf(child: ChildProcessWithoutNullStreams): Promise<number | string> {
  const end = () => child.signalCode ?? child.exitCode;
  return until(() => end() !== null, "the exit of a process", WAIT_MILLIS).then(() => end()!);
}

const run = async (cgroup: Cgroup, script: string) => endOf(await start(cgroup, script));

/** The fields of /proc/PID/stat, from the state on. */
function statusOf(pid: number | undefined): string[] {
  return readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]!.split(" ");
}

function cpuMillisOf(pid: number | undefined): number {
  const [userTicks, systemTicks] = statusOf(pid).slice(11, 13);
  return 10 * (Number(userTicks) + Number(systemTicks));
}

async function startHungRead(cgroup: Cgroup): Promise<ChildProcessWithoutNullStreams> {
  cgroup.limitReads(DEVICE, "hung");
  const reader = await start(cgroup, READ_30_PAGES);
  await until(() => statusOf(reader.pid)[0] === "D", "a blocked read", WAIT_MILLIS);
  return reader;
}

/** Runs JavaScript in a new process, in which `cgroups` is the module under test. Returns its output. */
function evaluate(code: string): string {
  const program = `import * as cgroups from "${MODULE}"; ${code}`;
  const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", program]);
  return `${stdout}${stderr}`.trim();
}

test("the probes say what this host and this user lack", () => {
  assert.equal(whyNoCgroups(), undefined);
  const isV2 = statfsSync("/sys/fs/cgroup").type === CGROUP2_SUPER_MAGIC;
  assert.equal(whyNoCgroupV1()?.includes("only cgroup v2") ?? false, isV2);
  assert.match(evaluate("process.setuid(65534); console.log(cgroups.whyNoCgroups())"), /^needs root/);
});

test("a CPU limit throttles a busy process, until it is lifted", () =>
  withCgroup(["cpu"], async (cgroup) => {
    cgroup.limitCpu(50);
    const began = performance.now();
    const { pid } = await start(cgroup, SPIN);
    await until(() => cgroup.cpuPeriods().throttled >= 10, "ten throttled periods", WAIT_MILLIS);
    assert.ok(cpuMillisOf(pid) < 0.05 * (performance.now() - began) + 50, `it used ${cpuMillisOf(pid)} ms`);
    assert.ok(cgroup.cpuPeriods().limited >= 10);
    const reader = new CgroupReader(pid!);
    assert.equal(reader.cpuLimit(), 0.05);
    // This is less than the kernel's smallest quota in the usual period.
    cgroup.limitCpu(4);
    assert.equal(reader.cpuLimit(), 0.004);
    cgroup.unthrottle();
    assert.equal(reader.cpuLimit(), new CgroupReader("self").cpuLimit());
  }));

test("children share their parent's CPU limit by their weights", () =>
  withCgroup(["cpu"], async (parent) => {
    parent.limitCpu(250);
    parent.child("heavy").setCpuWeight(8);
    // Weights count only among the processes of one CPU.
    const cpu = /Cpus_allowed_list:\s+(\d+)/.exec(readFileSync("/proc/self/status", "utf8"))![1];
    const spin = `exec taskset -c ${cpu} sh -c '${SPIN}'`;
    const heavy = await start(parent.child("heavy"), spin);
    const light = await start(parent.child("light"), spin);
    const expectWinner = async (winner: number | undefined, loser: number | undefined): Promise<void> => {
      const [winnerBefore, loserBefore] = [cpuMillisOf(winner), cpuMillisOf(loser)];
      await until(() => cpuMillisOf(winner) >= winnerBefore + 500, "500 ms of CPU time", WAIT_MILLIS);
      const used = cpuMillisOf(loser) - loserBefore;
      assert.ok(used < 250, `the process with the lower weight used ${used} ms`);
    };
    await expectWinner(heavy.pid, light.pid);
    parent.child("heavy").setCpuWeight(0);
    await expectWinner(light.pid, heavy.pid);
    assert.equal(new CgroupReader(light.pid!).cpuLimit(), 0.25);
  }));

test("a process is killed at the memory limit instead of being swapped out, and runs when the limit is raised", () =>
  withCgroup(["memory"], async (cgroup) => {
    const allocate = "exec dd if=/dev/zero of=/dev/null bs=48M count=1";
    cgroup.limitMemory(16 * MIB);
    assert.equal(await run(cgroup, allocate), "SIGKILL");
    cgroup.limitMemory(96 * MIB);
    assert.equal(await run(cgroup, allocate), 0);
  }));

test("the page cache of a cgroup is evicted", () =>
  withCgroup(["memory"], async (cgroup) => {
    const cachedBytes = (): number => {
      const statistics = readFileSync(join(cgroup.directories[0]!, "memory.stat"), "utf8");
      return Number(/^(?:cache|file) (\d+)/m.exec(statistics)![1]);
    };
    // The kernel drops a disk's cache when its last descriptor is closed.
    await start(cgroup, `exec 3< ${DISK}; dd of=/dev/null bs=1M skip=32 count=16 <&3; read _`);
    await until(() => cachedBytes() > 15 * MIB, "a filled page cache", WAIT_MILLIS);
    const isEvicted = () => cgroup.evictPageCache().then(() => cachedBytes() < MIB);
    await until(isEvicted, "an empty page cache", WAIT_MILLIS);
  }));

test("a limit on reads slows them down", () =>
  withCgroup(["blkio"], async (cgroup) => {
    cgroup.limitReads(DEVICE, 10);
    const began = performance.now();
    assert.equal(await run(cgroup, READ_30_PAGES), 0);
    assert.ok(performance.now() - began > 2000);
  }));

test("a hung read blocks only its own cgroup, and completes when the limit is lifted", () =>
  withCgroup(["blkio"], async (cgroup) => {
    const reader = await startHungRead(cgroup);
    assert.equal(await withCgroup(["blkio"], (other) => run(other, READ_30_PAGES)), 0);
    assert.equal(reader.exitCode, null);
    cgroup.unthrottle();
    assert.equal(await endOf(reader), 0);
  }));

test("a running process that is added cannot fork at the limit of tasks", () =>
  withCgroup(["pids"], async (cgroup) => {
    const forks = async (limit: "current" | "max"): Promise<boolean> => {
      const shell = spawn("sh", ["-c", "read _; true & wait $!"]);
      cgroup.add(shell.pid!);
      cgroup.limitTasks(limit);
      shell.stdin.end("\n");
      return (await endOf(shell)) === 0;
    };
    assert.deepEqual([await forks("current"), await forks("max")], [false, true]);
  }));

test("a failure removes the cgroup with its descendants, and kills even a process with a hung read", async () => {
  let directories: readonly string[] = [];
  const processes: ChildProcessWithoutNullStreams[] = [];
  const failing = withCgroup(["cpu", "memory", "blkio", "pids"], async (cgroup) => {
    directories = cgroup.directories;
    processes.push(await startHungRead(cgroup.child("a")), await start(cgroup.child("b").child("c"), SPIN));
    assert.ok(directories.every((directory) => existsSync(join(directory, "b/c"))));
    throw new Error("planned");
  });
  await assert.rejects(failing, /planned/);
  assert.deepEqual(directories.filter(existsSync), []);
  assert.deepEqual(await Promise.all(processes.map(endOf)), ["SIGKILL", "SIGKILL"]);
});

test("a temporary cgroup is removed when its creator exits", () => {
  const directory = evaluate(`import { spawn } from "node:child_process";
    const cgroup = cgroups.Cgroup.temporary("cpu");
    cgroup.add(spawn("sleep", ["600"]).pid);
    console.log(cgroup.directories[0]);
    process.exit(1);`);
  assert.match(directory, /^\/sys\/fs\/cgroup\/\S+$/);
  assert.equal(existsSync(directory), false);
});
