// `npm run conformance`: runs etcd's own end-to-end tests (the packages `common` and `e2e` of
// go.etcd.io/etcd/tests/v3), unchanged, against the commands in bin/. The last line is `N passed, N failed`. A test is
// never tried twice, because a retry would hide a rare fault.
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { readCommandLine } from "../../test/framework/command-line.ts";
import { programs, requireNeeds } from "../../test/framework/needs.ts";
import { makeRunDir, outputDir, removeRunDir } from "../../test/framework/paths.ts";
import { realPeer } from "../../test/framework/peers/go-programs.ts";
import { mustRun, runCommand, tail } from "../../test/framework/process/command.ts";
import { goModuleDir } from "../../test/framework/process/go-module.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { LEFT_OUT, QUICK, WITH_REAL_ETCDCTL, WITH_SHORT_TMPDIR } from "./selection.ts";
import { type Verdict, verdictOf } from "./verdict.ts";

const USAGE = `npm run conformance -- [words] [options]   runs etcd's tests whose names contain one of the words, or all

  A name begins with its suite, so "common/" or "e2e/" selects a whole suite.

  --list         prints the names of the tests
  --quick        as in CI: some tests of each service and tool, on fewer kinds of cluster
  --jobs N       tests that run concurrently (one per two CPUs); needs network namespaces
  --bin-dir DIR  tests the etcd, etcdctl and etcdutl in this directory instead of bin/`;

/** The packages of etcd's tests, and the programs that they are compiled into. */
const SUITES = { common: "conformance", e2e: "conformance-e2e" } as const;

/** The longest tests start dozens of clusters. Most steps have a much shorter limit of their own. */
const TEST_LIMIT_MS = 30 * 60_000;

/** The tests use fixed ports. The PID namespace kills the members that a failed test leaves behind. */
const IN_NAMESPACES = [
  ...["unshare", ...(process.getuid?.() === 0 ? [] : ["--map-root-user"])],
  ...["--net", "--pid", "--mount-proc", "--kill-child"],
  ...["sh", "-c", 'ip link set lo up && "$@"', "sh"],
];

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    list: { type: "boolean", default: false },
    quick: { type: "boolean", default: false },
    jobs: { type: "string", default: String(Math.max(1, availableParallelism() >> 1)) },
    "bin-dir": { type: "string", default: dirname(ownProgram("etcd")) },
  },
});

interface Test {
  /** The suite and the function, as in `e2e/TestGateway`. */
  readonly id: string;
  readonly name: string;
  readonly program: string;
}

/** What every test is started with. */
interface Setting {
  /** The command that precedes the test's own. */
  readonly wrapper: readonly string[];
  /** What the tests expect in a checkout of etcd, by its path there. */
  readonly checkout: Readonly<Record<string, string>>;
}

async function listTests(): Promise<Test[]> {
  const all: Test[] = [];
  for (const [suite, peer] of Object.entries(SUITES)) {
    const program = await realPeer(peer);
    for (const name of (await mustRun([program, "-test.list", "."])).match(/^Test\w+$/gm) ?? [])
      all.push({ id: `${suite}/${name}`, name, program });
  }
  const unknown = [...Object.keys(LEFT_OUT), ...QUICK, ...WITH_REAL_ETCDCTL, ...WITH_SHORT_TMPDIR].filter(
    (named) => !all.some(({ id }) => `${named}/`.startsWith(`${id}/`)),
  );
  if (unknown.length > 0)
    throw new Error(`etcd has no ${unknown.join(", ")}; update interop/conformance/selection.ts`);
  return all;
}

function isChosen(id: string): boolean {
  if (positionals.length > 0) return positionals.some((word) => id.includes(word));
  return !values.quick || QUICK.includes(id);
}

