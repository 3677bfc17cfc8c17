// Runs the benchmarks of floods and imports on this build and on others in turn, and prints the medians.
import { spawnSync } from "node:child_process";
import { makeCertificates } from "../../test/framework/certificates.ts";
import { whyNoCgroups } from "../../test/framework/cgroup.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { makeRunDir } from "../../test/framework/paths.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import type { ServerCommand } from "../../test/framework/server.ts";
import { cairnOnShippedNode, serverNamed } from "../shipped-node.ts";
import { MILLICORES, measureImport } from "./import.ts";
import { FLOODS, measure } from "./measure.ts";
import { floodReport, importReport, type Result } from "./report.ts";

const USAGE = `npm run campaign -- floods [FLOODS...] [OPTIONS]

Offers a server with a tenth of a core more calls than it can serve, and counts those that are answered before their
deadline. It needs root, for the CPU quota. The exit code is 1 if another server answers more, or if a bystander's write
fails on this build.

The floods are ${FLOODS.map(({ calls }) => calls).join(", ")}. By default all of them run.

"import" runs only if it is named. Workers that wait for their answers then fill a server that has just started, with
${MILLICORES.join(", ")} millicores. The exit code is 1 if this build answers less than 90 % where another server answers all.

  --against LIST     the other servers: etcd, commits or commands, or none (etcd)
  --rounds N         the number of rounds, of which the table shows the medians (5)
  --seconds N        the length of a flood (30)
  --millicores N     the CPU of a flood's server; raise it on a host where reading the calls alone uses it up (100)
  --workers LIST     the numbers of an import's workers, per 100 millicores (300,600,900)
  --jobs N           the number of floods or imports that run at a time (1)
  --cluster          three members with mutual TLS, instead of one without`;

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    against: { type: "string", default: "etcd" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "30" },
    millicores: { type: "string", default: "100" },
    workers: { type: "string", default: "300,600,900" },
    jobs: { type: "string", default: "1" },
    cluster: { type: "boolean", default: false },
  },
});

function numberOf(
  option: "rounds" | "seconds" | "jobs" | "millicores" | "workers",
  text = values[option],
): number {
  if (/^[1-9]\d*$/.test(text)) return Number(text);
  return refuse(USAGE, `--${option}: "${text}" is not a positive whole number.`);
}

for (const name of positionals)
  if (name !== "import" && !FLOODS.some(({ calls }) => calls === name))
    refuse(USAGE, `There is no flood "${name}".`);
const floods = FLOODS.filter(({ calls }) => positionals.length === 0 || positionals.includes(calls));
const workers = values.workers.split(",").map((text) => numberOf("workers", text));
const imports = (positionals.includes("import") ? MILLICORES : []).flatMap((millicores) =>
  workers.map((each) => ({ millicores, workers: (each * millicores) / 100 })),
);
const [rounds, seconds, jobs] = [numberOf("rounds"), numberOf("seconds"), numberOf("jobs")];
const floodMillicores = numberOf("millicores");
const others = values.against === "none" ? [] : values.against.split(",");
const sides = ["this build", ...others];

/** Builds everything first, because a build would disturb a running flood. */
async function commandsOfSides(): Promise<ServerCommand[]> {
  const reason = whyNoCgroups();
  if (reason !== undefined) refuse(USAGE, `This benchmark ${reason}.`);
  for (const name of ["offer", "etcdctl"] as const) await peer(name);
  const commands = [cairnOnShippedNode([])];
  for (const other of others) {
    const command = await serverNamed(other);
    if (spawnSync(command.argv[0]!, ["--version"]).error !== undefined)
      refuse(USAGE, `--against: "${other}" is neither a commit nor a program.`);
    commands.push(command);
  }
  return commands;
}

async function measureAll<Load, Found>(
  loads: readonly Load[],
  commands: readonly ServerCommand[],
  run: (load: Load, command: ServerCommand) => Promise<Found>,
  describe: (load: Load, found: Found) => string,
): Promise<Result<Load, Found>[]> {
  const pending = Array.from({ length: rounds }, () => loads)
    .flat()
    .flatMap((load) => commands.map((command, side) => ({ load, command, side })));
  const results: Result<Load, Found>[] = [];
  const total = pending.length;
  const work = async (): Promise<void> => {
    for (let job = pending.shift(); job !== undefined; job = pending.shift()) {
      const { load, command, side } = job;
      const found = await run(load, command);
      results.push({ load, side, found });
      console.log(`${results.length} of ${total}: ${sides[side]}, ${describe(load, found)}`);
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  return results;
}

await runProgram(async () => {
  const commands = await commandsOfSides();
  const tls = values.cluster ? await makeCertificates(makeRunDir("floods")) : undefined;
  const flooded = await measureAll(
    floods,
    commands,
    (flood, command) => measure({ command, flood, seconds, millicores: floodMillicores, tls }),
    ({ calls }, { answered, rejected, failed }) =>
      `${calls}: ${answered.toFixed(0)} in time per second, ${rejected} rejected, ${failed} timed out`,
  );
  const imported = await measureAll(
    imports,
    commands,
    (load, command) => measureImport(command, load, tls),
    ({ workers, millicores }, { inTime, rejected, failed }) =>
      `${workers} workers at ${millicores}m: ${inTime} in time, ${rejected} rejected, ${failed} timed out`,
  );
  const reports = [
    ...(floods.length > 0 ? [floodReport(sides, floods, flooded)] : []),
    ...(imports.length > 0 ? [importReport(sides, imports, imported)] : []),
  ];
  for (const { table, misses } of reports) console.log(["", ...table, "", ...misses].join("\n"));
  process.exitCode = reports.some(({ misses }) => misses.length > 0) ? 1 : 0;
});
