// Reads the load of this host and of a process's control group from Linux. Unknown values are undefined, never 0.

import { existsSync, readdirSync } from "node:fs";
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

export type ControlGroup = {
  readonly memoryBytes: number;
  /** 0 means no limit. */
  readonly memoryMax: number;
  readonly oomKills: number;
  /** Total microseconds for which the CPU limit has throttled the process. */
  readonly throttledMicros: number;
};

export function cgroupDirectory(pid: number | "self", controller: string): string | undefined {
  const rows = readText(`/proc/${pid}/cgroup`)
    .trim()
    .split("\n")
    .map((row) => row.split(":"))
    // An empty file means that the process has exited.
    .filter((row) => row.length >= 3);
  const one = rows.find(([, names]) => names!.split(",").includes(controller));
  const unified = rows.find(([id]) => id === "0");
  const places = [
    ...(one === undefined ? [] : [`/sys/fs/cgroup/${controller}${one[2]}`, `/sys/fs/cgroup/${controller}`]),
    ...(unified === undefined ? [] : [`/sys/fs/cgroup${unified[2]}`, "/sys/fs/cgroup"]),
  ];
  return places.find((path) => existsSync(`${path}/${controller}.stat`));
}

/** The lowest memory limit of a cgroup and its parents, in bytes. Without one, it is undefined or impossibly large. */
export function cgroupMemoryLimit(directory: string): number | undefined {
  // Only version 1 has this field.
  let lowest = field(`${directory}/memory.stat`, "hierarchical_memory_limit");
  for (let path = directory; existsSync(`${path}/memory.max`); path += "/..") {
    for (const name of ["memory.max", "memory.high"]) {
      const limit = number(`${path}/${name}`);
      if (limit !== undefined) lowest = Math.min(limit, lowest ?? limit);
    }
  }
  return lowest;
}

/** Reads the process's control group (version 2 or 1). Returns undefined if it has none. */
export function controlGroup(pid: number): ControlGroup | undefined {
  const memory = cgroupDirectory(pid, "memory");
  if (memory === undefined) return undefined;
  const isFirst = existsSync(`${memory}/memory.usage_in_bytes`);
  const limit = number(`${memory}/${isFirst ? "memory.limit_in_bytes" : "memory.max"}`);
  const kills = field(`${memory}/${isFirst ? "memory.oom_control" : "memory.events"}`, "oom_kill");
  const cpu = cgroupDirectory(pid, "cpu");
  const throttled = cpu === undefined ? undefined : field(`${cpu}/cpu.stat`, "throttled_usec");
  const nanos = cpu === undefined ? undefined : field(`${cpu}/cpu.stat`, "throttled_time");
  return {
    memoryBytes: number(`${memory}/${isFirst ? "memory.usage_in_bytes" : "memory.current"}`) ?? 0,
    // Version 1 writes "no limit" as the largest number of pages.
    memoryMax: limit === undefined || limit > 2 ** 62 ? 0 : limit,
    oomKills: kills ?? 0,
    throttledMicros: throttled ?? (nanos ?? 0) / 1000,
  };
}

function number(path: string): number | undefined {
  const value = Number.parseInt(readText(path), 10);
  return Number.isNaN(value) ? undefined : value;
}

function field(path: string, name: string): number | undefined {
  const value = new RegExp(`^${name} (\\d+)$`, "m").exec(readText(path))?.[1];
  return value === undefined ? undefined : Number(value);
}
