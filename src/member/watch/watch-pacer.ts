// Delivers past events to watchers that are behind, a bounded amount in each turn of the event loop and only
// while there is memory for them. It also spreads progress notifications over time.

import type { ColdDataError } from "../../base/cold-data.ts";
import type { Replica } from "../replica.ts";

type Host = Pick<Replica, "hub" | "clock" | "options" | "timeBudget" | "timings" | "memory" | "responseRoom">;

/** About what one slice encodes: a megabyte of values, and as much of previous values. */
const SLICE_BYTES = 2 << 20;

export class WatchPacer {
  readonly #replica: Host;
  readonly #random: (bound: number) => number;
  #scheduled = false;
  #stopped = false;

  constructor(replica: Host, random: (bound: number) => number) {
    this.#replica = replica;
    this.#random = random;
  }

  /** Call when a watch stream has buffer space again, or when a watcher starts at a past revision. */
  wake(): void {
    if (this.#scheduled || this.#stopped) return;
    this.#scheduled = true;
    this.#replica.timeBudget.schedule("pastEvents", () => {
      const { memory, responseRoom, hub } = this.#replica;
      if (memory.hasRoom || this.#stopped || !hub.hasWork) this.#serve();
      else responseRoom.wait({ bytes: SLICE_BYTES, wake: () => this.#serve() });
    });
  }

  #serve(): void {
    this.#scheduled = false;
    const next = !this.#stopped && this.#catchUp();
    if (next === true) this.wake();
    else if (next !== false)
      this.#scheduled = next.whenRead(() => {
        this.#scheduled = false;
        this.wake();
      });
  }

  /** Returns false if there was nothing to do. */
  #catchUp(): boolean | ColdDataError {
    const { hub, clock, timings } = this.#replica;
    const [before, started] = [hub.eventsTotal, clock.now()];
    const isBehind = hub.catchUp();
    timings.watched(hub.eventsTotal - before, clock.now() - started);
    return isBehind;
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Time until a stream's next progress notification: the configured interval plus up to a tenth. */
  progressInterval(): number {
    const interval = this.#replica.options.watchProgressMillis;
    return interval + this.#random(Math.max(1, Math.floor(interval / 10)));
  }
}
