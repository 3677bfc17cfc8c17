// Measures how long committed entries take to apply. Reading the clock is expensive relative to a put, so up to sixteen
// puts share one reading and are recorded with their mean time; every other entry is timed alone. Counts are exact.
// When a measured interval exceeds warning-apply-duration, `slow` is called with the last entry of that interval.

import { must } from "../../base/assert.ts";
import type { Applied } from "../../core/apply/applier.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Entry } from "../../storage/log/contract.ts";
import type { OutcomeHistograms } from "./timings.ts";

const PUTS_PER_READING = 16;
/** With a smaller warning threshold every put is timed alone, because a mean would hide a slow one. */
const FINE_WARNING_MILLIS = 10;

export type SlowApply = (entry: Entry, result: Applied, millis: number) => void;

export class ApplyTimer {
  readonly #clock: Pick<Clock, "now">;
  readonly #histograms: OutcomeHistograms;
  readonly #warningMillis: number;
  readonly #putsMax: number;
  readonly #slow: SlowApply;
  #from = 0;
  #succeeded = 0;
  #failed = 0;
  #lastEntry: Entry | undefined;
  #lastResult: Applied | undefined;

  constructor(
    clock: Pick<Clock, "now">,
    histograms: OutcomeHistograms,
    warningMillis: number,
    slow: SlowApply,
  ) {
    this.#clock = clock;
    this.#histograms = histograms;
    this.#warningMillis = warningMillis;
    this.#putsMax = warningMillis < FINE_WARNING_MILLIS ? 1 : PUTS_PER_READING;
    this.#slow = slow;
  }

  /** The time at which the clock was last read. */
  get lastReading(): number {
    return this.#from;
  }

  /** Starts a batch. */
  begin(now: number): void {
    this.#from = now;
  }

  /** Call before an entry that is not a put, so that earlier puts do not count towards that entry's time. */
  separate(): void {
    if (this.#lastEntry !== undefined) this.#endPuts();
  }

  /**
   * Records an applied entry. `success` follows etcd's metrics, where a compaction that was already done counts as a
   * success.
   */
  applied(entry: Entry, result: Applied, success: boolean): void {
    if (result.op === "Put") {
      if (success) this.#succeeded++;
      else this.#failed++;
      this.#lastEntry = entry;
      this.#lastResult = result;
      if (this.#succeeded + this.#failed >= this.#putsMax) this.#endPuts();
      return;
    }
    const now = this.#clock.now();
    const millis = now - this.#from;
    this.#from = now;
    this.#histograms.observe(result.op, success, millis / 1000);
    if (millis > this.#warningMillis) this.#slow(entry, result, millis);
  }

  /** Ends the batch. Returns the current time. */
  end(): number {
    if (this.#lastEntry !== undefined) this.#endPuts();
    return this.#from;
  }

  #endPuts(): void {
    const entry = must(this.#lastEntry, "a group of puts is not empty");
    const result = must(this.#lastResult, "a put has a result");
    this.#lastEntry = undefined;
    this.#lastResult = undefined;
    const now = this.#clock.now();
    const millis = now - this.#from;
    this.#from = now;
    const mean = millis / (this.#succeeded + this.#failed) / 1000;
    if (this.#succeeded > 0) this.#histograms.observe("Put", true, mean, this.#succeeded);
    if (this.#failed > 0) this.#histograms.observe("Put", false, mean, this.#failed);
    this.#succeeded = 0;
    this.#failed = 0;
    if (millis > this.#warningMillis) this.#slow(entry, result, millis);
  }
}
