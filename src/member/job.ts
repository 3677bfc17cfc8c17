// The interface of a member's background jobs, and a repeating timer for those that need a whole interval between two
// runs. Short, frequent checks use the metronome, which saves their wake-ups.
import type { Clock, Timer } from "../ports/clock.ts";
import type { Metronome } from "../ports/metronome.ts";

/** Work that a member does without a request. Each job is started once and stopped once. */
export interface Job {
  start(metronome: Metronome): void;
  /** Starts no new work. A returned promise resolves when the running work has completed. */
  stop(): void | Promise<void>;
}

type Act = () => void | Promise<void>;
type OnError = (error: unknown) => void;

/**
 * Calls `act` every `intervalMillis`, first after one interval. The next interval starts when `act` has returned or its
 * promise has resolved, so calls never overlap. An error goes to `onError` and stops the timer.
 */
export function every(
  clock: Pick<Clock, "after">,
  intervalMillis: number,
  act: Act,
  onError: OnError,
): Timer {
  const repetition = new Repetition(clock, intervalMillis, act, onError);
  repetition.schedule();
  return repetition;
}

/** Like `every`, but the first call happens before this function returns. */
export function nowAndEvery(
  clock: Pick<Clock, "after">,
  intervalMillis: number,
  act: Act,
  onError: OnError,
): Timer {
  const repetition = new Repetition(clock, intervalMillis, act, onError);
  repetition.run();
  return repetition;
}

class Repetition implements Timer {
  readonly #clock: Pick<Clock, "after">;
  readonly #intervalMillis: number;
  readonly #act: Act;
  readonly #onError: OnError;
  #timer: Timer | undefined;
  #cancelled = false;

  constructor(clock: Pick<Clock, "after">, intervalMillis: number, act: Act, onError: OnError) {
    this.#clock = clock;
    this.#intervalMillis = intervalMillis;
    this.#act = act;
    this.#onError = onError;
  }

  schedule(): void {
    if (this.#cancelled) return;
    this.#timer = this.#clock.after(this.#intervalMillis, () => this.run());
  }

  run(): void {
    try {
      const running = this.#act();
      if (running === undefined) this.schedule();
      else running.then(() => this.schedule(), this.#onError);
    } catch (error) {
      this.#onError(error);
    }
  }

  cancel(): void {
    this.#cancelled = true;
    this.#timer?.cancel();
  }
}
