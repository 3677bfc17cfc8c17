// Runs the benchmark of overload on Cairn and etcd, saves each series at once, and prints the medians.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { makeCertificates } from "../../test/framework/certificates.ts";
import { whyNoCgroups } from "../../test/framework/cgroup.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { makeRunDir, outputDir } from "../../test/framework/paths.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { realEtcd } from "../../test/framework/server.ts";
import { cairnIn } from "../shipped-node.ts";
import { type Cell, measure, type Series, WORKLOADS, type Workload } from "./measure.ts";
import { drawGoodput, formatTable, missesOf, type Row, SIDES, type Side } from "./report.ts";

const USAGE = `npm run campaign -- goodput [WORKLOADS...] [OPTIONS]

Offers three members of Cairn, and of etcd, multiples of the load that each can serve, and counts the calls that are answered
before their deadline. It needs root, for the members' CPU quota. The exit code is 1 if Cairn misses a target of
docs/benchmarks.md.

The workloads are ${WORKLOADS.map(({ name }) => name).join(", ")}. By default all of them run.

  --loads LIST       multiples of the capacity (0.5,1,2,5)
  --deadlines LIST   in seconds (1,5,60)
  --rounds N         the number of rounds, of which the table shows the medians (3)
  --millicores N     the CPU quota of each member (100)
  --jobs N           the number of clusters that run at a time (2)
  --bin DIR          the folder of Cairn's binaries (bin)
  --measure LIST     of etcd and cairn, or none; the rest comes from saved results (all)
  --results DIR      the folder for the JSON of each series (.cache/goodput)
  --plot FILE        draws the curves into this SVG file`;

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    loads: { type: "string", default: "0.5,1,2,5" },
    deadlines: { type: "string", default: "1,5,60" },
    rounds: { type: "string", default: "3" },
    millicores: { type: "string", default: "100" },
    jobs: { type: "string", default: "2" },
    bin: { type: "string", default: dirname(ownProgram("etcd")) },
    measure: { type: "string", default: SIDES.join(",") },
    results: { type: "string", default: join(outputDir, "goodput") },
    plot: { type: "string" },
  },
});

function numbersOf(option: "loads" | "deadlines" | "rounds" | "millicores" | "jobs"): number[] {
  const numbers = values[option].split(",").map(Number);
  if (numbers.every((each) => each > 0)) return numbers;
  return refuse(USAGE, `--${option}: "${values[option]}" is not a positive number.`);
}

for (const name of positionals)
  if (!WORKLOADS.some((each) => each.name === name)) refuse(USAGE, `There is no workload "${name}".`);
const workloads = WORKLOADS.filter(({ name }) => positionals.length === 0 || positionals.includes(name));
const measured = (values.measure === "none" ? [] : values.measure.split(",")) as Side[];
for (const side of measured)
  if (!SIDES.includes(side)) refuse(USAGE, `--measure: there is no side "${side}".`);
const rounds = Array.from({ length: numbersOf("rounds")[0]! }, (_, n) => n + 1);
const cells: Cell[] = numbersOf("loads").flatMap((load) =>
  numbersOf("deadlines").flatMap((deadline) =>
    (load === 2 && deadline === 5 ? [0, 3] : [0]).map((retries) => ({ load, deadline, retries })),
  ),
);

const fileOf = ({ name }: Workload, side: Side, round: number): string =>
  resolve(values.results, `${name}-${side}-${round}.json`);

async function measureAll(): Promise<void> {
  const reason = whyNoCgroups();
  if (reason !== undefined) refuse(USAGE, `This benchmark ${reason}.`);
  // Builds the Go programs now, because a build would disturb a running cluster.
  for (const name of ["offer", "incident", "etcdctl"] as const) await peer(name);
  const tls = await makeCertificates(makeRunDir("goodput"));
  const commands = { etcd: await realEtcd(), cairn: cairnIn(resolve(values.bin)) };
  const millicores = numbersOf("millicores")[0]!;
  const pending = rounds.flatMap((round) =>
    workloads.flatMap((workload) => measured.map((side) => ({ round, workload, side }))),
  );
  const work = async (): Promise<void> => {
    for (let job = pending.shift(); job !== undefined; job = pending.shift()) {
      const { round, workload, side } = job;
      const label = `round ${round}  ${workload.name.padEnd(13)}${side.padEnd(7)}`;
      const report = (line: string) =>
        console.log(`${process.uptime().toFixed(0).padStart(4)} s  ${label}${line}`);
      const series = await measure({ command: commands[side], workload, cells, millicores, tls, report });
      writeFileSync(fileOf(workload, side, round), `${JSON.stringify(series, null, 2)}\n`);
    }
  };
  await Promise.all(Array.from({ length: numbersOf("jobs")[0]! }, work));
}

await runProgram(async () => {
  mkdirSync(values.results, { recursive: true });
  if (measured.length > 0) await measureAll();
  const saved = (workload: Workload, side: Side): Series[] =>
    rounds
      .map((round) => fileOf(workload, side, round))
      .filter((file) => existsSync(file))
      .map((file) => JSON.parse(readFileSync(file, "utf8")) as Series);
  const rows: Row[] = workloads.map((workload) => ({
    workload,
    etcd: saved(workload, "etcd"),
    cairn: saved(workload, "cairn"),
  }));
  const misses = rows.flatMap((row) => missesOf(row, cells));
  console.log(["", formatTable(rows, cells), "", ...misses].join("\n"));
  if (values.plot !== undefined) writeFileSync(values.plot, drawGoodput(rows, cells));
  process.exitCode = misses.length > 0 ? 1 : 0;
});
