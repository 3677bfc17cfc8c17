// Delivers past events to watchers that are behind, a bounded amount in each turn of the event loop, and
// spreads progress notifications over time.

import type { ColdDataError } from "../../base/cold-data.ts";
import type { WatchHub } from "../../core/watch/hub.ts";
import type { Clock } from "../../ports/clock.ts";
import type { TimeBudget } from "../../ports/time-budget.ts";
import type { Timings } from "../observe/timings.ts";

export type WatchPacerParts = {
  readonly hub: WatchHub;
  readonly clock: Pick<Clock, "now">;
  readonly timeBudget: TimeBudget;
  readonly timings: Pick<Timings, "watched">;
};

export class WatchPacer {
  readonly #hub: WatchHub;
  readonly #clock: Pick<Clock, "now">;
  readonly #timeBudget: TimeBudget;
  readonly #timings: Pick<Timings, "watched">;
  readonly #progressMillis: number;
  readonly #random: (bound: number) => number;
  #scheduled = false;
  #stopped = false;

  constructor(
    { hub, clock, timeBudget, timings }: WatchPacerParts,
    progressMillis: number,
    random: (bound: number) => number,
  ) {
    this.#hub = hub;
    this.#clock = clock;
    this.#timeBudget = timeBudget;
    this.#timings = timings;
    this.#progressMillis = progressMillis;
    this.#random = random;
  }

  /** Call when a watch stream has buffer space again, or when a watcher starts at a past revision. */
  wake(): void {
    if (this.#scheduled || this.#stopped) return;
    this.#scheduled = true;
    this.#timeBudget.schedule("pastEvents", () => {
      this.#scheduled = false;
      const next = !this.#stopped && this.#catchUp();
      if (next === true) this.wake();
      else if (next !== false)
        this.#scheduled = next.whenRead(() => {
          this.#scheduled = false;
          this.wake();
        });
    });
  }

  /** Returns false if there was nothing to do. */
  #catchUp(): boolean | ColdDataError {
    const [before, started] = [this.#hub.eventsTotal, this.#clock.now()];
    const isBehind = this.#hub.catchUp();
    this.#timings.watched(this.#hub.eventsTotal - before, this.#clock.now() - started);
    return isBehind;
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Time until a stream's next progress notification: the configured interval plus up to a tenth. */
  progressInterval(): number {
    const interval = this.#progressMillis;
    return interval + this.#random(Math.max(1, Math.floor(interval / 10)));
  }
}
