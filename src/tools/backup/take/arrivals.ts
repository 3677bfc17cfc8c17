// Judges whether a revision has arrived when it was written, or later. A watch reports no times, so a restore by time
// relies on the arrivals, and must know which of them are late.
import type { Moment } from "../format/records.ts";

/** A revision is late if a poll has shown it for this long, or if the polls have paused for twice as long. */
const LATE_MILLIS = 1000;
/** Beyond this, polls are dropped, which only makes a late revision's interval longer. */
const POLLS_MAX = 1000;

export class Arrivals {
  readonly #pollMillis: number;
  /** The last time at which the cluster had no revision beyond those that have arrived. */
  #since: number;
  /** The polls whose revisions have not arrived, oldest first. */
  #ahead: Moment[] = [];
  /** The cluster's revision when the watch began. */
  #backlog = 0;

  constructor(since: number, pollMillis: number) {
    this.#since = since;
    this.#pollMillis = pollMillis;
  }

  beginWatch(head: Moment, received: number): void {
    this.#backlog = head.revision;
    this.#ahead = [];
    this.polled(head, received);
  }

  polled(head: Moment, received: number): void {
    if (head.revision <= received) [this.#since, this.#ahead] = [head.time, []];
    else if (this.#ahead.length < POLLS_MAX) this.#ahead.push(head);
  }

  /** If the revision is late, returns the time after which it was written. Revisions must be passed in order. */
  lateSince(revision: number, arrived: number): number | undefined {
    while (this.#ahead[0] !== undefined && this.#ahead[0].revision < revision)
      this.#since = this.#ahead.shift()!.time;
    const isLate =
      revision <= this.#backlog ||
      arrived - (this.#ahead[0]?.time ?? arrived) > LATE_MILLIS ||
      arrived - this.#since > this.#pollMillis + 2 * LATE_MILLIS;
    if (!isLate) return undefined;
    // A clock that has gone back leaves the start of the outage unknown.
    return this.#since <= arrived ? this.#since : 0;
  }
}
