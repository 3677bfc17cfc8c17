// Goal: `npm run budget` counts and judges as bench/README.md says. Method: lines of strace, small budgets, and a
// temporary git repository. The stage `bench` runs the measurement itself.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { costOfTrace, noCost } from "../../bench/budget/counts.ts";
import { unexplainedCommit } from "../../bench/budget/history.ts";
import { WASTE } from "../../bench/budget/program.ts";
import { type Budget, explain, judge } from "../../bench/budget/verdict.ts";
import { builtFile } from "../../src/node/testing/project-files.ts";

test("a trace counts the member's own calls, and what they have written", () => {
  const trace = `
10    read(20<socket:[71]>, ""..., 65536) = 5190
10    write(21<socket:[72]>, ""..., 5300) = 5300
10    writev(21<socket:[72]>, [...], 2) = -1 EAGAIN (Resource temporarily unavailable)
11    pwrite64(22</data/0001.log>, ""..., 4096, 8192) = 4096
11    statx(AT_FDCWD</>, "/data/0001.log", AT_STATX_SYNC_AS_STAT, STATX_ALL, {stx_size=4194304, ...}) = 0
10    clone3({flags=CLONE_VM|CLONE_THREAD, exit_signal=0}, 88) = 12
12    getpid() = 10
13    flock(3</data/lock>, LOCK_EX|LOCK_NB) = 0
10    clone(child_stack=NULL, flags=CLONE_CHILD_SETTID|SIGCHLD) = 13
11    write(5<anon_inode:[eventfd]>, ""..., 8) = 8
10    read(23</sys/devices/system/cpu/cpu7/cpufreq/scaling_cur_freq>, ""..., 4096) = 8
10    pread64(22</data/0001.log>, ""..., 500, 8192) = 500
10    pwrite64(18</probe/report>, ""..., 24, 0) = 24
`;
  const { counts, calls } = costOfTrace(trace, 10, "/probe");
  const expected = {
    systemCalls: 9,
    wakeUps: 4,
    messages: 1,
    socketBytes: 5300,
    fileBytes: 4096,
    readBytes: 500,
  };
  assert.deepEqual(counts, { ...noCost().counts, ...expected });
  assert.equal(Object.keys(calls).join(), "read,write,writev,pwrite64,statx,clone3,getpid,clone,pread64");
});

function budgetOf(systemCalls: number): Budget {
  return { get: { counts: { ...noCost().counts, systemCalls }, calls: { statx: systemCalls } } };
}

test("a count fails when it has grown by 5 %, and a gain of 5 % is reported", () => {
  const outcome = (budget: number, measured: number) =>
    judge(budgetOf(budget), budgetOf(measured))[0]!.outcome;
  const outcomes = [95, 96, 104, 105].map((measured) => outcome(100, measured));
  assert.deepEqual(outcomes, ["lower", "ok", "ok", "FAILED"]);
  assert.deepEqual([outcome(0, 0), outcome(0, 1)], ["ok", "FAILED"]);
  const [budget, measured] = [budgetOf(3), budgetOf(6)];
  assert.match(explain(judge(budget, measured)[0]!, budget, measured), /statx from 3 to 6/);
});

test("an operation fails if it has no budget, or is no longer measured", () => {
  for (const verdicts of [judge({}, budgetOf(1)), judge(budgetOf(1), {})])
    assert.deepEqual([...new Set(verdicts.map(({ outcome }) => outcome))], ["FAILED"]);
});

const skip = spawnSync("git", ["--version"]).status !== 0 && "git is not installed";

test("the last commit that changed the budget must say why", { skip }, (t) => {
  const root = mkdtempSync(join(tmpdir(), "cairn-history-"));
  t.after(() => rmSync(root, { recursive: true }));
  const env = { PATH: process.env["PATH"], GIT_CONFIG_NOSYSTEM: "1" };
  const git = (...args: string[]) =>
    execFileSync("git", ["-c", "user.name=a", "-c", "user.email=a@example.com", ...args], { cwd: root, env });
  const commit = (file: string, message: string): string | undefined => {
    writeFileSync(join(root, file), message);
    git("add", file);
    git("commit", "-m", message);
    return unexplainedCommit(root, "budget.json");
  };
  assert.equal(unexplainedCommit(root, "budget.json"), undefined);
  git("-c", "init.defaultBranch=main", "init");
  assert.equal(commit("budget.json", "the start of a shallow clone"), undefined);
  assert.match(commit("budget.json", "log: add a stat")!, /log: add a stat/);
  assert.match(commit("other", "docs: explain\n\nBudget: in the wrong commit")!, /log: add a stat/);
  assert.equal(commit("budget.json", "log: add a stat\n\nBudget: it finds a deleted directory"), undefined);
});

test("every waste that --planted needs can be planted in the bundles", () => {
  const names = readdirSync(builtFile("dist/bin")).filter((name) => /\.c?js$/.test(name));
  const bundles = names.map((name) => readFileSync(builtFile(`dist/bin/${name}`), "latin1"));
  const stale = WASTE.filter(({ after }) => bundles.every((text) => text.search(after) < 0));
  assert.deepEqual(stale, [], "update bench/budget/program.ts");
});
