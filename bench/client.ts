// Compares clients on one server: ours, the npm package etcd3, and Go's clientv3 through etcd's `benchmark`. Each has
// one connection and its default options.
import { createRequire } from "node:module";
import { join } from "node:path";
import { npmEtcd3 } from "../interop/cases/clients/other-clients.ts";
import { Client } from "../src/client/client.ts";
import { readCommandLine } from "../test/framework/command-line.ts";
import { peer } from "../test/framework/peers/go-programs.ts";
import { buildClient } from "../test/framework/process/client-program.ts";
import { mustRun } from "../test/framework/process/command.ts";
import { runProgram } from "../test/framework/process/run-program.ts";
import { realEtcd, subject } from "../test/framework/server.ts";
import { type Session, withSession } from "./session.ts";

type Operation = "put" | "get";
/** Calls per second, and the client's CPU time per call in µs. */
type Result = { readonly rate: number; readonly cpu: number };

const ROUNDS = 3;
const KEY = "some-key";
const VALUE = "v".repeat(256);

const USAGE = `node dist/bench/client.js [--seconds N] [--callers N] [--etcd]   compares clients on one server`;

const { values } = readCommandLine(USAGE, {
  options: {
    seconds: { type: "string", default: "2" },
    callers: { type: "string", default: "256" },
    etcd: { type: "boolean", default: false },
  },
});
const seconds = Number(values.seconds);
const callers = Number(values.callers);

async function loop(call: () => Promise<unknown>): Promise<Result> {
  const before = process.cpuUsage();
  const start = performance.now();
  let count = 0;
  const caller = async (): Promise<void> => {
    for (; performance.now() - start < seconds * 1000; count++) await call();
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const { user, system } = process.cpuUsage(before);
  return { rate: (count * 1000) / (performance.now() - start), cpu: (user + system) / count };
}

async function clientv3(endpoint: string, operation: Operation): Promise<Result> {
  // etcd's `benchmark` tool takes a request count, not a duration.
  const total = Math.ceil(seconds * Math.min(20_000, callers * 1000));
  const work =
    operation === "put" ? ["put", `--key-size=${KEY.length}`, `--val-size=${VALUE.length}`] : ["range", KEY];
  const flags = [`--endpoints=${endpoint}`, "--conns=1", `--clients=${callers}`, `--total=${total}`];
  const report = await mustRun([
    "sh",
    "-ec",
    '"$@"; times',
    "sh",
    await peer("benchmark"),
    ...work,
    ...flags,
  ]);
  // The last two times in the output are the user and system time of the shell's child processes.
  const times = [...report.matchAll(/(\d+)m([\d.]+)s/g)].slice(-2);
  const cpuSeconds = times.reduce((sum, time) => sum + Number(time[1]) * 60 + Number(time[2]), 0);
  return { rate: Number(/Requests\/sec:\s+([\d.]+)/.exec(report)?.[1]), cpu: (cpuSeconds * 1e6) / total };
}

/** Runs the clients in turn, and prints their medians. The first round warms up. */
async function compare(operation: Operation, clients: Record<string, () => Promise<Result>>): Promise<void> {
  const rounds: Record<string, Result>[] = [];
  for (let round = 0; round <= ROUNDS; round++) {
    console.error(`${operation}: ${round === 0 ? "warming up" : `round ${round} of ${ROUNDS}`}`);
    const results: Record<string, Result> = {};
    for (const [name, run] of Object.entries(clients)) results[name] = await run();
    if (round > 0) rounds.push(results);
  }
  const median = (name: string, measurement: keyof Result): number =>
    rounds.map((results) => results[name]![measurement]).sort((a, b) => a - b)[ROUNDS >> 1]!;
  for (const name of Object.keys(clients)) {
    const rate = median(name, "rate");
    const ratio = (rate / median("etcd3", "rate")).toFixed(1);
    console.log(
      `${operation} ${name}: ${rate.toFixed(0)}/s (${ratio} × etcd3), ${median(name, "cpu").toFixed(0)} µs of CPU per call`,
    );
  }
}

async function measure({ target }: Session): Promise<void> {
  const endpoint = `${target.host}:${target.port}`;
  const { Etcd3 } = createRequire(join(await buildClient(npmEtcd3), "package.json"))("etcd3");
  const theirs = new Etcd3({ hosts: endpoint });
  const ours = new Client({ endpoints: [endpoint] });
  try {
    await compare("put", {
      cairnd: () => loop(() => ours.put(KEY, VALUE)),
      etcd3: () => loop(() => theirs.put(KEY).value(VALUE).exec()),
      clientv3: () => clientv3(endpoint, "put"),
    });
    await compare("get", {
      cairnd: () => loop(() => ours.get(KEY).text()),
      etcd3: () => loop(() => theirs.get(KEY).string()),
      clientv3: () => clientv3(endpoint, "get"),
    });
  } finally {
    theirs.close();
    await ours.close();
  }
}

await runProgram(async () => {
  const command = await (values.etcd ? realEtcd() : subject());
  await withSession([command], { quick: false, log: console.log }, measure);
});
