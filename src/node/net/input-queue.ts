// Limits the time that one turn of the event loop spends on input. Without it, thousands of requests that arrive
// together are all handled in one turn, and heartbeats and lease renewals wait behind them.
import type { HeldMemory } from "../../base/held-memory.ts";
import { TurnTime } from "../../base/turn-time.ts";
import type { Clock } from "../../ports/clock.ts";
import { ALLOWANCES } from "../../ports/time-budget.ts";

export const INPUT_MILLIS: number = ALLOWANCES.input.sliceMillis;
/**
 * A request that waits in TCP grows old unseen, and then gets a fresh deadline. So when input has had to wait in every turn
 * for `FLOOD_AFTER_MILLIS`, it gets the larger budget for `FLOOD_FOR_MILLIS`, and the overload becomes visible.
 */
const [FLOOD_AFTER_MILLIS, FLOOD_FOR_MILLIS] = [200, 2000];
/**
 * Pause between two chunks of input while memory is nearly exhausted, so that the remaining memory lasts for about one
 * request timeout.
 */
const PAUSE_MILLIS = 25;

export type TurnClock = Pick<Clock, "after" | "endOfTurn" | "lastOfTurn" | "now">;

export type WaitingInput = {
  /** Handles one bounded chunk of input, without consulting the queue again. */
  proceed(): void;
};

export class InputQueue {
  readonly #clock: TurnClock;
  readonly #memory: HeldMemory | undefined;
  readonly #turn: TurnTime;
  /** In the order of arrival. */
  readonly #waiting: WaitingInput[] = [];
  readonly #arrivals: number[] = [];
  #waitingSince = 0;
  #waitedAt = Number.NEGATIVE_INFINITY;
  #floodEnds = 0;

  /** If `memory` is given, input is also throttled while running requests use most of that budget. */
  constructor(clock: TurnClock, memory?: HeldMemory) {
    this.#clock = clock;
    this.#memory = memory;
    this.#turn = new TurnTime(clock, INPUT_MILLIS);
  }

  /** Returns whether input may be handled now. If not, the caller queues it with `add`. */
  admits(): boolean {
    return this.#waiting.length === 0 && !this.#isShortOfMemory && this.#turn.hasLeft(this.#millis);
  }

  add(input: WaitingInput): void {
    this.#waiting.push(input);
    const now = this.#clock.now();
    this.#arrivals.push(now);
    if (this.#waiting.length === 1 && now - this.#waitedAt > FLOOD_AFTER_MILLIS / 2) this.#waitingSince = now;
    if (now - this.#waitingSince > FLOOD_AFTER_MILLIS) this.#floodEnds = now + FLOOD_FOR_MILLIS;
    this.#reportOldest();
    if (this.#waiting.length === 1) this.#schedule();
  }

  get #millis(): number {
    return this.#clock.now() < this.#floodEnds ? ALLOWANCES.floodInput.sliceMillis : INPUT_MILLIS;
  }

  #reportOldest(): void {
    if (this.#memory !== undefined)
      this.#memory.inputWaitsSince = this.#arrivals[0] ?? Number.POSITIVE_INFINITY;
  }

  /** Incomplete requests are not counted, because they can only finish if more input is read. */
  get #usedMemory(): number {
    const memory = this.#memory;
    return memory === undefined ? 0 : memory.running / memory.limits.requestBytesMax;
  }

  /** When memory is short, running requests take priority. Input is still handled, but only one chunk per turn. */
  get #isShortOfMemory(): boolean {
    return this.#usedMemory > 0.5;
  }

  /**
   * While writes wait for a slow fsync, turns are so frequent that even one chunk per turn would quickly exhaust
   * memory, so a timer adds a pause.
   */
  #schedule(): void {
    if (this.#usedMemory > 0.75) this.#clock.after(PAUSE_MILLIS, this.#work);
    else this.#clock.endOfTurn(this.#work);
  }

  readonly #work = (): void => {
    const ends = this.#clock.now() + INPUT_MILLIS;
    const hasTime = (): boolean => this.#turn.hasLeft(this.#millis) || this.#clock.now() < ends;
    let handled = 0;
    do this.#waiting[handled++]!.proceed();
    while (handled < this.#waiting.length && !this.#isShortOfMemory && hasTime());
    this.#waitedAt = this.#clock.now();
    this.#waiting.splice(0, handled);
    this.#arrivals.splice(0, handled);
    this.#reportOldest();
    if (this.#waiting.length > 0) this.#schedule();
  };
}
