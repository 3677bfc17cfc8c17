// Judges the calls of one client in one flow that have about the same deadline. None of them may be rejected unless the
// resource that they need is saturated, and the flow loses calls or is about to (docs/limits.md, "Overload"). Only a flood is
// rejected at once: a flow whose open calls go on growing, which those of workers that wait for their answers cannot.
import { FlowCounts, SECOND } from "./flow-counts.ts";
import { type Resource, STANDING_MILLIS } from "./saturation.ts";

/** A flow loses calls if it does so more than once for this many answers. */
const ANSWERS_PER_LOSS = 4;
/** A flow is overloaded after this many bad periods. A client that exits, or a burst, makes only one. */
const BAD_PERIODS = 3;
/** A growing flow is doomed if, within this time, a call will need this share of its timeout. */
const [FORECAST_MILLIS, DOOMED_SHARE] = [2000, 0.8];
/** A forecast needs this many open calls, which have waited for this share of their timeout. Less proves no trend. */
const [FORECAST_CALLS_MIN, WAITED_SHARE] = [100, 0.25];
/** A doomed or overloaded flow is a flood once its open calls exceed their earlier peak by this factor. */
const FLOOD_GROWTH = 1.15;
/**
 * The wait of an admitted call of an overloaded flow. A longer queue serves fewer calls, because its objects reach the old
 * generation. For the same reason an overload outlasts its last rejection by `QUIET_MILLIS`, so that a relapse builds no queue.
 */
const [WAIT_MILLIS, QUIET_MILLIS] = [250, 10_000];
/** An admitted call gets longer. Otherwise each one would be rejected or lost once the member has become slower. */
const QUEUED_FACTOR = 4;
/** Workers that come back after each rejection keep a flood going, so an overload must be proved again after this time. */
const PROOF_MILLIS = 60_000;

type Overloaded = { readonly since: number; readonly provedAt: number; readonly isFlood: boolean };

/** What the member as a whole says about a period. */
export type Circumstances = {
  readonly millis: number;
  /** Cold code reads a burst so slowly that it grows like a flood, and its rate of answers is no forecast. */
  readonly isCold: boolean;
  /** The open calls that belong to no flow. As they end, their workers' next calls make a flow seem to grow. */
  readonly uncounted: number;
};

export class ClientFlow {
  /** The open calls that wait for their admission. Only held-calls.ts changes this field. */
  held = 0;
  readonly #counts = new FlowCounts();
  readonly #resource: Resource;
  readonly #timeoutMillis: number;
  /** The timeout, or the age of the last lost call if the client gives up long before it. */
  #patienceMillis: number;
  /** When a call was last lost after half of its timeout or more. */
  #patientAt = Number.NEGATIVE_INFINITY;
  #badPeriods = 0;
  #overload: Overloaded | undefined = undefined;
  /** The number of open calls that proves a flood, while the flow is doomed or overloaded. */
  #floodCalls: number | undefined = undefined;
  #rejectedAt = Number.NEGATIVE_INFINITY;

  constructor(resource: Resource, timeoutMillis: number) {
    this.#resource = resource;
    this.#timeoutMillis = timeoutMillis;
    this.#patienceMillis = timeoutMillis;
  }

  get isOver(): boolean {
    return this.#counts.open === 0 && this.#overload === undefined;
  }

  /** Rejections count, because they keep the open calls of a flood few, and their reading can still fill the thread. */
  get size(): number {
    return this.#counts.open + 2 * this.#counts.rejections;
  }

