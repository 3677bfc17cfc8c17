// The calls of one client in one flow that have about the same deadline. None of them may be rejected until the flow has been
// losing calls to a saturated resource, because only that proves that it would not be answered in time anyway.
import { PERIOD_MILLIS, type Resource, SHORT_MILLIS, STANDING_MILLIS } from "./saturation.ts";

/** A share below one in this many is minor: of a flow's calls that are lost, and of the largest flow's size. */
export const MINOR_FACTOR = 4;
/** A flow is overloaded after losing calls in this many periods in a row. A client that exits loses all of them in one. */
const LOSING_PERIODS = 3;
/**
 * The calls of an overloaded flow may take `SHORT_MILLIS`, so that it drains soon after the flood. That grows to the whole
 * timeout within this time, which ends the overload. Workers that come back after each rejection look like a flood, and
 * would otherwise be rejected forever.
 */
const RELAX_MILLIS = 60_000;

export type Outcome = "served" | "lost" | "rejected";

export class ClientFlow {
  /** The calls that were admitted and have not ended. */
  open = 0;
  readonly #resource: Resource;
  /** The calls of this period. */
  #served = 0;
  #lost = 0;
  #losingPeriods = 0;
  /** That of the last lost call. Its age stands in if the client gives up long before its deadline, or sends none. */
  #timeoutMillis = 0;
  /** `limit` is the number of calls that may be open, and `lostAt` the end of the last series of losses. */
  #overload: { readonly since: number; readonly lostAt: number; limit: number } | undefined = undefined;
  #rejectedAt = Number.NEGATIVE_INFINITY;
  /** Those of about the last `STANDING_MILLIS`. */
  #rejections = 0;

  constructor(resource: Resource) {
    this.#resource = resource;
  }

  get isOver(): boolean {
    return this.open === 0 && this.#overload === undefined;
  }

  /** Rejections count, because they keep the open calls of a flood few, and their reading can still fill the thread. */
  get size(): number {
    return this.open + this.#rejections;
  }

  /** Whether a new call, which has waited for `ageMillis` to be read, must be rejected. */
  isFull(now: number, ageMillis: number): boolean {
    if (this.#overload === undefined || !this.#resource.isBusy || this.open === 0) return false;
    return this.open >= this.#overload.limit || ageMillis > this.permittedMillis(now);
  }

  /** Whether a call has been queued for too long. */
  isLate(now: number, ageMillis: number): boolean {
    return this.#resource.isBusy && ageMillis > this.permittedMillis(now);
  }

  /** How long a call should take at most. */
  permittedMillis(now: number): number {
    if (this.#overload === undefined) return Number.POSITIVE_INFINITY;
    const relaxed = (this.#timeoutMillis * (now - this.#overload.lostAt)) / RELAX_MILLIS;
    return Math.min(SHORT_MILLIS, this.#timeoutMillis / 2) + relaxed;
  }

  rejected(now: number): void {
    this.#rejectedAt = now;
    this.#rejections++;
  }

  ended(now: number, outcome: Outcome, ageMillis: number, timeoutMillis: number): void {
    this.open--;
    // A call that is canceled early has not been lost to a queue.
    if (outcome === "lost" && ageMillis < Math.min(timeoutMillis, STANDING_MILLIS) / 2) return;
    if (outcome === "served") this.#served++;
    else if (outcome === "rejected") this.rejected(now);
    else {
      this.#lost++;
      this.#timeoutMillis = 2 * ageMillis < timeoutMillis ? ageMillis : timeoutMillis;
    }
    const overload = this.#overload;
    if (overload === undefined || now - ageMillis < overload.since) return;
    // A call that is slow but safe changes nothing, because a lower limit would not shorten an fsync.
    const permittedMillis = this.permittedMillis(now);
    if (outcome === "lost" || ageMillis > (permittedMillis + this.#timeoutMillis) / 2)
      overload.limit = Math.max(1, overload.limit - 1 / 2);
    else if (overload.limit < 2 * (this.open + 1))
      overload.limit += Math.max(0, 1 - ageMillis / permittedMillis) / 2;
  }

  /** Ends a period. */
  judge(now: number): void {
    const overload = this.#overload;
    // Rejections remove the queue, so an overloaded flow needs only a busy resource.
    const isShort = overload === undefined ? this.#resource.isSaturated : this.#resource.isBusy;
    if (isShort && MINOR_FACTOR * this.#lost > this.#served) this.#losingPeriods++;
    else if (!isShort || this.#served > 0) this.#losingPeriods = 0;
    if (this.#lost > 0 && this.#losingPeriods >= LOSING_PERIODS) {
      // The open calls have arrived within one timeout. The first limit assumes twice the capacity.
      const limit = (this.open * Math.min(SHORT_MILLIS / this.#timeoutMillis, 1 / 2)) / 2;
      this.#overload = { since: now, limit, ...overload, lostAt: now };
    } else if (overload !== undefined) {
      const quietMillis = now - Math.max(overload.lostAt, this.#rejectedAt);
      if (quietMillis > STANDING_MILLIS || now - overload.lostAt > RELAX_MILLIS) this.#overload = undefined;
      // The limit must not leave the resource unused.
      else if (this.#resource.hasRested && this.#lost === 0 && overload.limit < 2 * (this.open + 1))
        overload.limit += overload.limit / MINOR_FACTOR + 1;
    }
    this.#served = 0;
    this.#lost = 0;
    this.#rejections *= 1 - PERIOD_MILLIS / STANDING_MILLIS;
  }
}
