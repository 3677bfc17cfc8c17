// The latencies of a client beside a follower whose leader is in another zone or region.
import { setTimeout as delay } from "node:timers/promises";
import { callOn, closedLoop } from "../test/framework/load/closed-loop.ts";
import { Connection, type Target } from "../test/framework/load/connection.ts";
import { keyOf, paths, put, range } from "../test/framework/load/requests.ts";
import type { Measures, Session } from "./session.ts";
import { watchedPuts } from "./watch.ts";

const WRITE = { path: paths.put, request: () => put(keyOf(1), Buffer.alloc(256, "v")) };
const READ = { path: paths.range, request: () => range(keyOf(1)) };
const WARM_UP_CLIENTS = 48;
const WRITE_INTERVAL_MS = 7;

export async function distantFollower({ cluster, targets, quick }: Session): Promise<Measures> {
  const leading = await cluster.leader();
  const [leader, follower, other] = [0, 1, 2].map(
    (i) => targets[(cluster.members.indexOf(leading) + i) % 3]!,
  );
  const runMs = quick ? 500 : 2_000;
  const warmUp = { targets, connections: 3, clients: WARM_UP_CLIENTS, warmMs: 2 * runMs, runMs: 0 };
  await Promise.all([WRITE, READ].map((call) => closedLoop({ ...warmUp, ...call })));

  const { writes, events } = await watchedPuts(follower!, { warmMs: runMs / 2, runMs });
  const alone = { connections: 1, clients: 1, warmMs: runMs / 10, runMs };
  const [atFollower, atLeader] = await Promise.all([
    closedLoop({ ...alone, ...READ, targets: [follower!] }),
    closedLoop({ ...alone, ...READ, targets: [leader!] }),
    whileWriting(other!, alone.warmMs + runMs),
  ]);
  if ((await cluster.leader()) !== leading) throw new Error("the leader has changed during the measurement");
  return {
    writeP50: writes.quantile(0.5),
    watchDelay: events.quantile(0.5),
    "readP50@follower": atFollower.latency.quantile(0.5),
    "readP50@leader": atLeader.latency.quantile(0.5),
  };
}

/** Writes at a fixed rate, so that the server with the faster writes does not get more of them. */
async function whileWriting(target: Target, millis: number): Promise<void> {
  const connection = await Connection.open(target);
  const write = async (n: number): Promise<void> => {
    await delay(n * WRITE_INTERVAL_MS);
    await callOn(connection, WRITE.path, WRITE.request());
  };
  const writes = Array.from({ length: millis / WRITE_INTERVAL_MS }, (_, n) => write(n));
  await Promise.all(writes).finally(() => connection.close());
}
