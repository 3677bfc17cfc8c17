// Runs Kubernetes' conformance suite on a cluster with Cairn, and then each test that did not pass on one with etcd in
// Cairn's place. See USAGE.
import { join, resolve } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { currentCommit, RESULTS_DIR } from "../../test/framework/current-commit.ts";
import { NODES, requireNeeds } from "../../test/framework/needs.ts";
import type { Nodes } from "../../test/framework/nodes/nodes.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { type Store, withOneMember, withThreeMembers } from "./cluster.ts";
import { underFaults } from "./faults.ts";
import { buildWorkloads } from "./images.ts";
import { listTests, type Outcome, runTests, type Test } from "./shards.ts";
import { excuseOf, Runs, tableOf } from "./verdicts.ts";

const USAGE = `npm run campaign -- kubernetes [options]

Runs Kubernetes' conformance suite on one control-plane node and two workers, and repeats with etcd what does not pass
with Cairn. It needs root, Debian 12, cgroup v1, Go, micromamba and what ".ci/tools nodes" installs.

  --faults        runs the tests of API machinery and apps on three control-plane nodes. About once a minute, the leader
                  is killed, frozen or cut off. The members begin as etcd, and move to Cairn during the first minutes
  --control       runs all tests with etcd too, and lists those that fail there. A fault hits a test by chance, so one
                  repetition with etcd rarely fails in the same way
  --match REGEXP  runs only the tests whose title matches, such as sig-apps
  --list          prints the titles
  --jobs N        how many tests run at once; those marked [Serial] run alone, at the end (8)
  --results DIR   where outcomes and logs are kept. A run resumes there, and never repeats a test that has an outcome
                  (a directory for this commit, or a new one if a file has changed since)

It prints the counts by SIG, and then "N passed, N failed". A test that does not pass on Cairn counts as failed, unless it
is a known failure of the rig and fails on etcd too. Such a test is in neither count.`;

const { values } = readCommandLine(USAGE, {
  options: {
    faults: { type: "boolean" },
    control: { type: "boolean" },
    match: { type: "string" },
    list: { type: "boolean" },
    jobs: { type: "string", default: "8" },
    results: { type: "string" },
  },
});
const match = values.match ?? (values.faults ? "^.sig-(api-machinery|apps)" : "");
const jobs = Number(values.jobs);
if (!Number.isInteger(jobs) || jobs < 1) refuse(USAGE, "--jobs must be a positive number.");

function resultsDirectory(): string {
  if (values.results !== undefined) return resolve(values.results);
  const commit = currentCommit();
  const name = values.faults ? "kubernetes-faults" : "kubernetes";
  return join(RESULTS_DIR, commit, commit.endsWith("-dirty") ? `${name}-${Date.now()}` : name);
}

async function runOn(store: Store, tests: readonly Test[], runs: Runs, directory: string): Promise<void> {
  let done = 0;
  const ended = (outcome: Outcome): void => {
    runs.add({ ...outcome, store });
    console.log(
      `${++done}/${tests.length} ${outcome.state} on ${store} in ${outcome.seconds} s: ${outcome.title}`,
    );
  };
  const runAll = (nodes: Nodes) => runTests(nodes, tests, { jobs, logDir: directory }, ended);
  const log = join(directory, `faults-${store}.log`);
  if (values.faults)
    await withThreeMembers(store, (nodes) => underFaults(nodes, store, log, () => runAll(nodes)));
  else await withOneMember(store, runAll);
}

async function run(tests: readonly Test[]): Promise<void> {
  const directory = resultsDirectory();
  const runs = new Runs(directory);
  console.log(`Running ${tests.length} tests. The results are kept in ${directory}.`);
  for (const store of ["cairn", "etcd"] as const) {
    const open = tests.filter(({ title }) =>
      values.control ? runs.of(title, store) === undefined : runs.nextStore(title) === store,
    );
    if (open.length > 0) await runOn(store, open, runs, directory);
  }
  const verdicts = new Map(tests.map(({ title }) => [title, runs.verdict(title)]));
  const others = [...verdicts].filter(([, verdict]) => verdict !== "passed");
  for (const [title, verdict] of others) {
    const { message, log } = runs.of(title, "cairn")!;
    console.log(
      `\n${verdict}: ${title}\n  ${excuseOf(title, verdict) ?? message.split("\n")[0]}\n  see ${log}`,
    );
  }
  for (const [title, verdict] of verdicts) {
    const control = runs.of(title, "etcd");
    if (verdict === "passed" && control?.state === "failed")
      console.log(
        `\nfailed only on etcd: ${title}\n  ${control.message.split("\n")[0]}\n  see ${control.log}`,
      );
  }
  const failed = others.filter(([title, verdict]) => excuseOf(title, verdict) === undefined).length;
  console.log(`\n${tableOf(verdicts)}\n\nKnown failures of the rig: ${others.length - failed}`);
  console.log(`${tests.length - others.length} passed, ${failed} failed`);
  process.exitCode = failed > 0 ? 1 : 0;
}

await runProgram(async () => {
  try {
    await requireNeeds(NODES);
    // A build would starve a running cluster.
    await buildWorkloads();
    const tests = (await listTests()).filter(({ title }) => new RegExp(match).test(title));
    if (tests.length === 0) refuse(USAGE, `No test matches ${match}. --list prints the titles.`);
    if (values.list) console.log(tests.map(({ title }) => title).join("\n"));
    else await run(tests);
  } catch (error) {
    console.error(errorText(error));
    process.exitCode = 1;
  }
});