async function prepare(): Promise<Setting> {
  await requireNeeds(programs("curl"));
  const isolated = await mustRun([...IN_NAMESPACES, "true"]).then(
    () => true,
    () => false,
  );
  if (!isolated)
    console.log("no network namespaces (they need unshare and ip): one test at a time, on ports from 20000");
  const pinned = async (module: string, path: string): Promise<string> =>
    join(await goModuleDir("interop/conformance", module), path);
  const checkout = {
    "tests/fixtures": await pinned("go.etcd.io/etcd/tests/v3", "fixtures"),
    "etcd.conf.yml.sample": await pinned("go.etcd.io/etcd/v3", "etcd.conf.yml.sample"),
    "bin/etcd": resolve(values["bin-dir"], "etcd"),
    "bin/etcdctl": resolve(values["bin-dir"], "etcdctl"),
    "bin/etcdutl": resolve(values["bin-dir"], "etcdutl"),
    "bin/etcd-last-release": await realPeer("etcd-3.6"),
  };
  return { wrapper: isolated ? IN_NAMESPACES : [], checkout };
}

async function runTest({ wrapper, checkout }: Setting, { id, name, program }: Test): Promise<Verdict> {
  const etcdctl = WITH_REAL_ETCDCTL.includes(id) ? { "bin/etcdctl": await realPeer("etcdctl") } : {};
  const started = Date.now();
  const dir = makeRunDir("conformance");
  const cwd = join(dir, "tests", dirname(id));
  for (const folder of [cwd, join(dir, "bin")]) mkdirSync(folder, { recursive: true });
  for (const [path, target] of Object.entries({ ...checkout, ...etcdctl }))
    symlinkSync(target, join(dir, path));
  const argv = [...wrapper, program, "-test.v", "-test.run", `^${name}$`, ...skipFlags(id)];
  const { code, stdout, stderr } = await runCommand(argv, {
    cwd,
    env: { TMPDIR: WITH_SHORT_TMPDIR.includes(id) ? tmpdir() : dir, E2E_TEST_MINIMAL: String(values.quick) },
    timeoutMs: TEST_LIMIT_MS,
  });
  removeRunDir(dir);
  const verdict = verdictOf(id, code, stdout + stderr);
  const seconds = ((Date.now() - started) / 1000).toFixed(1);
  console.log(
    `${{ passed: "ok     ", failed: "FAILED ", skipped: "skipped" }[verdict]} ${id} (${seconds} s)`,
  );
  if (verdict === "failed") reportFailure(id, stdout + stderr);
  return verdict;
}

/** Returns the flags that leave out those subtests of a test that are listed in LEFT_OUT. */
function skipFlags(id: string): string[] {
  const subtests = Object.keys(LEFT_OUT).filter((named) => named.startsWith(`${id}/`));
  const patterns = subtests.map((named) => `/^${named.slice(id.length + 1)}$`);
  return patterns.length > 0 ? ["-test.skip", patterns.join("|")] : [];
}

function reportFailure(id: string, output: string): void {
  const file = join(outputDir, "failed", `${id}.log`);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, output);
  const reasons = output
    .match(/^\s*(--- FAIL|--- SKIP|Error Trace:|Error:.*\n|panic:|.*test timed out).*/gm)
    ?.join("\n");
  console.log(`${tail(reasons ?? output)}\nwhole output: ${file}`.replace(/^/gm, "        "));
  console.log(`        replay: npm run conformance -- ${id}${values.quick ? " --quick" : ""}`);
}

async function main(): Promise<void> {
  const waiting = (await listTests()).filter(({ id }) => isChosen(id) && !(id in LEFT_OUT));
  if (values.list) return console.log(waiting.map(({ id }) => id).join("\n"));
  const setting = await prepare();
  const counts = { passed: 0, failed: 0, skipped: 0 };
  const worker = async (): Promise<void> => {
    for (let test = waiting.shift(); test !== undefined; test = waiting.shift())
      counts[await runTest(setting, test)]++;
  };
  await Promise.all(Array.from({ length: setting.wrapper.length > 0 ? Number(values.jobs) : 1 }, worker));
  for (const [id, why] of Object.entries(LEFT_OUT)) if (isChosen(id)) console.log(`left out: ${id} ${why}`);
  const { passed, failed, skipped } = counts;
  console.log(`${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}`);
  process.exitCode = failed > 0 || passed === 0 ? 1 : 0;
}

await runProgram(main);
