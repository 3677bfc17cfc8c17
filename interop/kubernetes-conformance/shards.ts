// Runs Kubernetes' own e2e.test on a cluster, a few tests in each process. A test counts as passed only if the report of
// its process says so.
import { randomBytes } from "node:crypto";
import { existsSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { check } from "../../test/framework/case.ts";
import type { Nodes } from "../../test/framework/nodes/nodes.ts";
import { makeRunDir } from "../../test/framework/paths.ts";
import { realPeer } from "../../test/framework/peers/go-programs.ts";
import { mustRun, tail } from "../../test/framework/process/command.ts";

export interface Test {
  /** As Ginkgo prints it, beginning with the SIG in brackets. */
  readonly title: string;
  /** The test needs the whole cluster to itself. */
  readonly isSerial: boolean;
  readonly isSlow: boolean;
}

export interface Outcome {
  readonly title: string;
  readonly state: "passed" | "failed" | "skipped";
  readonly seconds: number;
  /** Why the test failed, or why it skipped itself. */
  readonly message: string;
  /** The file with the output of the test's shard. */
  readonly log: string;
}

/** The fields that we read of a SpecReport in Ginkgo's JSON. */
interface Spec {
  readonly ContainerHierarchyTexts: readonly string[] | null;
  readonly LeafNodeType: string;
  readonly LeafNodeText: string;
  readonly State: string;
  /** In nanoseconds. */
  readonly RunTime: number;
  readonly Failure?: { readonly Message: string };
}

const SELECTION = ["--ginkgo.no-color", "--ginkgo.label-filter=Conformance"];
/** A process takes seconds of CPU time to start, and an interrupted run repeats its open shards. */
const TESTS_PER_SHARD = 6;
/** Only a shard that hangs reaches this timeout. Ginkgo still writes its report then. */
const SHARD_SECONDS = 2700;

const titleOf = (spec: Spec): string =>
  [...(spec.ContainerHierarchyTexts ?? []), spec.LeafNodeText].join(" ");
const specsOf = (report: string): Spec[] => JSON.parse(readFileSync(report, "utf8"))[0].SpecReports;

/** All conformance tests that e2e.test has. It needs no cluster. */
export async function listTests(): Promise<Test[]> {
  const report = join(makeRunDir("e2e"), "all.json");
  const flags = [...SELECTION, "--ginkgo.dry-run", `--ginkgo.json-report=${report}`];
  await mustRun([await realPeer("e2e.test"), ...flags], { timeoutMs: 600_000 });
  const titles = specsOf(report)
    .filter(({ LeafNodeType, State }) => LeafNodeType === "It" && State === "passed")
    .map(titleOf);
  check(titles.length > 0, "e2e.test lists no conformance test");
  return titles
    .sort()
    .map((title) => ({ title, isSerial: title.includes("[Serial]"), isSlow: title.includes("[Slow]") }));
}

/** Deals the tests out like cards, because neighbours are alike, and some kinds of test take minutes. */
function shardsOf(tests: readonly Test[], jobs: number): Test[][] {
  const count = Math.max(Math.ceil(tests.length / TESTS_PER_SHARD), Math.min(jobs, tests.length));
  const slowFirst = tests.toSorted((a, b) => Number(b.isSlow) - Number(a.isSlow));
  return Array.from({ length: count }, (_, shard) => slowFirst.filter((_, at) => at % count === shard));
}

/**
 * Runs the tests on cp1, and writes their output into `logDir`. Throws if e2e.test does not get to one of them, since
 * that says nothing about the test.
 */
async function runShard(nodes: Nodes, tests: readonly Test[], logDir: string): Promise<Outcome[]> {
  const name = `e2e-${randomBytes(4).toString("hex")}`;
  const [log, report] = [join(logDir, `${name}.log`), join(nodes.shared, `${name}.json`)];
  const focus = tests.map(({ title }) => `${title.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")}$`).join("|");
  // A node sees the host's root file system at /host.
  const script = `/host${realpathSync(await realPeer("e2e.test"))} --kubeconfig=/etc/kubernetes/admin.conf ${SELECTION.join(" ")} \\
    --ginkgo.timeout=${SHARD_SECONDS}s --ginkgo.json-report=/shared/${name}.json --ginkgo.focus="$(cat)" 2>&1`;
  const { stdout } = await nodes.try("cp1", script, { input: focus, seconds: SHARD_SECONDS + 120 });
  writeFileSync(log, stdout);
  check(existsSync(report), `e2e.test wrote no report: see ${log}\n${tail(stdout)}`);
  const specs = new Map(specsOf(report).map((spec) => [titleOf(spec), spec]));
  rmSync(report);
  return tests.map(({ title }) => {
    const { State, RunTime, Failure } = specs.get(title) ?? {};
    // A test that skips itself gives a reason.
    check(State === "passed" || Failure !== undefined, `e2e.test did not run "${title}": see ${log}`);
    const state = State === "passed" || State === "skipped" ? State : "failed";
    return { title, state, seconds: Math.round(RunTime! / 1e9), message: Failure?.Message ?? "", log };
  });
}

/** Runs `jobs` shards at once, and then the serial tests. `ended` gets each outcome when its shard has ended. */
export async function runTests(
  nodes: Nodes,
  tests: readonly Test[],
  { jobs, logDir }: { readonly jobs: number; readonly logDir: string },
  ended: (outcome: Outcome) => void,
): Promise<void> {
  for (const isSerial of [false, true]) {
    const width = isSerial ? 1 : jobs;
    const shards = shardsOf(
      tests.filter((test) => test.isSerial === isSerial),
      width,
    );
    const work = async (): Promise<void> => {
      while (shards.length > 0) (await runShard(nodes, shards.shift()!, logDir)).forEach(ended);
    };
    await Promise.all(Array.from({ length: width }, work));
  }
}
