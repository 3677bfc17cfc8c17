// `npm run bench`: compares Cairn with a real etcd 3.7.5. Both run the same workload, on the same
// machine and disk, with new data each time.
//   npm run bench -- --help
// Each ratio is the median over all pairs of runs. A ratio above 1 always means that Cairn is better.

import { mkdirSync, writeFileSync } from "node:fs";
import { availableParallelism, cpus } from "node:os";
import { dirname, join } from "node:path";
import { NODE_VERSION } from "../scripts/executable/node-binary.ts";
import { errorText } from "../src/base/error-text.ts";
import { type Certificates, makeCertificates } from "../test/framework/certificates.ts";
import { readCommandLine, refuse } from "../test/framework/command-line.ts";
import { makeRunDir } from "../test/framework/paths.ts";
import { runProgram } from "../test/framework/process/run-program.ts";
import type { ServerCommand } from "../test/framework/server.ts";
import { median } from "../test/framework/statistics.ts";
import { followersWorkload } from "./followers.ts";
import { postgresWorkloads } from "./postgres.ts";
import { type Measures, type MemorySeries, type Session, withSession } from "./session.ts";
import { cairnOnShippedNode, serverNamed } from "./shipped-node.ts";
import { startWorkload } from "./start.ts";
import { together } from "./together.ts";
import { widthWorkloads } from "./width/width.ts";
import { type Comparison, metrics, type StandaloneWorkload, type Workload, workloads } from "./workloads.ts";

interface Row {
  readonly name: string;
  readonly metric: string;
  readonly unit: string;
  readonly ours: number;
  readonly peer: number | null;
  readonly ratio: number | null;
  readonly ratioMin: number | null;
  readonly ratioMax: number | null;
  readonly pairs: number;
}

/** What `--json` writes, besides the description of the machine. */
interface Report {
  readonly workloads: Row[];
  readonly failed: string[];
  readonly memory: MemorySeries[];
}

const USAGE = `npm run bench -- [options]   compares Cairn with a real etcd; a ratio above 1 means that Cairn is better

  --list         prints the names of the workloads
  --only WORDS   runs the workloads whose names contain one of the words (comma-separated);
                 followers, day-light, day-tenth, the bursts, last-resort and postgres-soak run only when their whole name is given
  --pairs N      runs of each side; the ratio is the median (3)
  --quick        a short form, for a first look
  --seconds N    how long idle and the days are measured (30), or the time before and after a burst (300)
  --together     runs both sides of all pairs at the same time; for idle, the days and the bursts
  --side-by-side runs the two sides of each pair at the same time, and changes their order; for the same workloads
  --json FILE    also writes the results as JSON, with memory over time
  --alone        does not run etcd
  --logs DIR     stops the members cleanly, and keeps their output and last metrics there
  --node-flags=FLAGS  for the Node that runs Cairn, such as --trace-gc or --cpu-prof; use with --logs
  --ours SERVER  a commit or a command, instead of bin/etcd on Node ${NODE_VERSION}, which the executable ships
  --against SERVER  a commit or a command, instead of etcd

To see a change of 3 %: npm run bench -- --against COMMIT --only followers
To see its latency too:  npm run bench -- --against COMMIT --only day-light --side-by-side`;

const LEGEND = `× above 1 means that ours is better: the median of the pairs, with their range.
bench/README.md explains the workloads and their rows.
`;

const OPTIONS = {
  only: { type: "string" },
  pairs: { type: "string" },
  quick: { type: "boolean", default: false },
  seconds: { type: "string" },
  together: { type: "boolean", default: false },
  "side-by-side": { type: "boolean", default: false },
  against: { type: "string" },
  json: { type: "string" },
  ours: { type: "string" },
  alone: { type: "boolean", default: false },
  logs: { type: "string" },
  "node-flags": { type: "string" },
  list: { type: "boolean", default: false },
} as const;

