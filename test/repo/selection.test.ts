// Goal: what the cases declare leaves no gap: each case is selected by some path, each source selects a case, and each case
// and campaign runs on a schedule. Method: ask the planners of `.ci/run --changed`, `npm run long` and `npm test`.
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { test } from "node:test";
import { allCases, isSelected } from "../../interop/catalog.ts";
import { planFor } from "../../scripts/check/changed.ts";
import { allParts, CAMPAIGNS, type Part } from "../../scripts/check/long-parts.ts";
import { type Result, Results, reportOf } from "../../scripts/check/results.ts";
import { buildFor, selectTests } from "../../scripts/check/test-files.ts";
import { stages } from "../../scripts/ci/stages.ts";
import { projectFile } from "../../src/node/testing/project-files.ts";
import { temporaryDirectory } from "../../src/node/testing/temporary-directory.ts";
import { CGROUP_V1, lackOf, type Need, programs } from "../framework/needs.ts";

const cases = await allCases();
const plan = (...paths: string[]) => planFor(paths, stages(1), cases);
const sourcesOf = (folder: string): string[] =>
  readdirSync(projectFile(folder), { recursive: true, encoding: "utf8" })
    .map((name) => `${folder}/${name}`)
    .filter(
      (path) =>
        !/\.md$|\.test\.ts$|\/(testing|testdata)\//.test(path) && statSync(projectFile(path)).isFile(),
    );

test("every source in src selects a case that --changed runs", () => {
  assert.deepEqual(
    sourcesOf("src").filter((path) => plan(path).files.length === 0),
    [],
  );
});

test("every case is selected by a path that it tests, and not only by its own sources", () => {
  const { files, byHand } = plan(...["src", "bin", "deploy", "scripts", "test/framework"].flatMap(sourcesOf));
  const words = [...files, ...byHand.flatMap((command) => command.split(" "))];
  assert.deepEqual(
    cases.filter(({ file }) => !words.includes(file)).map(({ id }) => id),
    [],
  );
});

test("every file in interop/cases selects the cases that use it", () => {
  const selectsNothing = (path: string): boolean => plan(path).files.length + plan(path).byHand.length === 0;
  assert.deepEqual(sourcesOf("interop/cases").filter(selectsNothing), []);
  assert.deepEqual(plan("interop/cases/cluster/condition-clients.ts").files, ["cluster/conditions"]);
});

test("whatever a case, a campaign or a stage covers exists, and a folder ends with a slash", () => {
  const paths = new Set<string>([...cases, ...CAMPAIGNS, ...stages(1)].flatMap(({ covers }) => covers));
  const isRight = (path: string): boolean =>
    existsSync(projectFile(path)) && statSync(projectFile(path)).isDirectory() === path.endsWith("/");
  assert.deepEqual(
    [...paths].filter((path) => !isRight(path)),
    [],
  );
});

test("a change of the conditions selects their cases, and one of a document the cases that follow it", () => {
  const { files, byHand } = plan("src/member/health/conditions.ts");
  for (const file of ["cluster/conditions", "cluster/degraded-member", "cluster/small-member"])
    assert.ok(files.includes(file), file);
  assert.match(byHand.join(), /npm run long -- .*\bfailover\b/);
  assert.ok(plan("docs/backup.md").files.includes("backup/backup"));
  assert.deepEqual(plan("deploy/helm/README.md").files, []);
});

test("--changed adds up the paths, leaves the nodes to be run by hand, and gives an unknown path every stage", () => {
  const both = plan("src/tools/etcdctl/main.ts", "src/tools/cert/main.ts");
  assert.deepEqual(both.stages, ["check", "slow", "procedures", "conformance"]);
  for (const file of ["clients/etcdctl", "certificates/cert-command"])
    assert.ok(both.files.includes(file), file);
  assert.deepEqual(both.byHand, ["npm run interop -- kubernetes/first-year"]);
  assert.deepEqual(plan("src/core/new.test.ts", "interop/README.md"), {
    stages: ["check", "slow"],
    files: [],
    byHand: [],
  });
  assert.equal(plan("src/new/part.ts").stages.length, stages(1).length);
});

test("every case has its own name, and is in exactly one step of npm run long", async () => {
  assert.equal(new Set(cases.map(({ name }) => name)).size, cases.length);
  const steps = (await allParts()).flatMap((part) => part.steps);
  for (const one of cases) {
    const runs = steps.filter((step) => {
      const [, schedule, rest] = /--part (\S+)(.*)/.exec(step) ?? [];
      const files = rest?.match(/\w+\/[\w-]+/g) ?? [one.file];
      return schedule === one.schedule && files.some((word) => isSelected(one, word));
    });
    assert.equal(runs.length, 1, one.id);
    assert.ok(runs[0]!.endsWith(one.longOptions), one.id);
  }
});

