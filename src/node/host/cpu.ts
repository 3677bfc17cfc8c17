// The Cpu port on Node. Only Linux counts how long a thread has waited for a CPU, and has CPU limits.
import { openSync, readSync } from "node:fs";
import { availableParallelism } from "node:os";
import type { Cpu } from "../../ports/cpu.ts";
import { Cgroup } from "./cgroup.ts";
import { unlessRefused } from "./unless-refused.ts";

const SCHEDULER_STATISTICS = "/proc/thread-self/schedstat";
/** A limit can change at any time, but anybody who reaches the peer port can ask for it. */
const LIMIT_MILLIS = 1000;

const NOT_COUNTED = { ranMillis: 0, waitedMillis: 0 };

const buffer = Buffer.alloc(96);
/** Stays open, so that a reading costs one system call. It is -1 if the file does not exist. */
let descriptor: number | undefined;

export function nodeCpu(): Cpu {
  let used = { user: 0, system: 0 };
  let limit = { cores: Number.POSITIVE_INFINITY, readAt: Number.NEGATIVE_INFINITY };
  return {
    times: () => {
      used = unlessRefused(process.cpuUsage) ?? used;
      return { ranMillis: (used.user + used.system) / 1000, waitedMillis: scheduled().waitedMillis };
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

/**
 * Returns the `busyMillis` of a Clock. The event loop counts it as idle time when a CPU quota delays its wake-up, and the
 * scheduler does not count a blocking fsync, so each reading takes the larger step of the two.
 */
export function busyMeter(): () => number {
  let [total, loop, scheduler] = [0, 0, 0];
  return () => {
    const { ranMillis, waitedMillis } = scheduled();
    const active = performance.now() - performance.nodeTiming.idleTime;
    total += Math.max(active - loop, ranMillis + waitedMillis - scheduler);
    [loop, scheduler] = [active, Math.max(scheduler, ranMillis + waitedMillis)];
    return total;
  };
}

/** The times of the calling thread. */
function scheduled(): ReturnType<Cpu["times"]> {
  try {
    descriptor ??= openSync(SCHEDULER_STATISTICS, "r");
    if (descriptor < 0) return NOT_COUNTED;
    const length = readSync(descriptor, buffer, 0, buffer.length, 0);
    const [ran, waited] = buffer.toString("latin1", 0, length).split(" ");
    return { ranMillis: Number(ran) / 1e6 || 0, waitedMillis: Number(waited) / 1e6 || 0 };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") descriptor ??= -1;
    return NOT_COUNTED;
  }
}