const { values } = readCommandLine(USAGE, { options: OPTIONS });
for (const name of ["pairs", "seconds"] as const)
  if (!/^[1-9]\d*$/.test(values[name] ?? "1")) refuse(USAGE, `--${name} must be a whole number, at least 1`);
const seconds = values.seconds === undefined ? undefined : Number(values.seconds);

function rowsOf(workload: Workload | StandaloneWorkload, { ours, peer }: Comparison): Row[] {
  const main = workload.main ?? "rate";
  const names = Object.keys(ours[0]!).sort((a, b) => Number(b === main) - Number(a === main));
  return names.map((metric) => {
    const { unit, lessIsBetter } =
      ("metric" in workload && workload.metric) || metrics[metric.split("@")[0]!]!;
    const left = ours.map((one) => one[metric]!);
    const right = peer.map((one) => one[metric]);
    const known = right.length > 0 && right.every((one) => one !== undefined);
    const ratios = known ? left.map((one, i) => (lessIsBetter ? right[i]! / one : one / right[i]!)) : [];
    return {
      name: metric === main ? workload.name : `${workload.name} ${metric}`,
      metric,
      unit,
      ours: median(left),
      peer: known ? median(right as number[]) : null,
      ratio: known ? median(ratios) : null,
      ratioMin: known ? Math.min(...ratios) : null,
      ratioMax: known ? Math.max(...ratios) : null,
      pairs: left.length,
    };
  });
}

function format(value: number | null): string {
  if (value === null) return "-";
  if (value >= 1000) return value.toFixed(0);
  return value >= 10 ? value.toFixed(1) : value.toFixed(3);
}

function printRow({ name, unit, ours, peer, ratio, ratioMin, ratioMax }: Row): void {
  const spread =
    ratio === null ? "" : `× ${ratio.toFixed(2)}  (${ratioMin!.toFixed(2)}–${ratioMax!.toFixed(2)})`;
  console.log(
    `${name.padEnd(52)}${format(ours).padStart(12)}${format(peer).padStart(12)}  ${unit.padEnd(20)} ${spread}`,
  );
}

async function runWorkload(
  workload: Workload | StandaloneWorkload,
  commands: Record<keyof Comparison, ServerCommand>,
  tls: Certificates,
  report: Report,
): Promise<Row[]> {
  const pairs = Number(values.pairs ?? (values.quick ? 1 : (workload.pairs ?? 3)));
  if ("compare" in workload) {
    const log = (text: string): void => console.error(`  ${workload.name}: ${text}`);
    return rowsOf(
      workload,
      await workload.compare({
        command: commands.ours,
        other: commands.peer,
        pairs,
        quick: values.quick,
        seconds,
        log,
      }),
    );
  }
  const sides = values.alone ? (["ours"] as const) : (["ours", "peer"] as const);
  const measure = (pair: number, side: keyof Comparison, ready?: Session["ready"]): Promise<Measures> => {
    const log = (text: string): void =>
      console.error(`  ${workload.name}, pair ${pair} of ${pairs}, ${side}: ${text}`);
    const options = {
      quick: values.quick,
      seconds,
      log,
      logPrefix: values.logs && join(values.logs, `${workload.name}-${commands[side].label}-${pair}`),
      ready,
      roundTripMs: workload.roundTripMs,
      ...(workload.tls === true ? { tls } : {}),
    };
    log("starting");
    return withSession(Array(workload.members ?? 1).fill(commands[side]), options, async (session) => {
      const measures = await workload.run(session);
      if (session.memory.length > 0)
        report.memory.push({ workload: workload.name, side, pair, samples: session.memory });
      return measures;
    });
  };
  const numbers = Array.from({ length: pairs }, (_, i) => i + 1);
  const comparison: Comparison = { ours: [], peer: [] };
  if (values.together) {
    const runs = numbers.flatMap((pair) =>
      sides.map(
        (side) => (ready: Session["ready"]) =>
          measure(pair, side, ready).catch((error) =>
            fail(report, `${workload.name}, pair ${pair}, ${side}`, error),
          ),
      ),
    );
    const results = await together(runs, workload.spacingMs!);
    // The other pairs of a long run are still worth reporting if one has failed.
    while (results.length > 0) {
      const pair = results.splice(0, sides.length);
      if (!pair.includes(undefined)) for (const [i, side] of sides.entries()) comparison[side].push(pair[i]!);
    }
    return comparison.ours.length === 0 ? [] : rowsOf(workload, comparison);
  }
  if (values["side-by-side"]) {
    for (const pair of numbers) {
      // The cluster that is filled first waits longer, and its requests come earlier.
      const order = pair % 2 === 1 ? sides : sides.toReversed();
      const runs = order.map((side) => (ready: Session["ready"]) => measure(pair, side, ready));
      const results = await together(runs, workload.spacingMs!);
      for (const [i, side] of order.entries()) comparison[side].push(results[i]!);
    }
    return rowsOf(workload, comparison);
  }
  for (const pair of numbers) for (const side of sides) comparison[side].push(await measure(pair, side));
  return rowsOf(workload, comparison);
}

