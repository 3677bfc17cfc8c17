// `npm run interop`: tests the server with real clients, tools and peers. The last line is `N passed, N failed`, and `N
// not run` if the host lacks something. `--help` lists the options.
// The run must end by itself and leave no process behind.

import { AsyncLocalStorage } from "node:async_hooks";
import { join } from "node:path";
import { errorText } from "../src/base/error-text.ts";
import type { Case, Settings } from "../test/framework/case.ts";
import { readCommandLine } from "../test/framework/command-line.ts";
import { withFailureLogs } from "../test/framework/failure-logs.ts";
import { runPooled } from "../test/framework/job-pool.ts";
import { lackOf } from "../test/framework/needs.ts";
import { outputDir } from "../test/framework/paths.ts";
import { replacePeer } from "../test/framework/peers/go-programs.ts";
import { withOwnChildren } from "../test/framework/process/children.ts";
import { executableDir, ownProgram, PROGRAMS_VARIABLE } from "../test/framework/process/own-programs.ts";
import { runProgram } from "../test/framework/process/run-program.ts";
import { subject } from "../test/framework/server.ts";
import { allCases, type DeclaredCase, isSelected } from "./catalog.ts";

/** Only a case that hangs reaches this timeout. */
const defaultLimitMs = 300_000;
const isCi = Boolean(process.env["CI"]);

const USAGE = `npm run interop -- [words] [options]   runs the cases that one of the words selects, or all

A word selects by a part of the name, or is a folder (cluster/), a file (cluster/conditions), an id
(cluster/conditions#3) or a schedule (weekly/failover).

  --list            prints the names of the cases
  --json            prints their ids, names and schedules, and what they cover and need
  --part SCHEDULE   only the cases with this schedule
  --quick           as in CI: the short form of each case, and only one of several similar cases
  --except WORD     leaves out the cases that the word selects
  --jobs N          cases that run concurrently (1), more than one per CPU only while the CPUs have
                    idle time; those that measure time always run alone
  --seed S          seed for random choices (default: random; 1 with --quick)
  --ops N           operations of the differential case (100,000); a mixed cluster gets at most 20,000,
                    and the certificate fuzzer tries a tenth as many chains
  --rounds N        rounds of kills, failovers and replacements (50; under Patroni 10)
  --seconds N       seconds of load (60)
  --nodes N         control plane: nodes; node ramp: nodes added in each step (100)
  --churn N         control plane, node ramp: new pods per minute (120)
  --minutes N       control plane, node ramp: duration (3)
  --fault-seconds N control plane: time from one fault to the next (300)
  --executable      builds the single executable, and tests it instead of the scripts of bin/
  --own-tools       uses our etcdctl and etcdutl where the cases use the real ones
  --subject COMMAND tests another server instead of bin/etcd

A failed case keeps the logs of its members in .cache/failed. With the variable CI set, a case
fails if the host lacks what it needs, unless that is cgroup v1.`;

const { values, positionals, tokens } = readCommandLine(USAGE, {
  tokens: true,
  allowPositionals: true,
  options: {
    subject: { type: "string" },
    executable: { type: "boolean", default: false },
    "own-tools": { type: "boolean", default: false },
    quick: { type: "boolean", default: false },
    except: { type: "string" },
    part: { type: "string" },
    seed: { type: "string" },
    ops: { type: "string" },
    rounds: { type: "string" },
    seconds: { type: "string" },
    nodes: { type: "string", default: "100" },
    churn: { type: "string", default: "120" },
    minutes: { type: "string", default: "3" },
    "fault-seconds": { type: "string", default: "300" },
    jobs: { type: "string", default: "1" },
    list: { type: "boolean", default: false },
    json: { type: "boolean", default: false },
  },
});

/** Buffers each case's output, so that the output of concurrent cases is not interleaved. */
const printed = new AsyncLocalStorage<string[]>();
const print = console.log;
console.log = (...parts: unknown[]) => {
  const lines = printed.getStore();
  if (lines === undefined) print(...parts);
  else lines.push(parts.join(" "));
};

async function withLimit({ limitMs = defaultLimitMs, run }: Case, settings: Settings): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const limit = new Promise<never>((_resolve, reject) => {
    timer = setTimeout(() => reject(new Error(`timed out after ${limitMs / 1000} s`)), limitMs);
  });
  try {
    await Promise.race([run(settings), limit]);
  } finally {
    clearTimeout(timer);
  }
}

