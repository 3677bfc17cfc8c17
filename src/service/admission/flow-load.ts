// Decides from the arrivals and ends of a flow's calls whether it is overloaded, and how many it may then have open
// (docs/limits.md, "Overload"). A burst, a backlog that drains, an outage and workers that each wait for their answer must
// never count as overload. All times are in milliseconds.

/** A period lasts until the member has served something. One of `OUTAGE_MILLIS` says nothing about its capacity. */
const [PERIOD_MILLIS, OUTAGE_MILLIS] = [200, 1500];
/** A flow is overloaded only after it has grown for a third of a call's timeout, within these bounds. */
const [GROWTH_MILLIS, GROWTH_MILLIS_MAX] = [600, 2500];
/** Its growth has ended when it has not been longer than before for this long, or twice as long if it is overloaded. */
const STEADY_MILLIS = 1000;
/** A flow grows while this many calls arrive for each that is served. Workers that wait for their answers stay at 1. */
const GROWTH_FACTOR = 1.05;
/** Growth by fewer calls is never an overload, and an overloaded flow may always have `OPEN_MIN` calls. */
const [GROWTH_MIN, OPEN_MIN] = [16, 4];
/** A call of an overloaded flow may take this long, or twice its base latency, so that the flow drains soon afterwards. */
export const LATENCY_MILLIS = 500;
/** The time constant of the rate of answers, and twice that of the arrivals. */
const RATE_MILLIS = 1000;
/**
 * Rejected workers come back, and then look like a flood. So a trial lets calls wait longer, and goes on if the arrivals
 * fall to `TRIAL_SHARE`, which those of a flood do not. The pause between two trials doubles.
 */
const [TRIAL_MILLIS, TRIAL_WAIT_MILLIS, TRIAL_SHARE] = [1000, 600, 0.85];
const [PAUSE_MILLIS_MIN, PAUSE_MILLIS_MAX] = [2000, 16_000];
/** Workers that come back at once arrive this many times faster than they are served, until all of them are admitted. */
const HOT_FACTOR = 10;

export class FlowLoad {
  /** The calls that were admitted and have not ended. */
  open = 0;
  #uncounted: number;
  #periodBegan: number;
  #progress = -1;
  #term = 0;
  #arrivedAt = 0;
  #arrivals = 0;
  #arrivalRate = 0;
  #rateBeforeTrial = 0;
  /** The arrivals beyond those that were served, since the flow was last seen to grow. */
  #excess = 0;
  #grownMillis = 0;
  #steadyMillis = 0;
  /** A flow must double, because workers that use all members in turn gather at the slowest one. */
  #growthNeeded = GROWTH_MIN;
  /** The longest wait that was expected while the flow grew. It is an overload only for calls that cannot wait that long. */
  #worstMillis = 0;
  #slowestMillis = 0;
  #hasRejected = false;
  #trialAt = Number.POSITIVE_INFINITY;
  #pauseMillis = PAUSE_MILLIS_MIN;
  /** The calls that are served per millisecond, as of `#ratedAt`. */
  #rate = 0;
  #ratedAt: number;
  #highestRate = 0;
  /** What a call takes without waiting for others of its flow, as on a slow disk. Rejections cannot shorten it. */
  #baseMillis = LATENCY_MILLIS / 2;

  /** `uncounted` earlier calls may still be open. */
  constructor(now: number, uncounted: number) {
    this.#uncounted = uncounted;
    this.#periodBegan = now;
    this.#ratedAt = now;
  }

  get #steadyMillisMax(): number {
    return (this.#hasRejected ? 2 : 1) * STEADY_MILLIS;
  }

