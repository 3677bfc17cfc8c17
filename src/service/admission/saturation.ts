// Measures the two resources that a rejection can save: the serving thread, and the log that writes and replicates. Time
// that calls spend on the network, in a shared fsync or without a leader must never count as saturation.

/** The resources are measured, and the flows judged, at most this often. */
export const PERIOD_MILLIS = 100;
/** A queue stands once it has lasted this long. One that is left by a pause or a garbage collection is gone sooner. */
export const STANDING_MILLIS = 2000;
/** The use of a resource is averaged over about this time. */
const SHORT_MILLIS = 500;
/** A resource is busy if it rests for less than a tenth of its time. */
const BUSY_SHARE = 0.9;

export type Gauges = {
  /** See Clock. */
  busyMillis(): number;
  /** Whether input, requests, calculations, committed writes or responses wait for the thread. */
  hasQueue(): boolean;
  /** The pending proposals as a share of those that the log takes at a time. From 1 on, further writes wait. */
  logFill(): number;
  appliedIndex(): number;
  /** The committed entries that are not applied yet. */
  unapplied(): number;
  /** The leader's term, or 0 without a leader. Calls must then fail with an error that clients retry on another member. */
  term(): number;
};

export class Resource {
  #share = 0;
  #queuedMillis = 0;

  get isBusy(): boolean {
    return this.#share >= BUSY_SHARE;
  }

  /** Whether work has been waiting for it in most periods of `STANDING_MILLIS`. */
  get isSaturated(): boolean {
    return this.isBusy && this.#queuedMillis >= STANDING_MILLIS;
  }

  /** A long period may have been a pause of the process, so it never makes a queue stand by itself. */
  observe(millis: number, share: number, hasQueue: boolean): void {
    this.#share = share + (this.#share - share) * Math.exp(-millis / SHORT_MILLIS);
    const change = share >= BUSY_SHARE && hasQueue ? Math.min(millis, SHORT_MILLIS) : -2 * millis;
    this.#queuedMillis = Math.min(Math.max(0, this.#queuedMillis + change), 2 * STANDING_MILLIS);
  }
}

export class Saturation {
  /** What reads need. */
  readonly thread = new Resource();
  /** What writes need. */
  readonly threadOrLog = new Resource();
  readonly #gauges: Gauges;
  #measuredAt = Number.NEGATIVE_INFINITY;
  #busyMillis = 0;
  #term = 0;
  #appliedIndex = 0;
  #appliedAt = Number.NEGATIVE_INFINITY;

  constructor(gauges: Gauges) {
    this.#gauges = gauges;
  }

  /** Returns the length of the period that has ended, or 0. */
  measure(now: number): number {
    const periodMillis = now - this.#measuredAt;
    if (periodMillis < PERIOD_MILLIS) return 0;
    const gauges = this.#gauges;
    const [busyMillis, term, appliedIndex] = [gauges.busyMillis(), gauges.term(), gauges.appliedIndex()];
    // Under a new leader, no call waits behind those that were lost with the old one.
    const millis = term !== 0 && term === this.#term ? periodMillis : Number.POSITIVE_INFINITY;
    if (appliedIndex !== this.#appliedIndex) this.#appliedAt = now;
    // A log that commits nothing has an outage, however many writes wait for it.
    const fill = now - this.#appliedAt < STANDING_MILLIS && Number.isFinite(millis) ? gauges.logFill() : 0;
    const share = Math.min(1, (busyMillis - this.#busyMillis) / millis);
    // Half of the proposals keep the log in use, and they are a queue for the thread that applies them.
    const isLogBusy = fill >= 1 / 2;
    const hasQueue = share >= BUSY_SHARE && (isLogBusy || gauges.hasQueue());
    this.thread.observe(millis, share, hasQueue);
    // The log is seen only at the end of a period, and a long one may have been a pause of the process.
    const logShare = isLogBusy ? Math.min(1, SHORT_MILLIS / millis) : 0;
    this.threadOrLog.observe(millis, Math.max(share, logShare), hasQueue || fill >= 1);
    this.#measuredAt = now;
    this.#busyMillis = busyMillis;
    this.#term = term;
    this.#appliedIndex = appliedIndex;
    return periodMillis;
  }
}
