// The counts of the budget, and how they are read from strace's output. bench/README.md defines them.

export const COUNTS = [
  "systemCalls",
  "wakeUps",
  "messages",
  "heapBytes",
  "bufferBytes",
  "socketBytes",
  "fileBytes",
  "readBytes",
] as const;

export type Counts = Record<(typeof COUNTS)[number], number>;

/** Besides the counts, it has each system call by its name, which shows what a change has added. */
export type Cost = { readonly counts: Counts; readonly calls: Record<string, number> };

export function noCost(): Cost {
  return { counts: Object.fromEntries(COUNTS.map((name) => [name, 0])) as Counts, calls: {} };
}

/** Applies `combine` to each count of `costs`. */
export function combined(costs: readonly Cost[], combine: (values: number[]) => number): Cost {
  const cost = noCost();
  for (const name of COUNTS) cost.counts[name] = combine(costs.map(({ counts }) => counts[name]));
  for (const name of [...new Set(costs.flatMap(({ calls }) => Object.keys(calls)))].sort()) {
    const count = combine(costs.map(({ calls }) => calls[name] ?? 0));
    if (count !== 0) cost.calls[name] = count;
  }
  return cost;
}

/**
 * How often these are called depends on which thread comes first, on the garbage collector, or on the kernel's vDSO.
 * A question mark lets strace accept a call that this architecture does not have.
 */
const UNTRACED = "futex,%memory,sched_yield,epoll_pwait,?epoll_wait,clock_gettime,gettimeofday,?time";

/** With -D the member keeps its process ID. With a status filter, a call is never split into two lines. */
export function straceCommand(output: string): string[] {
  const format = ["-qq", "-y", "-s0", "-e", "signal=none", "-e", "status=successful,failed"];
  return ["strace", "-D", "-f", "--seccomp-bpf", "-e", `trace=!${UNTRACED}`, ...format, "-o", output];
}

const WRITE = /^(p?writev?|pwrite64|pwritev2|sendto|sendmsg)$/;

/** Threads wake the event loop through an eventfd, and may share one write. /proc and /sys differ between hosts. */
const UNCOUNTED = /\[eventfd\]|["<]\/(proc|sys)\//;

/** The IDs of the processes, but not threads, that were started in `trace`. */
export function childrenIn(trace: string): number[] {
  const forks = trace.split("\n").filter((line) => /^\d+ +(clone3?|v?fork)\(/.test(line));
  return forks.filter((line) => !line.includes("CLONE_THREAD")).map(resultOf);
}

const resultOf = (line: string): number => Number.parseInt(line.slice(line.lastIndexOf("= ") + 2), 10);

/**
 * The cost of the calls in `trace`, without those on paths below `ignored`, and without those of the host's programs,
 * such as flock(1). `pid` is also the ID of the main thread.
 */
export function costOfTrace(trace: string, pid: number, ignored: string, flushThread?: number): Cost {
  const { counts, calls } = noCost();
  const children = childrenIn(trace);
  for (const line of trace.split("\n")) {
    const [, thread, name, target = ""] = /^(\d+) +(\w+)\((?:\d+<([^>]*)>)?/.exec(line) ?? [];
    if (name === undefined || children.includes(Number(thread))) continue;
    if (UNCOUNTED.test(line) || line.includes(ignored)) continue;
    counts.systemCalls++;
    calls[name] = (calls[name] ?? 0) + 1;
    // A job wakes another thread, and its result wakes the main thread. A job of the flush thread has one fdatasync.
    const isOnFile = target.startsWith("/") || line.includes('"/');
    const isJob = Number(thread) === flushThread ? name === "fdatasync" : Number(thread) !== pid && isOnFile;
    if (isJob) counts.wakeUps += 2;
    if (name === "pread64") counts.readBytes += Math.max(0, resultOf(line));
    const written = WRITE.test(name) ? resultOf(line) : 0;
    if (written <= 0) continue;
    if (target.startsWith("socket:")) {
      counts.messages++;
      counts.socketBytes += written;
    } else counts.fileBytes += written;
  }
  return { counts, calls };
}
