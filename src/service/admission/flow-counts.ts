// Counts the calls of one flow, and turns them into rates at the end of each period. It decides nothing.

/** Rates are per second, and are averaged over about that time. */
export const SECOND = 1000;
/** The peak of open calls fades over this time, which is several times as long as the calls of a queue that is judged. */
const PEAK_MILLIS = 30_000;

export type Period = { readonly served: number; readonly lost: number; readonly withdrawn: number };

export class FlowCounts {
  /** The calls that were admitted or are held, and have not ended. */
  open = 0;
  /** The highest recent value of `open`, together with the calls that were not counted. */
  peak = 0;
  /** The rate of all calls, including the rejected ones. */
  arrivals = 0;
  answers = 0;
  rejections = 0;
  /** The rate at which `open` changes. */
  growth = 0;
  /** The highest rate of answers. The present rate would starve the flow after a pause, or when an fsync takes long. */
  capacity = 1;
  /** How long the last call that has ended was open, and when it ended. */
  #latencyMillis = 0;
  #endedAt = 0;
  /** The calls of this period. */
  #arrived = 0;
  #served = 0;
  #lost = 0;
  #withdrawn = 0;
  #openBefore = 0;

  /** How long calls are known to wait. */
  waitedMillis(now: number): number {
    return Math.max(this.#latencyMillis, now - this.#endedAt);
  }

  opened(now: number): void {
    if (this.open++ === 0) this.#endedAt = now;
  }

  ended(now: number, millis: number): void {
    this.open--;
    this.#latencyMillis = millis;
    this.#endedAt = now;
  }

  arrived(): void {
    this.#arrived++;
  }

  served(): void {
    this.#served++;
  }

  rejected(): void {
    this.rejections++;
  }

  /** `wasExpected` is true if the call was admitted because the capacity seemed to suffice. */
  lost(wasExpected: boolean): void {
    this.#lost++;
    if (wasExpected) this.capacity = Math.max(1, this.capacity - 1);
  }

  /** The client has canceled a call long before its deadline. */
  withdrawn(): void {
    this.#withdrawn++;
  }

  endPeriod(millis: number, uncounted: number): Period {
    const [served, lost, withdrawn] = [this.#served, this.#lost, this.#withdrawn];
    const grown = this.open - this.#openBefore;
    const kept = Math.exp(-millis / SECOND);
    // Scaled so that a steady rate gives the same figure in periods of any length.
    const weight = ((1 - kept) * SECOND) / millis;
    this.answers = this.answers * kept + served * weight;
    this.arrivals = this.arrivals * kept + this.#arrived * weight;
    this.growth = this.growth * kept + grown * weight;
    this.rejections *= kept;
    this.capacity = Math.max(this.capacity, this.answers);
    this.peak = Math.max(this.peak * Math.exp(-millis / PEAK_MILLIS), this.open + uncounted);
    [this.#arrived, this.#served, this.#lost, this.#withdrawn, this.#openBefore] = [0, 0, 0, 0, this.open];
    return { served, lost, withdrawn };
  }
}
