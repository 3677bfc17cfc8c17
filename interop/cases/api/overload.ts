// Overload: one member with 512 MiB of memory under far more load than it can serve, and a flood of events concurrent
// with other writes. The load runs in separate threads. The cases check that nothing crashes and that requests are
// rejected cleanly; latencies depend on the host and are only printed.
import { setTimeout as delay } from "node:timers/promises";
import {
  type Case,
  check,
  equal,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { callOn, callOnce, fixedCount, openAll } from "../../../test/framework/load/closed-loop.ts";
import { Connection } from "../../../test/framework/load/connection.ts";
import { type Flood, flood } from "../../../test/framework/load/flood.ts";
import { Histogram } from "../../../test/framework/load/histogram.ts";
import { leaseGrant, leaseKeepAlive, paths, put, range } from "../../../test/framework/load/requests.ts";
import { withLimitedServer } from "../../../test/framework/memory-limit.ts";
import { CGROUPS } from "../../../test/framework/needs.ts";
import { memoryMb } from "../../../test/framework/process/process-usage.ts";
import type { Server, ServerCommand } from "../../../test/framework/server.ts";

const MEMORY_BYTES = 512 * 1024 ** 2;
const LISTED_KEYS = 5_000;
const LISTED_VALUE_BYTES = 4_000;
/** More calls than fit in the memory limit for running requests. */
const BURST_CALLS = 20_000;
const LEASE = 7;
const PROBE_PAUSE_MILLIS = 10;
/**
 * The errors that docs/limits.md lists, as our load client words them. Code 7 is REFUSED_STREAM, and 11 is
 * ENHANCE_YOUR_CALM, with which the largest connections are closed when a slow disk keeps the memory limit reached.
 */
const REFUSALS =
  /too many requests|stream reset with code 7|GOAWAY 11 too_much_memory|connection closed|ECONNRESET|request timed out/;

/** Repeats a call on its own connection until `over`, with a pause after each, and returns the latency. */
async function probe(
  port: number,
  over: Promise<unknown>,
  pauseMillis: number,
  prepare: (connection: Connection) => (n: number) => Promise<unknown>,
): Promise<Histogram> {
  const latency = new Histogram();
  const connection = await Connection.open({ host: "127.0.0.1", port });
  const call = prepare(connection);
  const state = { over: false };
  const ended = over.finally(() => {
    state.over = true;
  });
  for (let n = 0; !state.over; n++) {
    const sent = performance.now();
    await call(n);
    latency.record(performance.now() - sent);
    await delay(pauseMillis);
  }
  connection.close();
  await ended;
  return latency;
}

/** Renews a lease repeatedly. */
function renewals(port: number, over: Promise<unknown>): Promise<Histogram> {
  return probe(port, over, PROBE_PAUSE_MILLIS, (connection) => {
    let answered: (failure?: string) => void = () => {};
    const send = connection.stream(paths.leaseKeepAlive, {
      onMessage: () => answered(),
      onEnd: (failure) => answered(failure ?? "the stream ended"),
    });
    return async () => {
      const failure = await new Promise<string | undefined>((resolve) => {
        answered = resolve;
        send(leaseKeepAlive(LEASE));
      });
      check(failure === undefined, `a renewal failed: ${failure}`);
    };
  });
}

function puts(port: number, over: Promise<unknown>): Promise<Histogram> {
  const value = Buffer.alloc(1000, "p");
  return probe(
    port,
    over,
    PROBE_PAUSE_MILLIS / 5,
    (connection) => (n) =>
      callOn(connection, paths.put, put(Buffer.from(`/registry/pods/${n % 1000}`), value)),
  );
}

const measurements = (latency: Histogram): string =>
  `p50 ${latency.quantile(0.5).toFixed(1)}, p99 ${latency.quantile(0.99).toFixed(1)}, longest ${latency.maxMs.toFixed(0)} ms`;

async function tenTimes(server: Server, seconds: number): Promise<void> {
  const port = server.clientPort;
  const target = { host: "127.0.0.1", port };
  await callOnce(target, paths.leaseGrant, leaseGrant(LEASE, 600));
  await fixedCount({
    targets: [target],
    connections: 2,
    clients: 50,
    path: paths.put,
    request: (n) => put(Buffer.from(`/listed/${n}`), Buffer.alloc(LISTED_VALUE_BYTES, "l")),
    count: LISTED_KEYS,
  });
  const idle = await renewals(port, delay(1_000));
  const common = { port, rate: 0, seconds } as const;
  const floods: Flood[] = [
    { ...common, kind: "put", connections: 200, clients: 20_000, prefix: "/flood/", valueBytes: 10_000 },
    { ...common, kind: "list", connections: 50, clients: 200, prefix: "/listed/", valueBytes: 0 },
  ];
  const { pid } = server;
  const running = Promise.all(floods.map(flood));
  const loaded = await renewals(port, running);
  const [written, listed] = await running;
  check(server.running && server.pid === pid, "the member is still running");
  console.log(`        renewals: ${measurements(loaded)}; without load ${measurements(idle)}`);
  for (const { answered, failed } of [written!, listed!]) {
    console.log(`        ${answered} completed, failed: ${JSON.stringify(failed)}`);
    for (const failure of Object.keys(failed)) check(REFUSALS.test(failure), `unexpected error: ${failure}`);
  }
  console.log(`        ${memoryMb(pid, "VmHWM").toFixed(0)} MiB resident at most`);
  await callOnce(target, paths.put, put(Buffer.from("after"), Buffer.from("1")));
}

async function withSmallMemory(
  subject: ServerCommand,
  run: (server: Server) => Promise<void>,
): Promise<void> {
  await withLimitedServer(subject, { memoryBytes: MEMORY_BYTES }, run);
}

async function eventFlood({ subject, quick }: Settings): Promise<void> {
  await withServer(subject, {}, async ({ clientPort: port }) => {
    const seconds = quick ? 3 : 8;
    const events: Flood = {
      port,
      seconds,
      kind: "put",
      connections: 4,
      clients: 2_000,
      prefix: "/registry/events/",
      valueBytes: 500,
      rate: 5_000,
    };
    // Warms up with both kinds of load, so that JIT compilation is not measured.
    await Promise.all([puts(port, delay(2_000)), flood({ ...events, seconds: 2 })]);
    const alone = await puts(port, delay(seconds * 1000));
    const running = flood(events);
    const beside = await puts(port, running);
    const { answered, failed } = await running;
    equal(failed, {}, "failed events");
    const ratio = beside.quantile(0.99) / alone.quantile(0.99);
    console.log(`        ${(answered / seconds).toFixed(0)} events/s; other puts: ${measurements(beside)}`);
    console.log(`        without events: ${measurements(alone)}; p99 × ${ratio.toFixed(2)}`);
  });
}

/**
 * Sends a burst of calls, each with its own prefix. Meanwhile, writes a lease on one of the burst's connections and a
 * pod on a separate connection. The member treats all these connections as one client, as it would for an API server.
 * Returns the errors of the lease and pod writes.
 */
async function burst(
  port: number,
  width: number,
  path: string,
  request: (prefix: Buffer) => Buffer,
): Promise<string[]> {
  const connections = await openAll([{ host: "127.0.0.1", port }], width + 1);
  // Waits for the server's flow-control window. Otherwise all headers would be sent before any message.
  await Promise.all(connections.map((one) => callOn(one, paths.range, range(Buffer.from("a")))));
  const failures: string[] = [];
  const latency = new Histogram();
  const write = async (connection: Connection, key: string): Promise<void> => {
    const sent = performance.now();
    await callOn(connection, paths.put, put(Buffer.from(key), Buffer.from("v"))).catch(() =>
      failures.push(key),
    );
    latency.record(performance.now() - sent);
  };
  const calls: Promise<unknown>[] = [];
  let refused = 0;
  for (let n = 1; n <= BURST_CALLS; n++) {
    calls.push(
      callOn(connections[n % width]!, path, request(Buffer.from(`/registry/${n}/`))).catch((error) => {
        if (REFUSALS.test(`${error}`)) refused++;
        else failures.push(`unexpected error: ${error}`);
      }),
    );
    if (n % 500 > 0) continue;
    calls.push(write(connections[0]!, "/registry/leases/kube-system/kube-scheduler"));
    calls.push(write(connections[width]!, "/registry/pods/default/a"));
  }
  await Promise.all(calls);
  for (const connection of connections) connection.close();
  console.log(
    `        ${path} on ${width}: ${refused} rejected; leases and pods: ${failures.length} failed, ${measurements(latency)}`,
  );
  return failures;
}

async function manyPrefixes({ clientPort: port }: Server): Promise<void> {
  const value = Buffer.from("v");
  await fixedCount({
    targets: [{ host: "127.0.0.1", port }],
    connections: 1,
    clients: 50,
    path: paths.put,
    request: (n) => put(Buffer.from(`/registry/secrets/${n}`), value),
    count: 200,
  });
  // An expensive call with a small request and a small response.
  const list = (prefix: Buffer) => range(prefix, { end: Buffer.from("/registry0"), limit: 1, byValue: true });
  const failures = [
    ...(await burst(port, 1, paths.range, list)),
    ...(await burst(port, 20, paths.range, list)),
    ...(await burst(port, 20, paths.put, (prefix) => put(prefix, value))),
  ];
  const metrics = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  // etcd does not queue requests by flow, so it has no flow metrics.
  if (!metrics.includes("cairn_")) return;
  for (const line of metrics.match(/^cairn_limit_exceeded.* [1-9]\S*$/gm) ?? [])
    console.log(`        ${line}`);
  equal([...new Set(failures)], [], "failed writes during the floods");
  check(
    metrics.includes('cairn_requests_shed_total{client="127.0.0.1",flow="other"}'),
    "the flood is shed, and the metric names its client",
  );
}

export const suite: Suite = { schedule: "weekly/limits", covers: ["src/service/", "src/server/http2/"] };
export const cases: readonly Case[] = [
  {
    name: "overload: a member with 512 MiB survives more load than it can serve, and rejects requests cleanly",
    needs: [CGROUPS],
    alone: true,
    run: ({ subject, quick }) => withSmallMemory(subject, (server) => tenTimes(server, quick ? 8 : 15)),
  },
  {
    name: "overload: no write fails during 5,000 events per second",
    longOnly: true,
    alone: true,
    run: eventFlood,
  },
  {
    name: "overload: leases and pods are written during floods over many prefixes",
    alone: true,
    run: ({ subject }) => withSmallMemory(subject, manyPrefixes),
  },
];
