// The Cpu port on Node. Only Linux counts how long a thread has waited for a CPU, and has CPU limits.
import { openSync, readSync } from "node:fs";
import { availableParallelism } from "node:os";
import type { Cpu } from "../../ports/cpu.ts";
import { Cgroup } from "./cgroup.ts";
import { unlessRefused } from "./unless-refused.ts";

const SCHEDULER_STATISTICS = "/proc/self/schedstat";
/** A limit can change at any time, but anybody who reaches the peer port can ask for it. */
const LIMIT_MILLIS = 1000;

const buffer = Buffer.alloc(96);
/** Stays open, so that a reading costs one system call. It is -1 if the file does not exist. */
let descriptor: number | undefined;

export function nodeCpu(): Cpu {
  let used = { user: 0, system: 0 };
  let limit = { cores: Number.POSITIVE_INFINITY, readAt: Number.NEGATIVE_INFINITY };
  return {
    times: () => {
      used = unlessRefused(process.cpuUsage) ?? used;
      return { ranMillis: (used.user + used.system) / 1000, waitedMillis: waitedNanos() / 1e6 };
    },
    cores: () => {
      const now = performance.now();
      if (now - limit.readAt >= LIMIT_MILLIS) {
        const quota = new Cgroup("self").cpuLimit() ?? limit.cores;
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
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") descriptor ??= -1;
    return 0;
  }
}
