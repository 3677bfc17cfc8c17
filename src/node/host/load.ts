// Reads the load of this host and of a process from Linux. Unknown values are undefined, never 0.

import { readdirSync } from "node:fs";
import { readText } from "../read-text.ts";

export type Pressure = { readonly cpu: number; readonly io: number; readonly memory: number };

/** Returns the percentage of the last 10 seconds in which at least one task was stalled. */
export function pressure(): Pressure | undefined {
  const some = (what: string): number => {
    const share = /^some avg10=([\d.]+)/m.exec(readText(`/proc/pressure/${what}`))?.[1];
    return share === undefined ? Number.NaN : Number(share);
  };
  const seen = { cpu: some("cpu"), io: some("io"), memory: some("memory") };
  return Object.values(seen).some(Number.isNaN) ? undefined : seen;
}

/** Ticks since boot, summed over all CPUs. `stolen` counts those that the hypervisor gave to other guests. */
export type CpuTime = { readonly all: number; readonly stolen: number };

export function cpuTime(): CpuTime | undefined {
  const ticks = /^cpu +(.*)$/m.exec(readText("/proc/stat"))?.[1]?.split(" ").map(Number);
  if (ticks === undefined || ticks.length < 8) return undefined;
  return { all: ticks.slice(0, 8).reduce((sum, value) => sum + value, 0), stolen: ticks[7]! };
}

/** Total nanoseconds for which a process's threads have run, and for which they were ready but had to wait for a CPU. */
export type RunTime = { readonly running: number; readonly waiting: number };

export function runTime(pid: number): RunTime | undefined {
  try {
    const threads = readdirSync(`/proc/${pid}/task`).map((id) =>
      readText(`/proc/${pid}/task/${id}/schedstat`).split(" "),
    );
    const sum = (at: number): number => threads.reduce((total, fields) => total + Number(fields[at] ?? 0), 0);
    return sum(0) > 0 ? { running: sum(0), waiting: sum(1) } : undefined;
  } catch {
    return undefined; // The process has exited.
  }
}
