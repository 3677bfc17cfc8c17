// Runs the benchmark of recovery on Cairn and etcd in turn, saves each result at once, and prints the table. It must never
// compare results that were measured with different settings.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { makeCertificates } from "../../test/framework/certificates.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { OUTAGES, type Outage } from "../../test/framework/outages.ts";
import { makeRunDir, outputDir } from "../../test/framework/paths.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { realEtcd } from "../../test/framework/server.ts";
import { cairnIn } from "../shipped-node.ts";
import { type Measurement, measure, type Outcome, type Settings } from "./measure.ts";
import { defeatsOf, formatSeconds, formatTable } from "./table.ts";

const USAGE = `npm run campaign -- recovery [CELLS...] [OPTIONS]

Measures how soon three members of Cairn, and of etcd, serve a small write within 100 ms again after an outage, while a
crowd of clients returns. The exit code is 1 if a round has no valid result, or if Cairn does not recover within the limit in a
cell where etcd does, or loses more leases.

A cell is named CROWD-OUTAGE, such as leases-quorum. CROWD is apiservers, leases, writers or logins, and OUTAGE is pause,
quorum, kill or restart. Each argument selects the cells that have all of its words. By default all cells run.

  --rounds N        the number of rounds, of which the table shows the medians (3)
  --first-round N   the rounds before this one come from saved results (1)
  --limit N         seconds after which a recovery is cut off (15)
  --percent N       the size of the crowds, as a share of their full size (100)
  --bin DIR         the folder of Cairn's binaries (bin)
  --before DIR      the folder of an earlier build's binaries, which runs as a third side
  --measure LIST    of etcd, before and cairn, or none; the rest comes from saved results with the same settings (all)
  --results DIR     the folder for each result's JSON, and for the members' logs (.cache/recovery)`;

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    rounds: { type: "string", default: "3" },
    "first-round": { type: "string", default: "1" },
    limit: { type: "string", default: "15" },
    percent: { type: "string", default: "100" },
    bin: { type: "string", default: dirname(ownProgram("etcd")) },
    before: { type: "string" },
    measure: { type: "string" },
    results: { type: "string", default: join(outputDir, "recovery") },
  },
});

const CROWDS = {
  apiservers: "API servers",
  leases: "lease holders",
  writers: "writers",
  logins: "logins",
};

function countOf(option: "rounds" | "first-round" | "limit" | "percent"): number {
  if (/^[1-9]\d*$/.test(values[option])) return Number(values[option]);
  return refuse(USAGE, `--${option}: "${values[option]}" is not a positive integer.`);
}

const settings: Settings = { percent: countOf("percent"), limitSeconds: countOf("limit") };
const rounds = Array.from({ length: countOf("rounds") }, (_, n) => n + 1);
const sides = values.before === undefined ? ["etcd", "cairn"] : ["etcd", "before", "cairn"];
const measured = values.measure === "none" ? [] : (values.measure?.split(",") ?? sides);
const allCells = Object.entries(CROWDS).flatMap(([crowd, title]) =>
  OUTAGES.map((outage) => ({ crowd, outage, titles: [title, outage.title] })),
);
const matching = (pattern: string) =>
  allCells.filter(({ crowd, outage }) =>
    pattern.split("-").every((word) => [crowd, outage.name].includes(word)),
  );
const cells = allCells.filter(
  (cell) => positionals.length === 0 || positionals.some((pattern) => matching(pattern).includes(cell)),
);
for (const pattern of positionals)
  if (matching(pattern).length === 0) refuse(USAGE, `No cell matches "${pattern}".`);
for (const side of measured)
  if (!sides.includes(side)) refuse(USAGE, `--measure: there is no side "${side}".`);
for (const dir of [values.bin, values.before ?? values.bin])
  if (!existsSync(join(dir, "etcd"))) refuse(USAGE, `${join(dir, "etcd")} does not exist.`);

const prefixOf = (crowd: string, side: string, round: number): string =>
  resolve(values.results, `${crowd}-${side}-${round}-`);

function readOutcome(file: string): Outcome {
  if (!existsSync(file)) return { error: "it has not been measured" };
  const saved = JSON.parse(readFileSync(file, "utf8")) as { settings: Settings; outcome: Outcome };
  if (isDeepStrictEqual(saved.settings, settings)) return saved.outcome;
  return { error: `it was measured with other settings: ${JSON.stringify(saved.settings)}` };
}

function describe(outcome: Outcome): string {
  if ("error" in outcome) return outcome.error;
  const { writeSeconds, crowdSeconds, lostLeases, extraElections, failedCalls } = outcome;
  const [write, crowd] = [writeSeconds, crowdSeconds].map((time) =>
    formatSeconds(time, settings.limitSeconds),
  );
  return `write ${write}, crowd ${crowd}, ${lostLeases} leases lost, ${extraElections} extra elections, ${failedCalls} failed calls`;
}

async function measureRound(round: number): Promise<void> {
  const tls = await makeCertificates(makeRunDir("recovery"));
  for (const crowd of Object.keys(CROWDS)) {
    const outages = cells.filter((cell) => cell.crowd === crowd).map(({ outage }) => outage);
    for (const side of round % 2 === 1 ? measured : measured.toReversed()) {
      const programs = resolve(side === "before" ? values.before! : values.bin);
      const command = side === "etcd" ? await realEtcd() : cairnIn(programs);
      const logPrefix = prefixOf(crowd, side, round);
      const report = ({ name }: Outage, outcome: Outcome): void => {
        const saved = { settings, date: new Date(), outcome };
        writeFileSync(`${logPrefix}${name}.json`, `${JSON.stringify(saved, null, 2)}\n`);
        const label = `${process.uptime().toFixed(0).padStart(4)} s  round ${round}  ${crowd}-${name}`;
        console.log(`${label.padEnd(37)}${side.padEnd(8)}${describe(outcome)}`);
      };
      await measure({ command, crowd, settings, tls, logPrefix, report }, outages);
    }
  }
}

await runProgram(async () => {
  mkdirSync(values.results, { recursive: true });
  if (measured.length > 0) {
    // Builds the Go programs now, because a build would disturb a running cluster.
    for (const name of ["crowd", "etcdctl"] as const) await peer(name);
    for (const round of rounds.slice(countOf("first-round") - 1)) await measureRound(round);
  }
  const problems: string[] = [];
  const rows = cells.map(({ crowd, outage, titles }) => {
    const roundsOf = (side: string): Measurement[] =>
      rounds.flatMap((round) => {
        const outcome = readOutcome(`${prefixOf(crowd, side, round)}${outage.name}.json`);
        if (!("error" in outcome)) return [outcome];
        problems.push(`${crowd}-${outage.name}, round ${round} of ${side}: ${outcome.error.split("\n")[0]}`);
        return [];
      });
    return { titles, rounds: Object.fromEntries(sides.map((side) => [side, roundsOf(side)])) };
  });
  problems.push(...rows.flatMap(defeatsOf));
  console.log(["", formatTable(rows, sides, settings.limitSeconds), ...problems].join("\n"));
  process.exitCode = problems.length > 0 ? 1 : 0;
});
