// Advances virtual time one event at a time, and lets all microtasks finish after each event.
import type { SimClock } from "./clock.ts";

export class Stepper {
  readonly #clock: SimClock;
  readonly #turn: () => Promise<void>;
  readonly #step: () => boolean;

  /** `turn` resolves when all microtasks are done; usually it is setImmediate. */
  constructor(clock: SimClock, turn: () => Promise<void>, step = () => clock.step()) {
    this.#clock = clock;
    this.#turn = turn;
    this.#step = step;
  }

  /** Advances time until `done`. Returns false if that takes longer than `millis`, or if no event is left. */
  async until(done: () => boolean, millis: number): Promise<boolean> {
    const end = this.#clock.now() + millis;
    while (!done()) {
      if (this.#clock.now() >= end || !this.#step()) return false;
      await this.#turn();
    }
    return true;
  }

  async pass(millis: number): Promise<void> {
    let over = false;
    this.#clock.after(millis, () => {
      over = true;
    });
    await this.#turn();
    await this.until(() => over, Number.POSITIVE_INFINITY);
  }

  /** Advances time until the promise settles, and returns its result. Rejects after `millis`. */
  async finish<T>(what: string, promise: Promise<T>, millis: number): Promise<T> {
    let settled = false;
    const settle = (): void => {
      settled = true;
    };
    promise.then(settle, settle);
    await this.#turn();
    if (await this.until(() => settled, millis)) return promise;
    throw new Error(`${what} did not finish within ${millis} ms`);
  }
}
