// A clock for synchronous tests. Unlike SimClock, it runs whole turns, and time passes only when the test moves it.
import { assert } from "../base/assert.ts";
import type { Timer } from "../ports/clock.ts";

type PendingTimer = { readonly at: number; readonly callback: () => void };

const TURNS_MAX = 100_000;

export class ManualClock {
  /** The current time. Tests increase it to simulate work, which does not fire any timers. */
  time: number;
  #timers: PendingTimer[] = [];
  readonly #end: (() => void)[] = [];
  readonly #last: (() => void)[] = [];

  constructor(time = 0) {
    this.time = time;
  }

  get pendingTimers(): number {
    return this.#timers.length;
  }

  now(): number {
    return this.time;
  }

  after(delay: number, callback: () => void): Timer {
    const timer = { at: this.time + delay, callback };
    this.#timers.push(timer);
    this.#timers.sort((a, b) => a.at - b.at);
    return { cancel: () => (this.#timers = this.#timers.filter((other) => other !== timer)) };
  }

  endOfTurn(callback: () => void): void {
    this.#end.push(callback);
  }

  lastOfTurn(callback: () => void): void {
    this.#last.push(callback);
  }

  /** Ends the current turn. Returns false if no callback of endOfTurn was waiting. */
  turn(): boolean {
    const callbacks = this.#end.splice(0);
    for (const callback of callbacks) callback();
    for (const callback of this.#last.splice(0)) callback();
    return callbacks.length > 0;
  }

  /** Runs turns until no callback is waiting. */
  settle(): void {
    for (let turns = 0; this.#end.length + this.#last.length > 0; turns++) {
      assert(turns < TURNS_MAX, "the number of turns is finite");
      this.turn();
    }
  }

  /** Fires the earliest timer without moving the time. */
  fireTimer(): void {
    this.#timers.shift()!.callback();
  }

  advance(millis: number): void {
    const until = this.time + millis;
    while (this.#timers.length > 0 && this.#timers[0]!.at <= until) {
      this.time = Math.max(this.time, this.#timers[0]!.at);
      this.fireTimer();
      this.settle();
    }
    this.time = until;
  }
}
