// Simulates a day of control plane traffic with the open loop of interop/go/dayload, and measures the members' resource
// usage (decision 180). Only peak resident memory also includes the initial fill and the warm-up.
import { mustRun } from "../interop/lib/process/command.ts";
import {
  contextSwitches,
  cpuMs,
  memoryMb,
  readsAndWrites,
  writtenMb,
} from "../interop/lib/process/process-usage.ts";
import { peer } from "../interop/peers.ts";
import { MemorySampler } from "./memory.ts";
import { monitor } from "./monitoring.ts";
import type { Measures, Session } from "./session.ts";

export const ORDINARY_RATE = 300;
export const DAYS = {
  small: ["--pods=500", "--nodes=50", "--rates=15"],
  /** Two such clusters fit on two cores. */
  light: ["--pods=5000", "--nodes=1000", "--rates=100"],
  ordinary: ["--pods=20000", `--rates=${ORDINARY_RATE}`],
  busy: ["--pods=50000", "--rates=1000", "--busy"],
} as const;
const CURVE_RATES = [250, 500, 1000, 2000, 3000, 4000, 6000];
/** For the fill, the wait for other clusters, and a server that falls behind. */
const SPARE_SECONDS = 1_200;

/** What processes have used since they started. */
type Usage = { readonly pids: readonly number[] } & Record<"cpu" | "written" | "calls" | "switches", number>;

export function usageOf(pids: readonly number[]): Usage {
  const sum = (read: (pid: number) => number): number => pids.reduce((all, pid) => all + read(pid), 0);
  return {
    pids,
    cpu: sum(cpuMs),
    written: sum(writtenMb),
    calls: sum(readsAndWrites),
    switches: sum(contextSwitches),
  };
}

export function usedSince(before: Usage, requests: number): Measures {
  const after = usageOf(before.pids);
  return {
    cpu: ((after.cpu - before.cpu) * 1000) / requests,
    readsAndWrites: (after.calls - before.calls) / requests,
    switches: (after.switches - before.switches) / requests,
    writeBytes: after.written - before.written,
  };
}

/** The seconds of the warm-up and of the measurement. */
export function dayTimes({
  quick,
  seconds,
}: Pick<Session, "quick" | "seconds">): Record<"warmUp" | "seconds", number> {
  return { warmUp: quick ? 1 : 5, seconds: seconds ?? (quick ? 5 : 30) };
}

export async function day(session: Session, kind: keyof typeof DAYS): Promise<Measures> {
  const pids = session.cluster.members.map(({ server }) => server.pid);
  let before = usageOf(pids);
  let memory: MemorySampler | undefined;
  let stopMonitoring: (() => void) | undefined;
  const onStart = (): void => {
    session.log(`measuring, process ids ${pids.join(" ")}`);
    before = usageOf(pids);
    memory = new MemorySampler(session);
    if (kind === "small") stopMonitoring = monitor(session);
  };
  const [result] = await dayload(session, DAYS[kind], { ...dayTimes(session), onStart }).finally(() => {
    memory?.stop();
    stopMonitoring?.();
  });
  const { requests, lagP99, ...latencies } = result!;
  const used = usedSince(before, requests!);
  session.log(`${requests} requests; the generator was ${lagP99!.toFixed(2)} ms late at p99`);
  const rss = Math.max(...pids.map((pid) => memoryMb(pid, "VmHWM")));
  return { ...latencies, ...used, rss, ...memory!.summary() };
}

/** Runs the `day` workload at increasing request rates. The metrics have names such as `writeP99@500`. */
export async function curve(session: Session): Promise<Measures> {
  const times = session.quick ? { warmUp: 0.2, seconds: 1 } : { warmUp: 2, seconds: 8 };
  const results = await dayload(session, [...DAYS.ordinary, `--rates=${CURVE_RATES.join(",")}`], times);
  const found: Measures = {};
  for (const metric of ["writeP50", "writeP99"])
    for (const [i, rate] of CURVE_RATES.entries()) found[`${metric}@${rate}`] = results[i]![metric]!;
  return found;
}

interface DayloadOptions extends Record<"warmUp" | "seconds", number> {
  /** Called after each warm-up. */
  readonly onStart?: () => void;
  /** Ends the measurement early. */
  readonly signal?: AbortSignal;
}

/** Fills the store, waits for `session.ready`, and returns one result per rate. */
export async function dayload(
  { cluster, ready }: Session,
  args: readonly string[],
  { warmUp, seconds, onStart, ...stop }: DayloadOptions,
): Promise<Measures[]> {
  const results: Measures[] = [];
  const flags = [...args, "--hold", `--warm-up=${warmUp}s`, `--duration=${seconds}s`];
  let hasExited = false;
  await mustRun([await peer("dayload"), ...cluster.clientFlags, ...flags], {
    ...stop,
    timeoutMs: (2 * seconds + SPARE_SECONDS) * 1000,
    onLine: (line) => {
      const [word, pid] = line.split(" ");
      if (word === "filled") void ready().then(() => hasExited || process.kill(Number(pid), "SIGUSR1"));
      else if (word === "start") onStart?.();
      else results.push(JSON.parse(line) as Measures);
    },
  }).finally(() => {
    hasExited = true;
  });
  return results;
}
