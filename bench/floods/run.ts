// Runs the benchmark of floods on this build and on others in turn, and prints the medians.
import { spawnSync } from "node:child_process";
import { makeCertificates } from "../../test/framework/certificates.ts";
import { whyNoCgroups } from "../../test/framework/cgroup.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { makeRunDir } from "../../test/framework/paths.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { median, sum } from "../../test/framework/statistics.ts";
import { cairnOnShippedNode, serverNamed } from "../shipped-node.ts";
import { FLOODS, type Flood, type Measurement, measure } from "./measure.ts";

const USAGE = `npm run campaign -- floods [FLOODS...] [OPTIONS]

Offers a server with a tenth of a core more calls than it can serve, and counts those that are answered before their
deadline. It needs root, for the CPU quota. The exit code is 1 if another server answers more, or if a bystander's write
fails on this build.

The floods are ${FLOODS.map(({ calls }) => calls).join(", ")}. By default all of them run.

  --against LIST     the other servers: etcd, commits or commands, or none (etcd)
  --rounds N         the number of rounds, of which the table shows the medians (5)
  --seconds N        the length of a flood (30)
  --jobs N           the number of floods that run at a time (1)
  --cluster          three members with mutual TLS, instead of one without`;

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    against: { type: "string", default: "etcd" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "30" },
    jobs: { type: "string", default: "1" },
    cluster: { type: "boolean", default: false },
  },
});

function numberOf(option: "rounds" | "seconds" | "jobs"): number {
  if (/^[1-9]\d*$/.test(values[option])) return Number(values[option]);
  return refuse(USAGE, `--${option}: "${values[option]}" is not a positive whole number.`);
}

for (const name of positionals)
  if (!FLOODS.some(({ calls }) => calls === name)) refuse(USAGE, `There is no flood "${name}".`);
const floods = FLOODS.filter(({ calls }) => positionals.length === 0 || positionals.includes(calls));
const [rounds, seconds, jobs] = [numberOf("rounds"), numberOf("seconds"), numberOf("jobs")];
const others = values.against === "none" ? [] : values.against.split(",");
const sides = ["this build", ...others];

/** `side` is a position in `sides`. */
type Result = Measurement & { readonly flood: Flood; readonly side: number };

async function measureAll(): Promise<Result[]> {
  const reason = whyNoCgroups();
  if (reason !== undefined) refuse(USAGE, `This benchmark ${reason}.`);
  // Builds everything now, because a build would disturb a running flood.
  for (const name of ["offer", "etcdctl"] as const) await peer(name);
  const commands = [cairnOnShippedNode([])];
  for (const other of others) {
    const command = await serverNamed(other);
    if (spawnSync(command.argv[0]!, ["--version"]).error !== undefined)
      refuse(USAGE, `--against: "${other}" is neither a commit nor a program.`);
    commands.push(command);
  }
  const tls = values.cluster ? await makeCertificates(makeRunDir("floods")) : undefined;
  const pending = Array.from({ length: rounds }, () => floods)
    .flat()
    .flatMap((flood) => commands.map((command, side) => ({ flood, command, side })));
  const results: Result[] = [];
  const total = pending.length;
  const work = async (): Promise<void> => {
    for (let job = pending.shift(); job !== undefined; job = pending.shift()) {
      const { flood, side } = job;
      const found = await measure({ ...job, seconds, tls });
      results.push({ ...found, flood, side });
      const figures = `${found.answered.toFixed(0)} in time per second, ${found.rejected} rejected, ${found.failed} timed out`;
      console.log(`${results.length} of ${total}: ${flood.calls}, ${sides[side]}: ${figures}`);
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  return results;
}

await runProgram(async () => {
  const results = await measureAll();
  const figures = (flood: Flood, side: number, field: keyof Measurement): number[] =>
    results.filter((each) => each.flood === flood && each.side === side).map((each) => each[field]);
  const row = (title: string, field: keyof Measurement, combine: typeof sum): string => {
    const cellOf = (flood: Flood) => sides.map((_, side) => combine(figures(flood, side, field)).toFixed(0));
    return `| ${[title, ...floods.map((flood) => cellOf(flood).join("; "))].join(" | ")} |`;
  };
  const misses = floods.flatMap((flood) => {
    const answered = (side: number): number => median(figures(flood, side, "answered"));
    const better = sides.filter((_, side) => answered(side) > answered(0));
    const missed = better.map((name) => `${name} answers more`);
    if (sum(figures(flood, 0, "failedLeases")) > 0) missed.push("a bystander's write has failed");
    if (sum(figures(flood, 0, "elections")) > 0) missed.push("there was an election");
    return missed.map((text) => `${flood.calls}: ${text}`);
  });
  const lines = [
    `| ${[sides.join("; "), ...floods.map(({ calls, rate }) => `${rate} ${calls} per second`)].join(" | ")} |`,
    `|${"---|".repeat(floods.length + 1)}`,
    row("answers in time per second", "answered", median),
    row("calls that timed out", "failed", median),
    row("failed writes of the bystander, in all rounds", "failedLeases", sum),
    row("failed readiness probes, in all rounds", "failedProbes", sum),
  ];
  console.log(["", ...lines, "", ...misses].join("\n"));
  process.exitCode = misses.length > 0 ? 1 : 0;
});
