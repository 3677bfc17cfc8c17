// The Clock port with Node's timers. All callbacks of one turn share a single setImmediate: they run
// together, in order, after the readable sockets of this turn have been read. Callbacks that they register
// run in the next turn.
import { setImmediate } from "node:timers";
import type { Clock, Timer } from "../ports/clock.ts";
import { busyMeter } from "./host/cpu.ts";

/**
 * The longest delay that setTimeout supports. A timer with a longer delay fires early, so the caller must check the
 * time again.
 */
const DELAY_MAX = 2 ** 31 - 1;

/** `onTurnEnded` is called in each turn in which this clock has run callbacks or continued a long job. */
export function nodeClock(onTurnEnded?: () => void): Clock {
  const turn = new Batch();
  const last = new Batch();
  /** True if the end of the turn is scheduled, or is running and still accepts lastOfTurn callbacks. */
  let scheduled = false;
  const schedule = (): void => {
    if (scheduled) return;
    scheduled = true;
    setImmediate(runTurn);
  };
  const runTurn = (): void => {
    turn.run();
    scheduled = false;
    if (!turn.empty) schedule();
    last.run();
    onTurnEnded?.();
  };
  return {
    now: () => performance.now(),
    wall: () => Date.now(),
    busyMillis: busyMeter(),
    after(delay: number, callback: () => void): Timer {
      const timer = setTimeout(callback, Math.min(Math.max(delay, 0), DELAY_MAX));
      timer.unref();
      return { cancel: () => clearTimeout(timer) };
    },
    endOfTurn(callback: () => void): void {
      turn.add(callback);
      schedule();
    },
    lastOfTurn(callback: () => void): void {
      last.add(callback);
      schedule();
    },
    yield: () =>
      new Promise((resolve) =>
        setImmediate(() => {
          onTurnEnded?.();
          resolve();
        }),
      ),
  };
}

/** A list of callbacks that run together, once each. Callbacks added during a run wait for the next run. */
class Batch {
  #waiting: (() => void)[] = [];
  #running: (() => void)[] = [];

  get empty(): boolean {
    return this.#waiting.length === 0;
  }

  add(callback: () => void): void {
    this.#waiting.push(callback);
  }

  run(): void {
    const callbacks = this.#waiting;
    this.#waiting = this.#running;
    this.#running = callbacks;
    for (let i = 0; i < callbacks.length; i++) {
      try {
        callbacks[i]!();
      } catch (error) {
        // The rest of the turn still runs; the error then terminates the process as an uncaught exception.
        queueMicrotask(() => {
          throw error;
        });
      }
    }
    callbacks.length = 0;
  }
}
