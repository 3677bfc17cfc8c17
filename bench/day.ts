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
import type { Measures, Session } from "./session.ts";

export const ORDINARY_RATE = 300;
const DAYS = {
  ordinary: ["--pods=20000", `--rates=${ORDINARY_RATE}`],
  busy: ["--pods=50000", "--rates=1000", "--busy"],
} as const;
const CURVE_RATES = [250, 500, 1000, 2000, 3000, 4000, 6000];
/**
 * The kernel does not track peak anonymous memory, so it is sampled. More frequent samples would affect tail latency.
 */
const SAMPLE_MS = 2_000;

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

/** The arguments of interop/go/dayload. */
function dayFlags(session: Session, kind: keyof typeof DAYS): string[] {
  const { warmUp, seconds } = dayTimes(session);
  return [...DAYS[kind], `--warm-up=${warmUp}s`, `--duration=${seconds}s`];
}

export async function day(session: Session, kind: keyof typeof DAYS): Promise<Measures> {
  const pids = session.cluster.members.map(({ server }) => server.pid);
  const largest = (field: "VmHWM" | "RssAnon"): number =>
    Math.max(...pids.map((pid) => memoryMb(pid, field)));
  let before = usageOf(pids);
  let unreclaimable = 0;
  let sampler: NodeJS.Timeout | undefined;
  const [result] = await dayload(session, dayFlags(session, kind), () => {
    session.log(`measuring, process ids ${pids.join(" ")}`);
    before = usageOf(pids);
    sampler = setInterval(() => {
      unreclaimable = Math.max(unreclaimable, largest("RssAnon"));
    }, SAMPLE_MS);
  }).finally(() => clearInterval(sampler));
  const { requests, lagP99, ...latencies } = result!;
  const used = usedSince(before, requests!);
  session.log(`${requests} requests; the generator was ${lagP99!.toFixed(2)} ms late at p99`);
  return { ...latencies, ...used, rss: largest("VmHWM"), unreclaimable };
}

/** Runs the `day` workload at increasing request rates. The metrics have names such as `writeP99@500`. */
export async function curve(session: Session): Promise<Measures> {
  const times = session.quick ? ["--warm-up=200ms", "--duration=1s"] : ["--warm-up=2s", "--duration=8s"];
  const results = await dayload(session, [...DAYS.ordinary, `--rates=${CURVE_RATES.join(",")}`, ...times]);
  const found: Measures = {};
  for (const metric of ["writeP50", "writeP99"])
    for (const [i, rate] of CURVE_RATES.entries()) found[`${metric}@${rate}`] = results[i]![metric]!;
  return found;
}

/** One result per rate. */
async function dayload(
  { cluster, seconds = 0 }: Session,
  args: readonly string[],
  onStart?: () => void,
): Promise<Measures[]> {
  const results: Measures[] = [];
  await mustRun([await peer("dayload"), ...cluster.clientFlags, ...args], {
    timeoutMs: 600_000 + seconds * 1000,
    onLine: (line) => (line === "start" ? onStart?.() : results.push(JSON.parse(line) as Measures)),
  });
  return results;
}
