// Simulates a day of control plane traffic with the open loop of interop/go/dayload, and measures the members' resource
// usage. The cold start is reported separately. Only peak resident memory also includes the initial fill and the
// warm-up.

import { peer } from "../test/framework/peers/go-programs.ts";
import { mustRun } from "../test/framework/process/command.ts";
import {
  contextSwitches,
  cpuMs,
  memoryMb,
  readsAndWrites,
  writtenMb,
} from "../test/framework/process/process-usage.ts";
import { MemorySampler } from "./memory.ts";
import { monitor } from "./monitoring.ts";
import type { Measures, Session } from "./session.ts";

/** Rates are requests per second. */
type Day = Readonly<Record<"pods" | "nodes" | "rate" | "warmUpRate", number>> & { readonly isBusy?: true };
type Phase = Readonly<Record<"rate" | "seconds", number>>;

export const DAYS = {
  small: { pods: 500, nodes: 50, rate: 15, warmUpRate: 225 },
  /** Two such clusters fit on two cores. */
  light: { pods: 5_000, nodes: 1_000, rate: 100, warmUpRate: 300 },
  ordinary: { pods: 20_000, nodes: 5_000, rate: 300, warmUpRate: 900 },
  busy: { pods: 50_000, nodes: 5_000, rate: 1_000, warmUpRate: 1_000, isBusy: true },
} as const satisfies Record<string, Day>;
const COLD_SECONDS_MAX = 60;
const WARM_UP_SECONDS = 20;
const CURVE_RATES = [250, 500, 1000, 2000, 3000, 4000, 6000];
/** For the fill, the lead-in, the wait for other clusters, and a server that falls behind. */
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

/** The seconds of the measurement, and of the warm-up at the same rate just before it. */
export function dayTimes({
  quick,
  seconds,
}: Pick<Session, "quick" | "seconds">): Record<"warmUp" | "seconds", number> {
  return { warmUp: quick ? 1 : 5, seconds: seconds ?? (quick ? 5 : 30) };
}

/**
 * The cold phase and the warm-up. V8 optimizes a function after a number of calls, so a higher rate shortens the
 * warm-up. Members without spare CPU time get as many requests at the day's own rate.
 */
export function leadInOf(
  { rate, warmUpRate }: Day,
  session: Pick<Session, "quick" | "seconds" | "hasSpareCpu">,
): Phase[] {
  if (session.quick) return [];
  const possibleRate = session.hasSpareCpu ? warmUpRate : rate;
  return [
    { rate, seconds: Math.min(dayTimes(session).seconds, COLD_SECONDS_MAX) },
    { rate: possibleRate, seconds: (WARM_UP_SECONDS * warmUpRate) / possibleRate },
  ];
}

export async function day(session: Session, kind: keyof typeof DAYS): Promise<Measures> {
  const pids = session.cluster.members.map(({ server }) => server.pid);
  let before = usageOf(pids);
  let cold: Measures | undefined;
  let memory: MemorySampler | undefined;
  let stopMonitoring: (() => void) | undefined;
  const onReady = (): void => {
    before = usageOf(pids);
    if (kind === "small") stopMonitoring = monitor(session);
  };
  const onLeadIn = ({ writeP50, writeP99, requests }: Measures): void => {
    const { cpu } = usedSince(before, requests!);
    cold ??= { "writeP50@cold": writeP50!, "writeP99@cold": writeP99!, "cpu@cold": cpu! };
  };
  const onStart = (): void => {
    session.log(`measuring, process ids ${pids.join(" ")}`);
    before = usageOf(pids);
    memory = new MemorySampler(session);
  };
  const options = { ...dayTimes(session), leadIn: leadInOf(DAYS[kind], session), onReady, onLeadIn, onStart };
  const [result] = await dayload(session, DAYS[kind], options).finally(() => {
    memory?.stop();
    stopMonitoring?.();
  });
  const { requests, lagP99, ...latencies } = result!;
  const used = usedSince(before, requests!);
  session.log(`${requests} requests; the generator was ${lagP99!.toFixed(2)} ms late at p99`);
  const rss = Math.max(...pids.map((pid) => memoryMb(pid, "VmHWM")));
  return { ...latencies, ...used, rss, ...memory!.summary(), ...cold };
}

/** Runs the `day` workload at increasing request rates. The metrics have names such as `writeP99@500`. */
export async function curve(session: Session): Promise<Measures> {
  const times = session.quick ? { warmUp: 0.2, seconds: 1 } : { warmUp: 2, seconds: 8 };
  const results = await dayload(session, DAYS.ordinary, {
    ...times,
    leadIn: leadInOf(DAYS.ordinary, session),
    rates: CURVE_RATES,
  });
  const found: Measures = {};
  for (const metric of ["writeP50", "writeP99"])
    for (const [i, rate] of CURVE_RATES.entries()) found[`${metric}@${rate}`] = results[i]![metric]!;
  return found;
}

interface DayloadOptions extends Record<"warmUp" | "seconds", number> {
  /** One measurement each; by default only the day's rate. */
  readonly rates?: readonly number[];
  /** The phases between the fill and the first warm-up. */
  readonly leadIn?: readonly Phase[];
  /** Called before the first request after the fill. */
  readonly onReady?: () => void;
  /** Called at the end of each phase of `leadIn`. */
  readonly onLeadIn?: (result: Measures) => void;
  /** Called after each warm-up. */
  readonly onStart?: () => void;
  /** Ends the measurement early. */
  readonly signal?: AbortSignal;
}

/** Fills the store, waits for `session.ready`, and returns one result per rate. */
export async function dayload(
  { cluster, ready }: Session,
  { pods, nodes, rate, isBusy }: Day,
  { warmUp, seconds, rates = [rate], leadIn = [], onReady, onLeadIn, onStart, ...stop }: DayloadOptions,
): Promise<Measures[]> {
  const results: Measures[] = [];
  const flags = [
    `--pods=${pods}`,
    `--nodes=${nodes}`,
    `--rates=${rates.join(",")}`,
    `--busy=${isBusy === true}`,
    `--lead-in=${leadIn.map((phase) => `${phase.rate}/${phase.seconds}s`).join(" ")}`,
    "--hold",
    `--warm-up=${warmUp}s`,
    `--duration=${seconds}s`,
  ];
  let hasExited = false;
  const release = (pid: number): void => {
    if (hasExited) return;
    onReady?.();
    process.kill(pid, "SIGUSR1");
  };
  await mustRun([await peer("dayload"), ...cluster.clientFlags, ...flags], {
    ...stop,
    timeoutMs: (2 * seconds + SPARE_SECONDS) * 1000,
    onLine: (line) => {
      const [word, value] = line.split(" ");
      if (word === "filled") void ready().then(() => release(Number(value)));
      else if (word === "lead-in") onLeadIn?.(JSON.parse(value!) as Measures);
      else if (word === "start") onStart?.();
      else results.push(JSON.parse(line) as Measures);
    },
  }).finally(() => {
    hasExited = true;
  });
  return results;
}
