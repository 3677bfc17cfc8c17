// Decides whether a value that is not in the block cache may be read synchronously. That takes microseconds if the kernel
// has cached its page, and Node cannot ask whether it has. So reads are timed, and slow ones turn it off (decision 380).
// A wait for a CPU must not count as a wait for the disk, and fast reads must cost no further system call.
import type { Clock } from "../../../ports/clock.ts";
import type { Cpu } from "../../../ports/cpu.ts";

/** A read from the page cache is faster than this, plus the time for its bytes. */
const CACHED_READ_MILLIS = 0.04;
const CACHED_BYTES_PER_MILLI = 1_000_000;
/** Reads may block for this long in all. It is above a time slice of the scheduler, so that a busy host is no cold one. */
export const BLOCKED_MILLIS_MAX = 15;
/** The share of the time for which rare reads of a fast disk may block. */
const BLOCKED_SHARE = 0.05;
/** Reads stay asynchronous for this many times as long as they have blocked. */
const PAUSE_RATIO = 100;
/** An asynchronous read also waits for the event loop, so only a very slow one says something about the disk. */
const SLOW_FETCH_MILLIS = 50;
const FETCH_PAUSE_RATIO = 20;
const PAUSE_MILLIS_MAX = 300_000;
/** Waits for a CPU are measured for this long after reads have seemed slow. */
const MEASURING_MILLIS = 60_000;
/** Meanwhile, their total is read again when it is older than this. */
const SAMPLE_MILLIS = 1;
/** The thread can also lose its CPU while it reads that total. */
const SAMPLES_MAX = 3;
/** This much of an unmeasured delay may be blamed on the CPU. It is the usual period of a CPU limit. */
const THROTTLED_MILLIS_MAX = 100;

export class ReadPace {
  readonly #clock: Pick<Clock, "now">;
  readonly #cpu: Pick<Cpu, "times"> | undefined;
  /** The time that reads have blocked, less what fast reads and the passing of time have made up for. */
  #blockedMillis = 0;
  #lastRead = 0;
  /** Undefined while reads are synchronous. */
  #coldUntil: number | undefined;
  /** Undefined while waits for a CPU are not measured. */
  #measuresUntil: number | undefined;
  #waitedMillis = 0;
  #sampledAt = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, "now">, cpu?: Pick<Cpu, "times">) {
    this.#clock = clock;
    this.#cpu = cpu;
  }

  /** The clock by which reads are timed. It stops during the measured waits for a CPU. */
  now(): number {
    let now = this.#clock.now();
    if (this.#measuresUntil === undefined) return now - this.#waitedMillis;
    for (let i = 0; i < SAMPLES_MAX && now - this.#sampledAt > SAMPLE_MILLIS; i++) {
      this.#sampledAt = now;
      this.#waitedMillis = this.#cpu?.times().waitedMillis ?? 0;
      now = this.#clock.now();
    }
    if (now >= this.#measuresUntil) this.#measuresUntil = undefined;
    return now - this.#waitedMillis;
  }

  get isCold(): boolean {
    if (this.#coldUntil === undefined) return false;
    if (this.#clock.now() < this.#coldUntil) return true;
    this.#coldUntil = undefined;
    // One slow read is enough to turn them off again.
    this.#blockedMillis = BLOCKED_MILLIS_MAX - 1;
    this.#lastRead = this.now();
    return false;
  }

  /** Records a synchronous read that has just ended. */
  noteRead(began: number, bytes: number): void {
    const now = this.now();
    const before = Math.max(0, this.#blockedMillis - BLOCKED_SHARE * (began - this.#lastRead));
    this.#blockedMillis = before + now - began - CACHED_READ_MILLIS - bytes / CACHED_BYTES_PER_MILLI;
    this.#lastRead = now;
    if (this.#blockedMillis >= BLOCKED_MILLIS_MAX && this.#measuresUntil === undefined)
      this.#beginMeasuring();
    if (this.#blockedMillis >= BLOCKED_MILLIS_MAX) this.#pause(PAUSE_RATIO * this.#blockedMillis);
  }

  /** Records an asynchronous read that has just ended. */
  noteFetch(began: number): void {
    const millis = this.now() - began;
    if (millis > SLOW_FETCH_MILLIS) this.#pause(FETCH_PAUSE_RATIO * millis);
  }

  /** It is unknown when the waits since the last measurement happened. If the disk is slow, the next read shows it. */
  #beginMeasuring(): void {
    const before = this.#waitedMillis;
    this.#measuresUntil = this.#clock.now() + MEASURING_MILLIS;
    this.#lastRead = this.now();
    this.#blockedMillis -= Math.min(this.#waitedMillis - before, THROTTLED_MILLIS_MAX);
  }

  #pause(millis: number): void {
    this.#coldUntil = Math.max(this.#coldUntil ?? 0, this.#clock.now() + Math.min(millis, PAUSE_MILLIS_MAX));
    this.#measuresUntil = this.#coldUntil + MEASURING_MILLIS;
  }
}