function fail(report: Report, what: string, error: unknown): undefined {
  report.failed.push(what);
  console.log(`${what} FAILED: ${errorText(error)}`);
  process.exitCode = 1;
}

async function main(): Promise<void> {
  const only = values.only?.split(",");
  const all = [...workloads, followersWorkload, startWorkload, ...widthWorkloads, ...postgresWorkloads];
  // A filter that is a complete name selects only that workload: put-1 does not select put-1000.
  const isName = (word: string): boolean => all.some(({ name }) => name === word);
  const chosen = all
    .filter((one) => !("onlyByName" in one) || values.list || only?.includes(one.name))
    .filter(({ name }) => only?.some((word) => (isName(word) ? name === word : name.includes(word))) ?? true);
  if (values.list) {
    for (const { name } of chosen) console.log(name);
    return;
  }
  if (chosen.length === 0) refuse(USAGE, `no workload matches ${values.only}; --list shows all`);
  const heavy = chosen.find((one) => !("spacingMs" in one) && one !== followersWorkload);
  if ((values.together || values["side-by-side"]) && heavy !== undefined)
    refuse(
      USAGE,
      `${heavy.name} needs the machine to itself; leave out --together and --side-by-side, or choose others with --only`,
    );
  // A missing directory must not be noticed only at the end of a long run.
  for (const dir of [values.logs, values.json && dirname(values.json)])
    if (dir) mkdirSync(dir, { recursive: true });
  if (process.platform !== "linux")
    refuse(USAGE, "the bench reads CPU and memory from /proc, so it runs on Linux only");
  const ours =
    values.ours === undefined
      ? cairnOnShippedNode(values["node-flags"]?.split(" ") ?? [])
      : await serverNamed(values.ours);
  const peer = { ...(await serverNamed(values.against ?? "etcd")), label: "peer" };
  const tls = await makeCertificates(makeRunDir("bench-tls"));
  const node = values.ours === undefined ? `v${NODE_VERSION}` : null;
  console.log(
    `ours: ${ours.argv.join(" ")}${node === null ? "" : ` (Node ${node})`}\npeer: ${values.against ?? "etcd 3.7.5, or kine on PostgreSQL"}\n${availableParallelism()} × ${cpus()[0]?.model ?? "?"}`,
  );
  console.log(LEGEND);
  console.log(`${"workload".padEnd(52)}${"ours".padStart(12)}${"peer".padStart(12)}`);
  const machine = { cores: availableParallelism(), model: cpus()[0]?.model ?? "unknown", node };
  const report: Report = { workloads: [], failed: [], memory: [] };
  for (const workload of chosen) {
    try {
      const found = await runWorkload(workload, { ours, peer }, tls, report);
      for (const row of found) printRow(row);
      report.workloads.push(...found);
    } catch (error) {
      fail(report, workload.name, error);
    }
    if (values.json !== undefined)
      writeFileSync(values.json, `${JSON.stringify({ machine, ...report }, null, 2)}\n`);
  }
}

await runProgram(main);
