// The deadlines of all calls of a server, in a timer wheel with linked lists and a single timer. Setting and
// clearing a deadline costs a few assignments. A deadline fires up to one tick late, never early. The timer
// skips empty slots, so a call that ends in time usually causes no wake-up.

import type { Clock, Timer } from "../../ports/clock.ts";

export const TICK_MS = 16;
const SLOTS = 512;
const SLOT_MASK = SLOTS - 1;

/** A call with a deadline, and its links in the wheel. */
export interface Deadlined {
  /** In milliseconds of the clock's now(). */
  deadline: number;
  wheelSlot: number;
  wheelNext: Deadlined | undefined;
  wheelPrevious: Deadlined | undefined;
  deadlinePassed(): void;
}

export class DeadlineWheel {
  readonly #clock: Pick<Clock, "now" | "after">;
  readonly #slots: (Deadlined | undefined)[] = new Array<Deadlined | undefined>(SLOTS).fill(undefined);
  #count = 0;
  /** All ticks up to this one are processed. */
  #tick = 0;
  #timer: Timer | undefined = undefined;
  /** The tick for which the timer is set. */
  #timerTick = 0;
  readonly #onTimer: () => void;

  constructor(clock: Pick<Clock, "now" | "after">) {
    this.#clock = clock;
    this.#onTimer = () => {
      this.#timer = undefined;
      this.#advance();
      if (this.#count > 0) this.#arm(this.#nextUsedTick());
    };
  }

  get size(): number {
    return this.#count;
  }

  add(call: Deadlined): void {
    if (this.#count === 0) this.#tick = Math.floor(this.#clock.now() / TICK_MS);
    const tick = Math.max(Math.ceil(call.deadline / TICK_MS), this.#tick + 1);
    // A deadline beyond one rotation of the wheel is checked once per rotation until it is due.
    const slot = tick & SLOT_MASK;
    const first = this.#slots[slot];
    call.wheelSlot = slot;
    call.wheelPrevious = undefined;
    call.wheelNext = first;
    if (first !== undefined) first.wheelPrevious = call;
    this.#slots[slot] = call;
    this.#count++;
    if (this.#timer === undefined || tick < this.#timerTick) this.#arm(tick);
  }

  remove(call: Deadlined): void {
    if (call.wheelSlot < 0) return;
    if (call.wheelPrevious === undefined) this.#slots[call.wheelSlot] = call.wheelNext;
    else call.wheelPrevious.wheelNext = call.wheelNext;
    if (call.wheelNext !== undefined) call.wheelNext.wheelPrevious = call.wheelPrevious;
    call.wheelSlot = -1;
    call.wheelNext = undefined;
    call.wheelPrevious = undefined;
    this.#count--;
  }

  /**
   * The timer is not cancelled when the last call ends, because creating a timer per call would cost more than one idle
   * tick.
   */
  #arm(tick: number): void {
    this.#timer?.cancel();
    this.#timerTick = Math.min(tick, this.#tick + SLOTS);
    const delay = Math.ceil(this.#timerTick * TICK_MS - this.#clock.now());
    this.#timer = this.#clock.after(Math.max(1, delay), this.#onTimer);
  }

  /** The wheel must not be empty. */
  #nextUsedTick(): number {
    let tick = this.#tick + 1;
    while (this.#slots[tick & SLOT_MASK] === undefined) tick++;
    return tick;
  }

  #advance(): void {
    const now = this.#clock.now();
    const tick = Math.floor(now / TICK_MS);
    const from = Math.max(this.#tick + 1, tick - SLOTS + 1);
    for (let t = from; t <= tick; t++) this.#expire(t & SLOT_MASK, now);
    this.#tick = tick;
  }

  #expire(slot: number, now: number): void {
    let due: Deadlined[] | undefined;
    for (let call = this.#slots[slot]; call !== undefined; call = call.wheelNext) {
      if (call.deadline > now) continue;
      if (due === undefined) due = [call];
      else due.push(call);
    }
    if (due === undefined) return;
    for (const call of due) {
      if (call.wheelSlot < 0) continue; // Expiring an earlier call has removed this call from the wheel.
      this.remove(call);
      call.deadlinePassed();
    }
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
