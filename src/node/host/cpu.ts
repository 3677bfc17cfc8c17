// The Cpu port on Node. Only Linux counts how long a thread has waited for a CPU, and has CPU limits.
import { existsSync, openSync, readSync } from "node:fs";
import { availableParallelism } from "node:os";
import type { Cpu } from "../../ports/cpu.ts";
import { readText } from "../read-text.ts";
import { cgroupDirectory } from "./load.ts";

const SCHEDULER_STATISTICS = "/proc/self/schedstat";
/** A limit can change at any time, but anybody who reaches the peer port can ask for it. */
const LIMIT_MILLIS = 1000;

const buffer = Buffer.alloc(96);
/** Stays open, so that a reading costs one system call. It is -1 if the file cannot be opened. */
let descriptor: number | undefined;

export function nodeCpu(): Cpu {
  let limit = { cores: 0, readAt: Number.NEGATIVE_INFINITY };
  return {
    times: () => {
      const { user, system } = process.cpuUsage();
      return { ranMillis: (user + system) / 1000, waitedMillis: waitedNanos() / 1e6 };
    },
    cores: () => {
      const now = performance.now();
      if (now - limit.readAt >= LIMIT_MILLIS) {
        const directory = cgroupDirectory("self", "cpu");
        const quota = directory === undefined ? Number.POSITIVE_INFINITY : cgroupCores(directory);
        limit = { cores: Math.min(availableParallelism(), quota), readAt: now };
      }
      return limit.cores;
    },
  };
}

function waitedNanos(): number {
  try {
    descriptor ??= openSync(SCHEDULER_STATISTICS, "r");
    if (descriptor < 0) return 0;
    const length = readSync(descriptor, buffer, 0, buffer.length, 0);
    return Number(buffer.toString("latin1", 0, length).split(" ")[1]) || 0;
  } catch {
    descriptor ??= -1;
    return 0;
  }
}

/** The lowest CPU limit of a cgroup and its parents, in cores; Infinity if there is none. */
export function cgroupCores(directory: string): number {
  let lowest = Number.POSITIVE_INFINITY;
  for (let path = directory; existsSync(`${path}/cpu.stat`); path += "/..") {
    const text =
      readText(`${path}/cpu.max`) ||
      `${readText(`${path}/cpu.cfs_quota_us`)} ${readText(`${path}/cpu.cfs_period_us`)}`;
    const [quota = 0, period = 0] = text.split(/\s+/).map(Number);
    if (quota > 0 && period > 0) lowest = Math.min(lowest, quota / period);
  }
  return lowest;
}
