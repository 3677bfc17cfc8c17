// The time by which leases are judged. It is the clock's time, except after a stall: renewals may then be waiting in the
// sockets, so it stays at the start of the stall until the member has served for a while. It must never run backwards,
// because a lease whose revocation is proposed could then be renewed.
import type { Millis } from "../../base/brand.ts";
import type { Clock } from "../../ports/clock.ts";

/** A tick that is this late shows a stall, whatever its cause: a long turn, a garbage collection, or SIGSTOP. */
const STALL_MILLIS = 100;
/**
 * How long a stall holds the time back. It is counted in ticks, so further stalls prolong it, but cannot keep a lease
 * alive forever. It also lets a client that sends one renewal at a time send the next.
 */
const GRACE_MILLIS = 1000;

export class ExpiryTime {
  readonly #clock: Pick<Clock, "now" | "jumps">;
  readonly #tickMillis: number;
  /** The recent stalls, the oldest first. */
  readonly #stalls: { readonly since: number; readonly untilTick: number }[] = [];
  #ticks = 0;
  #tickedAt: number;
  #latest = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, "now" | "jumps">, tickMillis: number) {
    this.#clock = clock;
    this.#tickMillis = tickMillis;
    this.#tickedAt = clock.now();
  }

  /** Call every `tickMillis`. Input that has waited for long is a stall too, although the timers run. */
  tick(inputWaitsSince: number): void {
    const now = this.#clock.now();
    if (++this.#ticks === this.#stalls[0]?.untilTick) this.#stalls.shift();
    // Ticks keep their schedule, so the one after a late tick may follow immediately.
    const untilTick = this.#ticks + 1 + Math.ceil(GRACE_MILLIS / this.#tickMillis);
    const isInputLate = this.#clock.jumps !== true && now - inputWaitsSince > STALL_MILLIS;
    if (this.#isOverdue(now) || isInputLate)
      this.#stalls.push({ since: Math.min(this.#tickedAt, inputWaitsSince), untilTick });
    this.#tickedAt = now;
  }

  now(): Millis {
    const now = this.#clock.now();
    // After a stall, a socket or another timer may come before the tick.
    const heardUntil = this.#stalls[0]?.since ?? (this.#isOverdue(now) ? this.#tickedAt : now);
    this.#latest = Math.max(this.#latest, heardUntil);
    return this.#latest as Millis;
  }

  #isOverdue(now: number): boolean {
    return this.#clock.jumps !== true && now - this.#tickedAt > this.#tickMillis + STALL_MILLIS;
  }
}