  get #permittedMillis(): number {
    if (this.#overload === undefined || !this.#resource.isBusy) return Number.POSITIVE_INFINITY;
    return Math.min(Math.max(WAIT_MILLIS, this.#patienceMillis / 20), this.#patienceMillis / 3);
  }

  /** The age up to which a call waits for room in a full flow. It leaves an admitted call the time to be served. */
  get holdMillis(): number {
    const permitted = this.#permittedMillis;
    if (permitted === Number.POSITIVE_INFINITY || this.#overload!.isFlood) return 0;
    return Math.max(this.#patienceMillis / 2, this.#patienceMillis - QUEUED_FACTOR * permitted);
  }

  /** An older call is not admitted beside others. */
  get ageMillisMax(): number {
    return this.holdMillis + this.#permittedMillis;
  }

  /** Whether there is no room for a call that has waited for `ageMillis`, to be read or as a held call. */
  isFull(ageMillis: number): boolean {
    const permitted = this.#permittedMillis;
    const { open, capacity } = this.#counts;
    if (open === 0 || permitted === Number.POSITIVE_INFINITY) return false;
    // Calls that end as they begin always leave room, and the age alone keeps them from beginning too late.
    return ((open - this.held) * SECOND) / capacity > permitted || ageMillis > this.ageMillisMax;
  }

  /** Whether a queued call must be rejected. */
  isLate(ageMillis: number): boolean {
    const queuedMillis = Math.min(QUEUED_FACTOR * this.#permittedMillis, this.#patienceMillis / 2);
    return ageMillis > queuedMillis && ageMillis > this.ageMillisMax;
  }

  opened(now: number): void {
    this.#counts.arrived();
    this.#counts.opened(now);
  }

  refused(now: number): void {
    this.#counts.arrived();
    this.#rejected(now);
  }

  /** Ends an open call. */
  ended(outcome: "served" | "rejected" | "lost", now: number, started: number, deadline: number): void {
    this.#counts.ended(now, now - started);
    if (outcome === "served") this.#counts.served();
    else if (outcome === "rejected") this.#rejected(now);
    else this.#lost(now, started, deadline - started);
  }

  #rejected(now: number): void {
    this.#rejectedAt = now;
    this.#counts.rejected();
  }

  #lost(now: number, started: number, timeoutMillis: number): void {
    const ageMillis = now - started;
    if (2 * ageMillis >= Math.min(timeoutMillis, STANDING_MILLIS)) {
      if (2 * ageMillis >= timeoutMillis) this.#patientAt = now;
      // The last calls of a burst were read late, so they seem young when they time out together with the first.
      this.#patienceMillis = now - this.#patientAt > QUIET_MILLIS ? ageMillis : timeoutMillis;
      this.#counts.lost(started > (this.#overload?.since ?? started));
    }
    // On a saturated member, a call that is canceled early has waited in the client, behind unread requests.
    else if (this.#resource.isSaturated) this.#counts.withdrawn();
  }

  /** Ends a period. */
  judge(now: number, { millis, isCold, uncounted }: Circumstances): void {
    const overload = this.#overload;
    const { served, lost, withdrawn } = this.#counts.endPeriod(millis, uncounted);
    // Rejections remove the queue, so an overloaded flow needs only a busy resource.
    const isShort = overload === undefined ? this.#resource.isSaturated : this.#resource.isBusy;
    const isBad = isShort && ANSWERS_PER_LOSS * (lost + withdrawn) > served;
    if (isBad) this.#badPeriods++;
    else if (!isShort || served > 0) this.#badPeriods = 0;
    const isLosing = isBad && this.#badPeriods >= BAD_PERIODS;

    const { open, peak } = this.#counts;
    if (isShort && !isCold && (overload !== undefined || this.#isDoomed(now)))
      this.#floodCalls ??= FLOOD_GROWTH * peak;
    else if (!isShort || served > 0) this.#floodCalls = undefined;
    // A client that withdraws its calls would not wait for held ones either.
    const isFlood =
      open > Math.max(FORECAST_CALLS_MIN, this.#floodCalls ?? Number.POSITIVE_INFINITY) ||
      (isLosing && withdrawn > lost && !isCold);

    if (isLosing || isFlood)
      this.#overload = {
        since: overload?.since ?? now,
        provedAt: now,
        isFlood: isFlood || overload?.isFlood === true,
      };
    else if (overload !== undefined) {
      const quietMillis = now - Math.max(overload.provedAt, this.#rejectedAt);
      if (quietMillis > QUIET_MILLIS || now - overload.provedAt > PROOF_MILLIS)
        [this.#overload, this.#floodCalls] = [undefined, undefined];
    }
  }

  #isDoomed(now: number): boolean {
    const { open, arrivals, answers, capacity, growth } = this.#counts;
    if (open < FORECAST_CALLS_MIN || growth <= 0 || arrivals <= capacity) return false;
    if (this.#counts.waitedMillis(now) < WAITED_SHARE * this.#timeoutMillis) return false;
    const expectedMillis = (open * SECOND + growth * FORECAST_MILLIS) / Math.max(1, answers);
    return expectedMillis > DOOMED_SHARE * this.#timeoutMillis;
  }
}