test("every campaign is in a part, and a host without cgroup v1 skips no case that it could run", async () => {
  const parts = await allParts();
  assert.equal(new Set(parts.map(({ name }) => name)).size, parts.length, "a part has two schedules");
  assert.equal(
    new Set(CAMPAIGNS.map(({ schedule }) => schedule)).size,
    CAMPAIGNS.length,
    "a part is listed twice",
  );
  const steps = parts.flatMap((part) => part.steps).join("\n");
  const campaigns = readFileSync(projectFile("scripts/check/campaign.ts"), "utf8");
  for (const name of campaigns.match(/(?<=^ {2}\[")[\w-]+/gm)!)
    assert.ok(steps.includes(`campaign.js ${name}`), name);
  for (const { id, schedule, needs } of cases) {
    const part = parts.find(({ name }) => schedule.endsWith(`/${name}`))!;
    assert.equal(needs.includes(CGROUP_V1), part.needs.includes(CGROUP_V1), id);
  }
});

test("a missing tool is named with its remedy, and only the kind of host excuses it", async () => {
  const present: Need = { name: "air", remedy: "breathe", isMet: () => true };
  assert.equal(await lackOf([present]), undefined);
  assert.deepEqual(await lackOf([present, ...programs("no-such-tool", "/no/such/file")]), {
    message: "needs no-such-tool, /no/such/file (run .ci/tools long)",
    isOfHostKind: false,
  });
  assert.deepEqual(await lackOf([{ ...CGROUP_V1, isMet: () => false }]), {
    message: "needs cgroup v1 (this kind of host does not have it)",
    isOfHostKind: true,
  });
});

const ROWS = /^\| (`|all).*/gm;
const partNamed = (name: string): Part => ({
  name,
  schedule: "weekly",
  needs: [],
  covers: [],
  steps: ["", ""],
  sample: "",
});

test("the report tells a whole part from a sample, a failure and a part that has not run to its end", () => {
  const outcomes = {
    "stage-check": "passed",
    "a-1": "passed",
    "a-2": "passed",
    "b-sample": "passed",
    "c-1": "passed",
    "c-2": "FAILED",
    "d-2": "passed",
    "stage-nodes": "not run",
  } as const;
  const get = (name: string): Result | undefined => {
    const outcome = outcomes[name as keyof typeof outcomes];
    return outcome && { step: name, seed: "1", outcome, seconds: 60, passed: 7 };
  };
  assert.deepEqual(
    reportOf({ commit: "abc", get }, ["check", "nodes"], [..."abcde"].map(partNamed)).match(ROWS),
    [
      "| `check` | passed | 7 | 1.0 |",
      "| `nodes` | not run | | |",
      "| all | 1 of 2 steps passed | 7 | 1.0 |",
      "| `a` | weekly | passed | 14 | 2.0 |",
      "| `b` | weekly | sample passed | 7 | 1.0 |",
      "| `c` | weekly | **failed** | 14 | 2.0 |",
      "| `d` | weekly | 1 of 2 steps passed | 7 | 1.0 |",
      "| `e` | weekly | not run | | |",
    ],
  );
});

test("the report shows a failure, however often the step passes afterwards", () => {
  const results = new Results(temporaryDirectory());
  for (const outcome of ["FAILED", "passed", "passed"] as const)
    results.set("stage-check", { step: "check", seed: "1", outcome, seconds: 60, passed: 7 });
  const report = reportOf(results, ["check"], []);
  assert.match(report, /`check` \| passed, \*\*after a failure/);
});

test("a sample does not hide that the whole part has failed", () => {
  const results = new Results(temporaryDirectory());
  results.set("a-2", { step: "", seed: "1", outcome: "FAILED", seconds: 60, passed: 7 });
  results.set("a-sample", { step: "", seed: "1", outcome: "passed", seconds: 60, passed: 7 });
  assert.match(reportOf(results, [], [partNamed("a")]), /weekly \| \*\*failed/);
});

test("npm test builds the tools and the bundle only for tests that need them", () => {
  assert.equal(buildFor(selectTests(["src/member/", "src/core/"])), undefined);
  assert.equal(buildFor(selectTests(["src/node/dns/message"])), "tsc -b tsconfig.tools.json");
  for (const word of ["src/tools/lab/commands", "test/repo/tidy"])
    assert.equal(buildFor(selectTests([word])), "npm run --silent build", word);
});
