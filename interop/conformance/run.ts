// `npm run conformance`: runs etcd's own end-to-end tests (go.etcd.io/etcd/tests/v3/common), unchanged, against the
// commands in bin/. The last line is `N passed, N failed`. A test is never tried twice (decision 143).
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { dirname, join, resolve } from "node:path";
import { readCommandLine } from "../../test/framework/command-line.ts";
import { makeRunDir, outputDir, removeRunDir } from "../../test/framework/paths.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { mustRun, runCommand, tail } from "../../test/framework/process/command.ts";
import { goModuleDir } from "../../test/framework/process/go-module.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { EMPTY, LEFT_OUT, QUICK } from "./selection.ts";

const USAGE = `npm run conformance -- [words] [options]   runs etcd's tests whose names contain one of the words, or all

  --list         prints the names of the tests
  --quick        as in CI: some tests of each service, on fewer kinds of cluster
  --jobs N       tests that run concurrently (one per two CPUs); needs network namespaces
  --bin-dir DIR  tests the etcd, etcdctl and etcdutl in this directory instead of bin/`;

/** The longest tests start dozens of clusters. Each step has a much shorter limit of its own. */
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

async function chooseTests(suite: string): Promise<string[]> {
  const all: string[] = (await mustRun([suite, "-test.list", "."])).match(/^Test\w+$/gm) ?? [];
  const unknown = [...Object.keys(LEFT_OUT), ...QUICK].filter((name) => !all.includes(name));
  if (unknown.length > 0)
    throw new Error(`etcd has no ${unknown.join(", ")}; update interop/conformance/selection.ts`);
  const runnable = all.filter((name) => !(name in LEFT_OUT));
  if (positionals.length > 0)
    return runnable.filter((name) => positionals.some((word) => name.includes(word)));
  return values.quick ? [...QUICK] : runnable;
}

type Verdict = "passed" | "failed" | "empty";

async function runTest(command: readonly string[], fixtures: string, name: string): Promise<Verdict> {
  const started = Date.now();
  const dir = makeRunDir("conformance");
  const cwd = join(dir, "common");
  mkdirSync(cwd);
  // The tests look for their certificates in the parent directory.
  symlinkSync(fixtures, join(dir, "fixtures"));
  const { code, stdout, stderr } = await runCommand([...command, "-test.v", "-test.run", `^${name}$`], {
    cwd,
    env: { TMPDIR: dir, E2E_TEST_MINIMAL: String(values.quick) },
    timeoutMs: TEST_LIMIT_MS,
  });
  removeRunDir(dir);
  const ended = (word: string): boolean => code === 0 && stdout.includes(`--- ${word}: ${name} (`);
  if (ended("SKIP") && EMPTY.test(name)) return "empty";
  const seconds = ((Date.now() - started) / 1000).toFixed(1);
  console.log(`${ended("PASS") ? "ok     " : "FAILED "} ${name} (${seconds} s)`);
  if (ended("PASS")) return "passed";
  reportFailure(name, stdout + stderr);
  return "failed";
}

function reportFailure(name: string, output: string): void {
  const file = join(outputDir, "failed", `${name}.log`);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, output);
  const reasons = output
    .match(/^\s*(--- FAIL|Error Trace:|Error:.*\n|panic:|.*test timed out).*/gm)
    ?.join("\n");
  console.log(`${tail(reasons ?? output)}\nwhole output: ${file}`.replace(/^/gm, "        "));
  console.log(`        replay: npm run conformance -- ${name}${values.quick ? " --quick" : ""}`);
}

async function main(): Promise<void> {
  const suite = await peer("conformance");
  const waiting = await chooseTests(suite);
  if (values.list) return console.log(waiting.join("\n"));
  const fixtures = join(await goModuleDir("interop/conformance", "go.etcd.io/etcd/tests/v3"), "fixtures");
  const isolated = await mustRun([...IN_NAMESPACES, "true"]).then(
    () => true,
    () => false,
  );
  if (!isolated)
    console.log("no network namespaces (they need unshare and ip): one test at a time, on ports from 20000");
  const command = [...(isolated ? IN_NAMESPACES : []), suite, "-bin-dir", resolve(values["bin-dir"])];
  const counts = { passed: 0, failed: 0, empty: 0 };
  const worker = async (): Promise<void> => {
    for (let name = waiting.shift(); name !== undefined; name = waiting.shift())
      counts[await runTest(command, fixtures, name)]++;
  };
  await Promise.all(Array.from({ length: isolated ? Number(values.jobs) : 1 }, worker));
  for (const [name, why] of Object.entries(LEFT_OUT)) console.log(`left out: ${name} ${why}`);
  if (counts.empty > 0) console.log(`left out: ${counts.empty} tests that are empty in etcd`);
  console.log(`${counts.passed} passed, ${counts.failed} failed`);
  process.exitCode = counts.failed > 0 || counts.passed === 0 ? 1 : 0;
}

await runProgram(main);
