// Decides whether a value that is not in the block cache may be read synchronously. That takes microseconds if the kernel
// has cached its page, and Node cannot ask whether it has. So reads are timed, and slow ones turn it off (decision 380).
import type { Clock } from "../../../ports/clock.ts";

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

export class ReadPace {
  readonly #clock: Pick<Clock, "now">;
  /** The time that reads have blocked, less what fast reads and the passing of time have made up for. */
  #blockedMillis = 0;
  #lastRead = 0;
  /** Undefined while reads are synchronous. */
  #coldUntil: number | undefined;

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  get isCold(): boolean {
    if (this.#coldUntil === undefined) return false;
    if (this.#clock.now() < this.#coldUntil) return true;
    this.#coldUntil = undefined;
    // One slow read is enough to turn them off again.
    this.#blockedMillis = BLOCKED_MILLIS_MAX - 1;
    this.#lastRead = this.#clock.now();
    return false;
  }

  /** Records a synchronous read that has just ended. */
  noteRead(began: number, bytes: number): void {
    const now = this.#clock.now();
    const before = Math.max(0, this.#blockedMillis - BLOCKED_SHARE * (began - this.#lastRead));
    this.#blockedMillis = before + now - began - CACHED_READ_MILLIS - bytes / CACHED_BYTES_PER_MILLI;
    this.#lastRead = now;
    if (this.#blockedMillis >= BLOCKED_MILLIS_MAX) this.#pause(PAUSE_RATIO * this.#blockedMillis);
  }

  /** Records an asynchronous read that has just ended. */
  noteFetch(began: number): void {
    const millis = this.#clock.now() - began;
    if (millis > SLOW_FETCH_MILLIS) this.#pause(FETCH_PAUSE_RATIO * millis);
  }

  #pause(millis: number): void {
    this.#coldUntil = Math.max(this.#coldUntil ?? 0, this.#clock.now() + Math.min(millis, PAUSE_MILLIS_MAX));
  }
}
