// The calls of one client in one flow that have about the same deadline. None of them may be rejected until the flow has been
// losing calls to a saturated resource, because only that proves that it would not be answered in time anyway.
import { type Resource, STANDING_MILLIS } from "./saturation.ts";

/** A share below one in this many is minor: of a flow's calls that are lost, and of the largest flow's size. */
export const MINOR_FACTOR = 4;
/** A flow is overloaded after losing calls in this many periods in a row. A client that exits loses all of them in one. */
const LOSING_PERIODS = 3;
/** The time over which rates are measured, and for which an overloaded flow's calls may wait. */
const SECOND = 1000;
/**
 * The permitted wait grows to the whole timeout within this time, which ends the overload. Workers that come back after each
 * rejection look like a flood, and would otherwise be rejected forever.
 */
const RELAX_MILLIS = 60_000;

export class ClientFlow {
  /** The calls that were admitted and have not ended. */
  open = 0;
  readonly #resource: Resource;
  /** The calls of this period. */
  #served = 0;
  #lost = 0;
  #losingPeriods = 0;
  /** Per second. */
  #answers = 0;
  #rejections = 0;
  /** The highest rate of answers. The present rate would starve the flow after a pause, or when an fsync takes long. */
  #capacity = 0;
  /** That of the last lost call. Its age stands in if the client gives up long before its deadline, or sends none. */
  #timeoutMillis = 0;
  /** `lostAt` is the end of the last series of losses. */
  #overload: { readonly since: number; readonly lostAt: number } | undefined = undefined;
  #rejectedAt = Number.NEGATIVE_INFINITY;

  constructor(resource: Resource) {
    this.#resource = resource;
  }

  get isOver(): boolean {
    return this.open === 0 && this.#overload === undefined;
  }

  /** Rejections count, because they keep the open calls of a flood few, and their reading can still fill the thread. */
  get size(): number {
    return this.open + 2 * this.#rejections;
  }

  /** Whether a new call, which has waited for `ageMillis` to be read, must be rejected. */
  isFull(now: number, ageMillis: number): boolean {
    if (!this.#resource.isBusy || this.open === 0) return false;
    return Math.max(ageMillis, (this.open * SECOND) / this.#capacity) > this.permittedMillis(now);
  }

  /** A queued call gets longer. Otherwise each one would be rejected at the head of a queue that has become slower. */
  isLate(now: number, ageMillis: number): boolean {
    return this.#resource.isBusy && ageMillis > Math.max(this.permittedMillis(now), this.#timeoutMillis / 2);
  }

  permittedMillis(now: number): number {
    if (this.#overload === undefined) return Number.POSITIVE_INFINITY;
    const relaxed = (this.#timeoutMillis * (now - this.#overload.lostAt)) / RELAX_MILLIS;
    return Math.min(SECOND, this.#timeoutMillis / 3) + relaxed;
  }

  served(): void {
    this.#served++;
  }

  rejected(now: number): void {
    this.#rejectedAt = now;
    this.#rejections++;
  }

  lost(started: number, ageMillis: number, timeoutMillis: number): void {
    // A call that is canceled early has not been lost to a queue.
    if (2 * ageMillis < Math.min(timeoutMillis, STANDING_MILLIS)) return;
    this.#lost++;
    this.#timeoutMillis = 2 * ageMillis < timeoutMillis ? ageMillis : timeoutMillis;
    if (started > (this.#overload?.since ?? started)) this.#capacity = Math.max(0, this.#capacity - 1);
  }

  /** Ends a period of `millis`. */
  judge(now: number, millis: number): void {
    const overload = this.#overload;
    // Rejections remove the queue, so an overloaded flow needs only a busy resource.
    const isShort = overload === undefined ? this.#resource.isSaturated : this.#resource.isBusy;
    if (isShort && MINOR_FACTOR * this.#lost > this.#served) this.#losingPeriods++;
    else if (!isShort || this.#served > 0) this.#losingPeriods = 0;
    if (this.#lost > 0 && this.#losingPeriods >= LOSING_PERIODS)
      this.#overload = { since: now, ...overload, lostAt: now };
    else if (overload !== undefined) {
      const quietMillis = now - Math.max(overload.lostAt, this.#rejectedAt);
      if (quietMillis > STANDING_MILLIS || now - overload.lostAt > RELAX_MILLIS) this.#overload = undefined;
    }
    const kept = Math.exp(-millis / SECOND);
    this.#answers = this.#answers * kept + this.#served;
    this.#rejections *= kept;
    this.#capacity = Math.max(this.#capacity, this.#answers);
    this.#served = 0;
    this.#lost = 0;
  }
}