  /** Calls arrive more slowly than they have been served, so a wait is only a pause, such as a garbage collection. */
  get #hasEased(): boolean {
    return this.#arrivalRate < this.#highestRate;
  }

  isOver(now: number): boolean {
    return this.open === 0 && now - this.#arrivedAt > this.#steadyMillisMax;
  }

  /** `progress` changes while the member serves calls of this kind. `term` is that of its leader, or 0 without one. */
  arrived(now: number, progress: number, term: number): void {
    const millis = now - this.#periodBegan;
    // The calls that were lost with a leader stay open, but no new call waits behind them.
    if (term === 0 || term !== this.#term) {
      this.#term = term;
      this.#excess = 0;
      this.#forgetGrowth();
    } else if (
      millis >= PERIOD_MILLIS &&
      (progress !== this.#progress || this.#ratedAt > this.#periodBegan)
    ) {
      this.#periodBegan = now;
      this.#progress = progress;
      this.#judgeTrial(now, millis);
      this.#judgeGrowth(millis);
    }
    this.#arrivedAt = now;
    this.#arrivals++;
    // The ends of uncounted calls are not seen, so as many arrivals after the first burst are no sign of growth.
    if (this.#uncounted > 0 && this.#grownMillis >= GROWTH_MILLIS) this.#uncounted--;
    else this.#excess++;
  }

  #judgeTrial(now: number, millis: number): void {
    this.#arrivalRate +=
      (this.#arrivals / millis - this.#arrivalRate) * Math.min(1, (2 * millis) / RATE_MILLIS);
    this.#arrivals = 0;
    if (now < this.#trialAt) this.#rateBeforeTrial = this.#arrivalRate;
    else if (now >= this.#trialAt + TRIAL_MILLIS && this.#arrivalRate > TRIAL_SHARE * this.#rateBeforeTrial) {
      this.#pauseMillis = Math.min(2 * this.#pauseMillis, PAUSE_MILLIS_MAX);
      this.#trialAt = now + this.#pauseMillis;
    }
  }

  #judgeGrowth(millis: number): void {
    const isKnown = millis < OUTAGE_MILLIS || this.#hasRejected;
    if (isKnown && this.#excess > 0) {
      // A long period may have been a short outage.
      this.#grownMillis += Math.min(
        this.#steadyMillis + Math.min(millis, 1.5 * PERIOD_MILLIS),
        GROWTH_MILLIS,
      );
      this.#growthNeeded -= this.#excess;
    } else {
      this.#steadyMillis += PERIOD_MILLIS;
      if (isKnown && this.#steadyMillis <= this.#steadyMillisMax) return;
      this.#forgetGrowth();
    }
    this.#steadyMillis = 0;
    this.#excess = 0;
  }

  #forgetGrowth(): void {
    this.#grownMillis = 0;
    this.#growthNeeded = this.open + GROWTH_MIN;
    this.#worstMillis = 0;
    this.#slowestMillis = 0;
    this.#hasRejected = false;
    this.#trialAt = Number.POSITIVE_INFINITY;
    this.#pauseMillis = PAUSE_MILLIS_MIN;
  }

  /** The call has already waited for `ageMillis`. Unless the flow `isCause` of the overload, only a late call is rejected. */
  admits(now: number, ageMillis: number, timeoutMillis: number, isCause: boolean): boolean {
    if (!this.#hasGrown(timeoutMillis)) return true;
    const millis = ageMillis + (this.open < OPEN_MIN ? 0 : this.open / this.#rateAt(now));
    // A short stall makes the rate look tiny, so a call must really have waited for half as long.
    const slowestMillis = Math.max(this.#slowestMillis, now - this.#ratedAt);
    const provenMillis = Math.min(millis, ageMillis + 2 * slowestMillis, timeoutMillis);
    this.#worstMillis = Math.max(this.#worstMillis, provenMillis);
    if (!this.isOverloadedFor(timeoutMillis)) return true;
    // A measurement may have included a backlog.
    const baseMillis = Math.min(this.#baseMillis, timeoutMillis / 4);
    const [waitMillis, spareMillis] = [millis - baseMillis, timeoutMillis - baseMillis];
    const shortMillis =
      Math.min(spareMillis / 3, Math.max(LATENCY_MILLIS - baseMillis, baseMillis)) + this.#trialWaitAt(now);
    const mayWait = waitMillis <= shortMillis || !isCause || this.#hasEased;
    if (mayWait && waitMillis <= spareMillis / 2) return true;
    if (!this.#hasRejected) this.#trialAt = now + this.#pauseMillis;
    this.#hasRejected = true;
    this.#steadyMillis = 0;
    return false;
  }

  #trialWaitAt(now: number): number {
    if (now < this.#trialAt) return 0;
    const isUnlimited =
      this.#periodBegan >= this.#trialAt + TRIAL_MILLIS || this.#arrivalRate > HOT_FACTOR * this.#rate;
    return isUnlimited ? Number.POSITIVE_INFINITY : TRIAL_WAIT_MILLIS;
  }

  isOverloadedFor(timeoutMillis: number): boolean {
    return this.#worstMillis > timeoutMillis / 2 && this.#hasGrown(timeoutMillis);
  }

  #hasGrown(timeoutMillis: number): boolean {
    return (
      this.#growthNeeded <= 0 &&
      this.#grownMillis >= Math.min(Math.max(GROWTH_MILLIS, timeoutMillis / 3), GROWTH_MILLIS_MAX)
    );
  }

  /** Returns true if the call is to measure the base latency again, because the rejections may have starved the flow. */
  opened(): boolean {
    this.open++;
    const isStarved = this.#hasRejected && !this.#hasEased && 2 * this.#rate < this.#highestRate;
    if (isStarved || this.#rate > this.#highestRate) this.#highestRate = this.#rate;
    return isStarved;
  }

  /** The call has taken `millis` since its arrival. */
  ended(now: number, millis: number, isServed: boolean, showsBase: boolean): void {
    this.open--;
    this.#slowestMillis = Math.max(this.#slowestMillis, millis);
    if (!isServed) return;
    this.#excess -= GROWTH_FACTOR;
    this.#rate = this.#rateAt(now) + 1 / RATE_MILLIS;
    this.#ratedAt = now;
    this.#baseMillis = showsBase ? millis : Math.min(millis, this.#baseMillis);
  }

  #rateAt(now: number): number {
    return this.#rate * Math.exp(Math.min(0, this.#ratedAt - now) / RATE_MILLIS);
  }
}