/** The command that runs only this case, with the same options and seed. */
function replayOf({ id }: DeclaredCase, { seed }: Settings): string {
  const quote = (word: string): string =>
    /^[\w./=#-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
  const options = tokens.flatMap((token) =>
    token.kind !== "option" || ["seed", "jobs", "except", "part"].includes(token.name)
      ? []
      : [token.value === undefined ? token.rawName : `${token.rawName}=${token.value}`],
  );
  return `npm run interop -- ${[id, ...options, `--seed=${seed}`].map(quote).join(" ")}`;
}

async function passes(one: DeclaredCase, settings: Settings): Promise<boolean> {
  const started = Date.now();
  const lines: string[] = [];
  let failure: unknown;
  try {
    const run = (): Promise<void> => withOwnChildren(() => withLimit(one, settings));
    await printed.run(lines, () =>
      withFailureLogs(join(outputDir, "failed", one.id.replace(/\W/g, "-")), run),
    );
  } catch (error) {
    failure = error ?? new Error("unknown");
  }
  for (const line of lines) print(line);
  const outcome = failure === undefined ? "ok     " : "FAILED ";
  print(`${outcome} ${one.name} (${((Date.now() - started) / 1000).toFixed(1)} s)`);
  if (failure !== undefined) print(indent(`${errorText(failure)}\nreplay: ${replayOf(one, settings)}`));
  return failure === undefined;
}

class Outcome {
  passed = 0;
  failed = 0;
  notRun = 0;

  async run(one: DeclaredCase, settings: Settings): Promise<void> {
    const lack = await lackOf(one.needs);
    if (lack !== undefined) {
      const isFailure = isCi && !lack.isOfHostKind;
      print(`${isFailure ? "FAILED  not run:" : "not run"} ${one.name}: ${lack.message}`);
      if (isFailure) this.failed++;
      else this.notRun++;
      return;
    }
    if (await passes(one, settings)) this.passed++;
    else this.failed++;
  }
}

function indent(text: string): string {
  const lines = text.split("\n").map((line) => (line.length > 2_000 ? `${line.slice(0, 2_000)} …` : line));
  return lines.map((line) => `        ${line}`).join("\n");
}

function count(option: "jobs" | "nodes" | "churn" | "minutes" | "fault-seconds"): number {
  if (!/^[1-9]\d*$/.test(values[option])) throw new Error(`--${option} must be a positive integer`);
  return Number(values[option]);
}

function isChosen(one: DeclaredCase): boolean {
  if (values.except !== undefined && isSelected(one, values.except)) return false;
  if (values.part !== undefined && one.schedule !== values.part) return false;
  if (positionals.length > 0) return positionals.some((word) => isSelected(one, word));
  return !(values.quick && one.longOnly === true);
}

async function main(): Promise<void> {
  const chosen = (await allCases()).filter(isChosen);
  if (values.list) return print(chosen.map(({ name }) => name).join("\n"));
  if (values.json) {
    const declared = chosen.map((one) => ({ ...one, needs: one.needs.map(({ name }) => name) }));
    return print(JSON.stringify(declared, null, 2));
  }
  if (values.executable) process.env[PROGRAMS_VARIABLE] = await executableDir();
  if (values["own-tools"])
    for (const name of ["etcdctl", "etcdutl"] as const) replacePeer(name, ownProgram(name));
  const settings: Settings = {
    subject: await subject(values.subject),
    quick: values.quick,
    seed: Number(values.seed ?? (values.quick ? 1 : Math.floor(Math.random() * 1_000_000))),
    operations: Number(values.ops ?? (values.quick ? 3_000 : 100_000)),
    seconds: Number(values.seconds ?? (values.quick ? 6 : 60)),
    rounds: Number(values.rounds ?? (values.quick ? 3 : 50)),
    failovers: Number(values.rounds ?? (values.quick ? 2 : 10)),
    plane: {
      nodes: count("nodes"),
      churn: count("churn"),
      minutes: count("minutes"),
      faultSeconds: count("fault-seconds"),
    },
  };
  console.log(`under test: ${settings.subject.argv.join(" ")}`);
  const outcome = new Outcome();
  const alone = chosen.filter((one) => one.alone === true);
  const together = chosen.filter((one) => one.alone !== true);
  await runPooled(together, count("jobs"), (one) => outcome.run(one, settings));
  for (const one of alone) await outcome.run(one, settings);
  const { passed, failed, notRun } = outcome;
  console.log(`${passed} passed, ${failed} failed${notRun > 0 ? `, ${notRun} not run` : ""}`);
  process.exitCode = failed > 0 || passed + notRun === 0 ? 1 : 0;
}

await runProgram(main);
