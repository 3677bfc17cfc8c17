// Measures one server with a million keys: its memory, the time to fill it, take a snapshot and restart, the effect of
// a compaction on p99 put latency, and the longest event-loop block.
import { callOnce, closedLoop } from "../test/framework/load/closed-loop.ts";
import { Connection } from "../test/framework/load/connection.ts";
import { fieldOf } from "../test/framework/load/protobuf.ts";
import { compact, keyOf, paths, put, range } from "../test/framework/load/requests.ts";
import { memoryMb } from "../test/framework/process/process-usage.ts";
import { until } from "../test/framework/until.ts";
import { fill, type Measures, type Session } from "./session.ts";

const value256 = Buffer.alloc(256, "w");
/** The compaction request may return immediately, so the measurement also covers its background work. */
const insideMinMs = 2_000;
const insideMaxMs = 90_000;
const restartLimitMs = 120_000;

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

export async function million(session: Session): Promise<Measures> {
  const { server, log } = session;
  const count = session.quick ? 100_000 : 1_000_000;
  // Warms up briefly. Otherwise the longest event-loop block would measure JIT compilation, whatever the size of the
  // store.
  const warmUp = count / 50;
  await fill(session, warmUp, 256);
  await server.httpText("/metrics");
  const began = performance.now();
  await fill(session, count - warmUp, 256, warmUp);
  const load = (count - warmUp) / ((performance.now() - began) / 1000);
  await sleep(3_000);
  const [rss, unreclaimable] = [memoryMb(server.pid, "VmRSS"), memoryMb(server.pid, "RssAnon")];
  log(`filled at ${load.toFixed(0)} keys/s, ${rss.toFixed(0)} MiB`);
  const snapshot = await snapshotSeconds(session);
  log(`snapshot ${snapshot.toFixed(2)} s`);
  const { ratio, seconds } = await compactionEffect(session, count);
  log(`compaction ${seconds.toFixed(2)} s, p99 × ${ratio.toFixed(2)}`);
  const loopBlock = (await server.metrics())["cairn_event_loop_block_seconds_max"];
  // A clean stop lets Cairn write a checkpoint, so the restart after a crash is measured too.
  await server.kill();
  const restartKilled = await restartSeconds(session);
  await server.stop();
  const restart = await restartSeconds(session);
  log(`restart ${restart.toFixed(2)} s, after kill -9 ${restartKilled.toFixed(2)} s`);
  const measures: Measures = {
    rss,
    unreclaimable,
    load,
    snapshot,
    compactionP99: ratio,
    compaction: seconds,
    restart,
    restartKilled,
    restartRss: memoryMb(server.pid, "VmRSS"),
    restartUnreclaimable: memoryMb(server.pid, "RssAnon"),
  };
  if (loopBlock !== undefined) measures["loopBlock"] = loopBlock * 1000;
  return measures;
}

async function snapshotSeconds({ target }: Session): Promise<number> {
  const connection = await Connection.open(target);
  const began = performance.now();
  try {
    await new Promise<void>((resolve, reject) => {
      connection.unary(paths.snapshot, Buffer.alloc(0), {
        onMessage: () => {},
        onEnd: (failure) => (failure === undefined ? resolve() : reject(new Error(`snapshot: ${failure}`))),
      });
    });
  } finally {
    connection.close();
  }
  return (performance.now() - began) / 1000;
}

/** The p99 of puts during a compaction, divided by the p99 of the same puts before it. */
async function compactionEffect(
  { target }: Session,
  keys: number,
): Promise<{ ratio: number; seconds: number }> {
  const load = {
    targets: [target],
    connections: 10,
    clients: 50,
    path: paths.put,
    request: (n: number) => put(keyOf((n * 7919) % keys), value256),
    warmMs: 1_000,
  };
  const outside = await closedLoop({ ...load, runMs: 4_000 });
  const revision = await currentRevision(target);
  let seconds = 0;
  const inside = await closedLoop({
    ...load,
    runMs: insideMaxMs,
    until: async () => {
      const began = performance.now();
      await callOnce(target, paths.compact, compact(revision, true));
      seconds = (performance.now() - began) / 1000;
      await sleep(Math.max(0, insideMinMs - seconds * 1000));
    },
  });
  return { ratio: inside.latency.quantile(0.99) / outside.latency.quantile(0.99), seconds };
}

async function currentRevision(target: Session["target"]): Promise<number> {
  const header = fieldOf(await callOnce(target, paths.range, range(keyOf(0))), 1);
  const revision = header === undefined ? undefined : fieldOf(header.bytes, 3);
  if (revision === undefined) throw new Error("a range reply without a revision");
  return revision.number;
}

/** Seconds from the start of the process to the first successful read. */
async function restartSeconds({ server, target }: Session): Promise<number> {
  const began = performance.now();
  server.spawn();
  const read = () => callOnce(target, paths.range, range(keyOf(1))).catch(() => undefined);
  const reply = await until(read, "a read after a restart", restartLimitMs, 5);
  if (fieldOf(reply, 2) === undefined) throw new Error("the key is gone after a restart");
  return (performance.now() - began) / 1000;
}
