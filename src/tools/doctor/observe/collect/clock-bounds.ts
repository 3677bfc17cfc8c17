// Estimates the offset of another machine's clock from the Date headers of its HTTP responses. They have
// whole seconds, so each response gives a lower and an upper bound. Responses close to the start of a second
// narrow them.
import type { DatedAnswer } from "../../../../client/transport/http-get.ts";
import type { MemberView } from "../../model/observation.ts";

const SECOND = 1000;

/** The other clock is ahead by `#low` to `#high` milliseconds. */
export class ClockBounds {
  #low = Number.NEGATIVE_INFINITY;
  #high = Number.POSITIVE_INFINITY;

  add({ date, sentAt, receivedAt }: DatedAnswer): void {
    if (date === undefined) return;
    const low = Math.max(this.#low, date - receivedAt);
    const high = Math.min(this.#high, date + SECOND - sentAt);
    // The bounds contradict each other if a clock was set in the meantime. The offset is then close to both.
    [this.#low, this.#high] = low <= high ? [low, high] : [high, low];
  }

  /**
   * The milliseconds until the other clock is expected to begin a new second. A response at that moment halves the
   * range.
   */
  pauseUntilTurn(now: number): number {
    if (!Number.isFinite(this.#high - this.#low)) return 0;
    const there = now + (this.#low + this.#high) / 2;
    return SECOND - (((there % SECOND) + SECOND) % SECOND);
  }

  view(): Pick<MemberView, "clock"> {
    const width = this.#high - this.#low;
    if (!Number.isFinite(width)) return {};
    return {
      clock: {
        aheadMillis: Math.round((this.#low + this.#high) / 2),
        withinMillis: Math.ceil(width / 2),
      },
    };
  }
}
