// Measures how much this member's disk and CPU hold it up, and compares that with another member. The figures must not
// grow with the load, because the leader always has the most: a busy member is not a degraded one.
import type { Cpu } from "../../ports/cpu.ts";
import type { Slowness } from "../network/transport.ts";

export type Resource = "disk" | "cpu";

/** Below these values a member hurts nobody, however fast the others are. */
const SLOW_DISK_MILLIS = 50;
const SLOW_WAIT_SHARE = 0.1;
const SLOW_CPU_WAIT = 1;
/** Another member counts as healthier only if it is this many times better. */
const RATIO_MIN = 4;
/** An idle member runs too little for its waits to mean anything, so it counts as using this many cores. */
const USED_CORES_MIN = 0.02;
/** A flush can wait for the event loop three times, and a tick is late by half a turn on average. */
const LATE_TICKS_PER_FLUSH = 6;
/** Without writes, the last flushes are all that is known about the disk, for this long. */
const DISK_MEMORY_MILLIS = 30_000;

const NO_TIMES = { ranMillis: 0, waitedMillis: 0 };

export class SlownessMeter {
  readonly #cpu: Cpu | undefined;
  #began: number;
  #times = NO_TIMES;
  #flushes = { count: 0, millis: 0 };
  #ticks = { count: 0, lateMillis: 0 };
  #flushedAt = 0;
  #last = { diskMillis: 0, cpuWait: 0, waitShare: 0, usedCores: 0 };

  constructor(cpu: Cpu | undefined, now: number) {
    this.#cpu = cpu;
    this.#began = now;
  }

  flushed(millis: number): void {
    this.#flushes.count++;
    this.#flushes.millis += millis;
  }

  ticked(lateMillis: number): void {
    this.#ticks.count++;
    this.#ticks.lateMillis += Math.max(0, lateMillis);
  }

  /** Ends a period of measurement. Returns false if no flush has ended in it. */
  sample(now: number): boolean {
    const [flushes, ticks, millis] = [this.#flushes, this.#ticks, now - this.#began];
    const times = this.#cpu?.times() ?? NO_TIMES;
    const ran = times.ranMillis - this.#times.ranMillis;
    // Late ticks also show what the scheduler does not count: a stopped process, swapping, or a busy hypervisor.
    const waited = Math.max(times.waitedMillis - this.#times.waitedMillis, ticks.lateMillis - ran);
    let diskMillis = now - this.#flushedAt < DISK_MEMORY_MILLIS ? this.#last.diskMillis : 0;
    if (flushes.count > 0) {
      const loopMillis = (LATE_TICKS_PER_FLUSH * ticks.lateMillis) / Math.max(1, ticks.count);
      diskMillis = Math.max(0, flushes.millis / flushes.count - loopMillis);
      this.#flushedAt = now;
    }
    const cpuWait = waited / Math.max(ran, USED_CORES_MIN * millis);
    this.#last = { diskMillis, cpuWait, waitShare: waited / millis, usedCores: ran / millis };
    this.#began = now;
    this.#times = times;
    this.#flushes = { count: 0, millis: 0 };
    this.#ticks = { count: 0, lateMillis: 0 };
    return flushes.count > 0;
  }

  /** The last period's figures. `flushingMillis` is the age of the running flush. */
  figures(flushingMillis: number): Omit<Slowness, "cores"> {
    return { ...this.#last, diskMillis: Math.max(this.#last.diskMillis, flushingMillis) };
  }

  get cores(): number {
    return this.#cpu?.cores() ?? 1;
  }
}

type Figures = Omit<Slowness, "cores">;

export function slowResources({ diskMillis, cpuWait, waitShare }: Figures): Resource[] {
  const isStarved = waitShare >= SLOW_WAIT_SHARE && cpuWait >= SLOW_CPU_WAIT;
  return [
    ...(diskMillis >= SLOW_DISK_MILLIS ? ["disk" as const] : []),
    ...(isStarved ? ["cpu" as const] : []),
  ];
}

/** The resources in which `own` is slow, and much slower than `other`. */
export function worseResources(own: Figures, other: Slowness): Resource[] {
  return slowResources(own).filter((resource) =>
    resource === "disk"
      ? own.diskMillis >= RATIO_MIN * other.diskMillis
      : // A member with the same CPU limit waits less only because it has less to do.
        own.cpuWait >= RATIO_MIN * other.cpuWait && other.cores >= 2 * Math.min(own.usedCores, 0.5),
  );
}
