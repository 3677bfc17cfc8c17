// The time that is left for a whole collection. Every step that waits asks it for its limit, so that no collector
// runs longer than --timeout.

/** The default of --timeout, for which the collectors choose the limits of their steps. */
const USUAL_MILLIS = 15_000;

/** The time left for the whole collection. No step waits longer than --timeout. */
export class Deadline {
  readonly #end: number;
  readonly #stretch: number;

  constructor(millis: number) {
    this.#end = performance.now() + millis;
    this.#stretch = Math.max(1, millis / USUAL_MILLIS);
  }

  /**
   * Milliseconds left, from 1 to `most`. A longer --timeout raises `most` as well: otherwise it would not help
   * on a slow network or a busy machine.
   */
  left(most = Number.POSITIVE_INFINITY): number {
    return Math.max(1, Math.min(most * this.#stretch, this.#end - performance.now()));
  }
}
