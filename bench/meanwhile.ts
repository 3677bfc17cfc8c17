// Measures how much requests that touch all keys delay other clients. One client puts continuously while another sends
// such requests one by one, both to the leader. For each request, prints the highest put latency on Cairn and on a
// real etcd, Cairn's longest event-loop block, and whether the leader changed.

import { readCommandLine } from "../test/framework/command-line.ts";
import { callOn, callOnce, fixedCount } from "../test/framework/load/closed-loop.ts";
import { Connection, type Target } from "../test/framework/load/connection.ts";
import { countField, fieldOf, message, numberField } from "../test/framework/load/protobuf.ts";
import { leaseGrant, paths, put, range } from "../test/framework/load/requests.ts";
import { type Filled, type WholePass, wholePasses } from "../test/framework/load/whole-passes.ts";
import { runProgram } from "../test/framework/process/run-program.ts";
import { realEtcd, type ServerCommand, subject } from "../test/framework/server.ts";
import { type Session, withSession } from "./session.ts";

const LEASE = 77;
const LEASE_SECONDS = 86_400;
const FILL_ATTEMPTS = 5;
const TERM_ATTEMPTS = 20;
const PASS_LIMIT_MS = 300_000;

interface Measured {
  readonly seconds: number;
  readonly longestPutMs: number;
  readonly blockMs: number | undefined;
}

const USAGE = `node dist/bench/meanwhile.js [--keys N] [--members N] [--only WORD,…] [--ours CMD] [--alone]

Measures how much requests that touch all keys delay other clients.`;

const { values } = readCommandLine(USAGE, {
  options: {
    keys: { type: "string", default: "200000" },
    members: { type: "string", default: "1" },
    only: { type: "string", default: "" },
    ours: { type: "string" },
    alone: { type: "boolean", default: false },
  },
});

/**
 * Creates keys whose values sort in a different order than the keys. Half of the keys have a lease. Each key has a
 * revision of its own, because etcd sends a watcher that is behind 1,000 revisions at a time, however large they are.
 */
async function fill({ target }: Session, keys: number): Promise<Filled> {
  await callOnce(target, paths.leaseGrant, leaseGrant(LEASE, LEASE_SECONDS));
  const request = (n: number): Buffer => {
    const half = n % 2 === 0 ? "k" : "l";
    const value = Buffer.from(`value ${(n * 7919) % (keys + 3)}`);
    const lease = numberField(3, n % 2 === 0 ? 0 : LEASE);
    return message(put(Buffer.from(`${half}${String(n).padStart(9, "0")}`), value), lease);
  };
  const load = { targets: [target], connections: 20, clients: 500, path: paths.put, request, count: keys };
  // On a busy host members may lose their leader and disconnect their clients. Then the fill is repeated.
  for (let left = FILL_ATTEMPTS; ; left--) {
    try {
      await fixedCount(load);
      break;
    } catch (error) {
      if (left === 1) throw error;
      await new Promise((resolve) => setTimeout(resolve, 2_000));
    }
  }
  const header = fieldOf(await callOnce(target, paths.range, range(Buffer.from("k"))), 1)!;
  const newest = fieldOf(header.bytes, 3)!.number;
  return { middle: Math.floor(newest / 2), newest, lease: LEASE };
}

function send(connection: Connection, pass: WholePass, filled: Filled, keys: number): Promise<void> {
  return new Promise((resolve, reject) => {
    let events = 0;
    const call = {
      onMessage: (body: Buffer) => {
        if (pass.endless !== true) return;
        events += countField(body, 11);
        if (events >= keys) resolve();
      },
      onEnd: (failure: string | undefined) =>
        failure === undefined ? resolve() : reject(new Error(`${pass.name}: ${failure}`)),
    };
    if (pass.endless === true) connection.stream(pass.path, call)(pass.body(filled));
    else connection.unary(pass.path, pass.body(filled), call);
  });
}

type Addressed = Pick<Session, "target" | "server">;

/** Returns the leader. It has the most work, and a delay in its heartbeats would trigger an election. */
async function leaderOf({ cluster, targets }: Session): Promise<Addressed> {
  const leader = await cluster.leader();
  return { server: leader.server, target: targets[cluster.members.indexOf(leader)]! };
}

