// Judges the calls of one client in one flow that have about the same deadline. None of them may be rejected unless the
// resource that they need is saturated, and the flow loses calls or is about to (docs/limits.md, "Overload").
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
/**
 * The wait of an overloaded flow. A longer queue serves fewer calls, because its objects reach the old generation. For
 * the same reason an overload outlasts its last rejection by `QUIET_MILLIS`, so that a relapse builds no queue.
 */
const [WAIT_MILLIS, QUIET_MILLIS] = [250, 10_000];
/** A queued call gets longer. Otherwise each one would be rejected at the head of a queue that has become slower. */
const QUEUED_FACTOR = 4;
/** Workers that come back after each rejection look like a flood, so an overload must be proved again after this time. */
const PROOF_MILLIS = 60_000;

export class ClientFlow {
  readonly #counts = new FlowCounts();
  readonly #resource: Resource;
  readonly #timeoutMillis: number;
  /** The timeout, or the age of the last lost call if the client gives up long before it. */
  #patienceMillis: number;
  #badPeriods = 0;
  #overload: { readonly since: number; readonly provedAt: number } | undefined = undefined;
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

  get permittedMillis(): number {
    if (this.#overload === undefined || !this.#resource.isBusy) return Number.POSITIVE_INFINITY;
    return Math.min(Math.max(WAIT_MILLIS, this.#patienceMillis / 20), this.#patienceMillis / 3);
  }

  /** Whether a new call, which has waited for `ageMillis` to be read, must be rejected. */
  isFull(ageMillis: number): boolean {
    const { open, capacity } = this.#counts;
    return open > 0 && Math.max(ageMillis, (open * SECOND) / capacity) > this.permittedMillis;
  }

  /** Whether a queued call must be rejected. */
  isLate(ageMillis: number): boolean {
    const permitted = this.permittedMillis;
    return ageMillis > permitted && ageMillis > Math.min(QUEUED_FACTOR * permitted, this.#patienceMillis / 2);
  }

  admitted(now: number): void {
    this.#counts.arrived();
    this.#counts.opened(now);
  }

  refused(now: number): void {
    this.#counts.arrived();
    this.#rejected(now);
  }

  /** Ends an admitted call. */
  ended(outcome: "served" | "rejected" | "lost", now: number, started: number, deadline: number): void {
    this.#counts.ended(now, now - started);
    if (outcome === "served") this.#counts.served();
    else if (outcome === "rejected") this.#rejected(now);
    else this.#lost(started, now - started, deadline - started);
  }

  #rejected(now: number): void {
    this.#rejectedAt = now;
    this.#counts.rejected();
  }

  #lost(started: number, ageMillis: number, timeoutMillis: number): void {
    if (2 * ageMillis >= Math.min(timeoutMillis, STANDING_MILLIS)) {
      this.#patienceMillis = 2 * ageMillis < timeoutMillis ? ageMillis : timeoutMillis;
      this.#counts.lost(started > (this.#overload?.since ?? started));
    }
    // On a saturated member, a call that is canceled early has waited in the client, behind unread requests.
    else if (this.#resource.isSaturated) this.#counts.lost(false);
  }

  /** Ends a period of `millis`. */
  judge(now: number, millis: number): void {
    const overload = this.#overload;
    const { served, lost, hasGrown } = this.#counts.endPeriod(millis);
    // Rejections remove the queue, so an overloaded flow needs only a busy resource.
    const isShort = overload === undefined ? this.#resource.isSaturated : this.#resource.isBusy;
    const isDoomed = this.#isDoomed(now);
    const isBad = isShort && (ANSWERS_PER_LOSS * lost > served || (isDoomed && hasGrown));
    if (isBad) this.#badPeriods++;
    else if (!isShort || (served > 0 && !isDoomed)) this.#badPeriods = 0;
    if (isBad && this.#badPeriods >= BAD_PERIODS) this.#overload = { since: now, ...overload, provedAt: now };
    else if (overload !== undefined) {
      const quietMillis = now - Math.max(overload.provedAt, this.#rejectedAt);
      if (quietMillis > QUIET_MILLIS || now - overload.provedAt > PROOF_MILLIS) this.#overload = undefined;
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
