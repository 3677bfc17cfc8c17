// Counts the steps that a member's code takes, in total and by place. The code reports them itself, because
// instrument.ts has rewritten it. Nothing here may read a real clock.

/** Array elements that a built-in method moves or compares in the time of one step. */
const ELEMENTS_PER_STEP = 16;
const PLACES_MAX = 1 << 16;

class Meter {
  /** The steps since the latest `take`. */
  steps = 0;
  readonly #places: string[] = [];
  readonly #counts = new Float64Array(PLACES_MAX);

  /** Called by each module when it is loaded. Returns its counters, one per place. */
  register(places: readonly string[]): Float64Array {
    const first = this.#places.length;
    return new Float64Array(this.#counts.buffer, first * 8, this.#places.push(...places) - first);
  }

  /** Charges a built-in operation that visits each element of `value`, and returns `value`. */
  visit<T>(counts: Float64Array, place: number, value: T): T {
    const elements = Array.isArray(value) ? value.length : isCollection(value) ? value.size : 0;
    counts[place]! += elements / ELEMENTS_PER_STEP;
    this.steps += elements / ELEMENTS_PER_STEP;
    return value;
  }

  take(): number {
    const { steps } = this;
    this.steps = 0;
    return steps;
  }

  /** Copies the counts for `since`. It overwrites an earlier copy, because each turn takes one. */
  mark(earlier?: Float64Array): Float64Array {
    const counts = this.#counts.subarray(0, this.#places.length);
    if (earlier?.length !== counts.length) return counts.slice();
    earlier.set(counts);
    return earlier;
  }

  /** The steps of each place since a mark. */
  since(mark: Float64Array): Map<string, number> {
    const steps = new Map<string, number>();
    for (const [n, place] of this.#places.entries())
      steps.set(place, (steps.get(place) ?? 0) + this.#counts[n]! - (mark[n] ?? 0));
    return steps;
  }
}

const isCollection = (value: unknown): value is { size: number } =>
  value instanceof Map || value instanceof Set;

export const meter: Meter = new Meter();