/** Sends puts sequentially until the request completes, and returns the highest put latency. */
async function during(
  { target, server }: Addressed,
  pass: WholePass,
  filled: Filled,
  keys: number,
): Promise<Measured> {
  const [reader, writer] = [await Connection.open(target), await Connection.open(target)];
  const body = put(Buffer.from("other"), Buffer.from("x"));
  try {
    for (let i = 0; i < 20; i++) await callOn(writer, paths.put, body);
    await server.httpText("/metrics");
    const state = { over: false, failure: undefined as unknown };
    const began = performance.now();
    let seconds = 0;
    const done = (): void => {
      state.over = true;
      seconds = (performance.now() - began) / 1000;
    };
    send(reader, pass, filled, keys).then(done, (error: unknown) => {
      state.failure = error;
      done();
    });
    let longestPutMs = 0;
    while (!state.over) {
      const sent = performance.now();
      if (sent - began > PASS_LIMIT_MS) throw new Error(`${pass.name}: no response`);
      // The latency of a rejected put is counted too.
      await callOn(writer, paths.put, body).catch(() => undefined);
      longestPutMs = Math.max(longestPutMs, performance.now() - sent);
    }
    if (state.failure !== undefined)
      console.error(`  ${server.command.label} rejected the request: ${state.failure}`);
    const block = (await server.metrics())["cairn_event_loop_block_seconds_max"];
    return { seconds, longestPutMs, blockMs: block === undefined ? undefined : block * 1000 };
  } finally {
    reader.close();
    writer.close();
  }
}

/** Retries during a leader change. */
async function termOf(target: Target): Promise<number> {
  for (let left = TERM_ATTEMPTS; ; left--) {
    try {
      const header = fieldOf(await callOnce(target, paths.range, range(Buffer.from("k"))), 1)!;
      return fieldOf(header.bytes, 4)!.number;
    } catch (error) {
      if (left === 1) throw error;
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
  }
}

async function measure(command: ServerCommand): Promise<Map<string, Measured>> {
  const keys = Number(values.keys);
  const log = (text: string): void => console.error(`  ${command.label}: ${text}`);
  const changes: string[] = [];
  const measured = new Map<string, Measured>();
  const filters = values.only.split(",");
  const chosen = wholePasses.filter(({ name }) => filters.some((word) => name.includes(word)));
  await withSession(Array(Number(values.members)).fill(command), { quick: false, log }, async (session) => {
    const filled = await fill(session, keys);
    let term = await termOf(session.target);
    for (const pass of chosen) {
      const result = await during(await leaderOf(session), pass, filled, keys);
      measured.set(pass.name, result);
      const block = result.blockMs === undefined ? "" : `, loop blocked ${result.blockMs.toFixed(1)} ms`;
      log(
        `${pass.name}: ${result.seconds.toFixed(2)} s, longest put ${result.longestPutMs.toFixed(1)} ms${block}`,
      );
      const after = await termOf(session.target);
      if (after !== term) changes.push(`${pass.name} (${after - term})`);
      term = after;
    }
    console.log(
      `${command.label}: ${changes.length === 0 ? "the leader did not change" : `new terms: ${changes.join(", ")}`}`,
    );
  });
  return measured;
}

function cell(text: string | undefined): string {
  return (text ?? "-").padStart(12);
}

async function main(): Promise<void> {
  const ours = await measure(await subject(values.ours));
  const peer = values.alone ? new Map<string, Measured>() : await measure(await realEtcd());
  console.log(
    `\n${values.keys} keys, members: ${values.members}. Longest put in ms, and seconds of the request`,
  );
  console.log(
    `${"".padEnd(38)}${cell("ours")}${cell("etcd")}${cell("loop block")}${cell("ours s")}${cell("etcd s")}`,
  );
  for (const [name, { longestPutMs, seconds, blockMs }] of ours) {
    const other = peer.get(name);
    const measurements = [longestPutMs, other?.longestPutMs, blockMs].map((ms) => cell(ms?.toFixed(1)));
    const times = [seconds, other?.seconds].map((time) => cell(time?.toFixed(2)));
    console.log(`${name.padEnd(38)}${measurements.join("")}${times.join("")}`);
  }
}

await runProgram(main);
