// What a cluster costs without clients, and whether a member returns the memory that a burst of work took.
import { setTimeout as delay } from "node:timers/promises";
import { createSecureContext } from "node:tls";
import { callOn } from "../test/framework/load/closed-loop.ts";
import { Connection, type Target } from "../test/framework/load/connection.ts";
import { keyOf, paths, range } from "../test/framework/load/requests.ts";
import { peer } from "../test/framework/peers/go-programs.ts";
import { mustRun } from "../test/framework/process/command.ts";
import { wakeUps } from "../test/framework/process/process-usage.ts";
import type { Server } from "../test/framework/server.ts";
import { sum } from "../test/framework/statistics.ts";
import { DAYS, dayload, dayTimes } from "./day.ts";
import { MemorySampler } from "./memory.ts";
import { monitor } from "./monitoring.ts";
import { type Measures, type Session, usedCpu } from "./session.ts";

const BURST_CONNECTIONS = 1000;
/** On a busy host, more handshakes at once could exceed the 10 s that both servers allow for one. */
const HANDSHAKES_MAX = 10;
const BURST_SAMPLE_MS = 250;
/** Far longer than a burst takes. The small day is stopped as soon as the measurement is over. */
const BURST_SECONDS_MAX = 600;

export async function idle(session: Session): Promise<Measures> {
  const { warmUp, seconds } = dayTimes(session);
  const { members } = session.cluster;
  const woken = (): number => sum(members.map(({ server }) => wakeUps(server.pid)));
  await session.ready();
  await delay(warmUp * 1000);
  const before = { cpu: usedCpu(session), woken: woken(), time: performance.now() };
  const memory = new MemorySampler(session);
  await delay(seconds * 1000);
  memory.stop();
  const memberMs = (performance.now() - before.time) * members.length;
  return {
    ...memory.summary(),
    cpuShare: ((usedCpu(session) - before.cpu) * 100) / memberMs,
    wakeUps: ((woken() - before.woken) * 1000) / memberMs,
  };
}

/** A burst on the small day's data, with no client before or after it. */
export async function idleBurst(session: Session): Promise<Measures> {
  await dayload(session, DAYS.small, { warmUp: 0, seconds: 0 });
  return aroundBurst(session);
}

export async function smallDayBurst(session: Session): Promise<Measures> {
  const over = new AbortController();
  const times = { warmUp: 0, seconds: 2 * quietSeconds(session) + BURST_SECONDS_MAX };
  let measured: Promise<Measures> | undefined;
  const onStart = (): void => {
    measured = aroundBurst(session, over.signal).finally(monitor(session));
    const end = (): void => over.abort();
    measured.then(end, end);
  };
  try {
    await dayload(session, DAYS.small, { ...times, onStart, signal: over.signal });
    if (!over.signal.aborted) throw new Error(`the burst took more than ${BURST_SECONDS_MAX} s`);
    return await measured!;
  } finally {
    over.abort();
  }
}

function quietSeconds({ seconds, quick }: Session): number {
  return seconds ?? (quick ? 5 : 300);
}

/** The leader's memory at the end of two equal quiet periods, with the burst between them. */
async function aroundBurst(session: Session, signal?: AbortSignal): Promise<Measures> {
  const seconds = quietSeconds(session);
  const { name, server } = await session.cluster.leader();
  const memory = new MemorySampler(session, [server]);
  const quietLevel = async (): Promise<number> => {
    await delay(seconds * 1000, undefined, { signal });
    return memory.mean(seconds / 5);
  };
  try {
    const before = await quietLevel();
    const began = memory.seconds;
    const often = setInterval(() => memory.sample(), BURST_SAMPLE_MS);
    // A context for each connection would make the client slower than the server.
    const tls = { ...session.target.tls!, secureContext: createSecureContext(session.target.tls) };
    const target = { ...session.target, tls, port: server.clientPort };
    await burst(server, target, memory).finally(() => clearInterval(often));
    session.log(`the burst took ${name} from ${before.toFixed(1)} to ${memory.peak(began).toFixed(1)} MiB`);
    const after = await quietLevel();
    return { before, peak: memory.peak(began), after, afterOverBefore: after / before };
  } finally {
    memory.stop();
  }
}

async function burst(server: Server, target: Target, memory: MemorySampler): Promise<void> {
  const etcdctl = [
    await peer("etcdctl"),
    ...server.clientFlags,
    "--dial-timeout=30s",
    "--command-timeout=60s",
  ];
  await mustRun([...etcdctl, "snapshot", "save", `${server.options.dataDir}.snapshot`]);
  await mustRun([...etcdctl, "get", "", "--from-key", "--write-out=protobuf"]);
  const connections: Connection[] = [];
  const connect = async (): Promise<void> => {
    const connection = await Connection.open(target);
    connections.push(connection);
    await callOn(connection, paths.range, range(keyOf(0)));
  };
  try {
    while (connections.length < BURST_CONNECTIONS)
      await Promise.all(Array.from({ length: HANDSHAKES_MAX }, connect));
    memory.sample();
  } finally {
    for (const connection of connections) connection.close();
  }
}
