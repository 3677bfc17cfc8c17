// The time that decides whether a lease has expired. It follows the clock, except after a stall: renewals may then be
// waiting in the sockets, so it stays at the start of the stall until the member has served for a while. It must never
// run backwards, because a lease whose revocation is proposed could then be renewed.
import type { Clock } from "../../ports/clock.ts";

/** A tick that is this late shows a stall, whatever its cause: a long turn, a garbage collection, or SIGSTOP. */
const STALL_MILLIS = 100;
/**
 * How long the member must serve before a stall no longer holds the time back. It also lets a client that sends one
 * renewal at a time send the next.
 */
const GRACE_MILLIS = 1000;
/** A later stall counts for this share of its length, and of the grace period at most. */
const STALL_SHARE = 0.34;

export class ExpiryTime {
  readonly #clock: Pick<Clock, "now" | "jumps">;
  readonly #tickMillis: number;
  /** The recent stalls, the oldest first. */
  readonly #stalls: { readonly since: number; readonly untilServed: number }[] = [];
  #servedMillis = 0;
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
    const isOverdue = this.#isOverdue(now);
    // A stall also counts a little, so further stalls prolong the grace period, but cannot keep a lease alive forever.
    const passed = now - this.#tickedAt;
    this.#servedMillis += isOverdue
      ? Math.max(this.#tickMillis, STALL_MILLIS, STALL_SHARE * Math.min(passed, GRACE_MILLIS))
      : passed;
    while (this.#stalls.length > 0 && this.#stalls[0]!.untilServed <= this.#servedMillis)
      this.#stalls.shift();
    const untilServed = this.#servedMillis + GRACE_MILLIS;
    const isInputLate = this.#clock.jumps !== true && now - inputWaitsSince > STALL_MILLIS;
    if (isOverdue || isInputLate)
      this.#stalls.push({ since: Math.min(this.#tickedAt, inputWaitsSince), untilServed });
    this.#tickedAt = now;
  }

  now(): number {
    const now = this.#clock.now();
    // After a stall, a socket or another timer may come before the tick.
    const heardUntil = this.#stalls[0]?.since ?? (this.#isOverdue(now) ? this.#tickedAt : now);
    this.#latest = Math.max(this.#latest, heardUntil);
    return this.#latest;
  }

  #isOverdue(now: number): boolean {
    return this.#clock.jumps !== true && now - this.#tickedAt > this.#tickMillis + STALL_MILLIS;
  }
}
