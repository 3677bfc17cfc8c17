// How much of its time a simulated thread or disk works. The twin run judges by this, and never by the member's own gauges.

/** A resource is saturated if it has worked for this share of this time. */
const [SATURATED_SHARE, WINDOW_MILLIS] = [0.8, 1000];
/** A member cannot notice the end of a saturation at once. */
const NOTICE_MILLIS = 1500;

export class Utilization {
  #freeAt = 0;
  #totalMillis = 0;
  /** The work that was done by each sample of the window. */
  readonly #samples: { readonly at: number; readonly doneMillis: number }[] = [];
  #saturatedAt = Number.NEGATIVE_INFINITY;

  /** Adds work, which begins when the earlier work has ended. */
  add(now: number, millis: number): void {
    this.#freeAt = Math.max(this.#freeAt, now) + millis;
    this.#totalMillis += millis;
  }

  sample(now: number): void {
    const doneMillis = this.#totalMillis - Math.max(0, this.#freeAt - now);
    this.#samples.push({ at: now, doneMillis });
    while (this.#samples[0]!.at < now - WINDOW_MILLIS) this.#samples.shift();
    if (doneMillis - this.#samples[0]!.doneMillis >= SATURATED_SHARE * WINDOW_MILLIS) this.#saturatedAt = now;
  }

  isSaturated(now: number): boolean {
    return now - this.#saturatedAt <= NOTICE_MILLIS;
  }
}
