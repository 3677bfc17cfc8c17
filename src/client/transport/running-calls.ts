// The calls of one connection that have a deadline or a signal. They share one timer, and one listener per
// signal: a timer per call costs time, and Node warns of a leak at the eleventh listener.
import type { ClientClock } from "../clock.ts";

type Running = { readonly deadline: number; expire(): void; cancel(): void };

export class RunningCalls {
  readonly #clock: ClientClock;
  readonly #timed = new Set<Running>();
  readonly #signaled = new Map<AbortSignal, { readonly calls: Set<Running>; readonly abort: () => void }>();
  #timer: { cancel(): void } | undefined;
  #firesAt = Number.POSITIVE_INFINITY;

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  add(call: Running, signal: AbortSignal | undefined): void {
    if (Number.isFinite(call.deadline)) this.#timed.add(call);
    if (call.deadline < this.#firesAt) this.#arm(call.deadline);
    if (signal === undefined || this.#signaled.get(signal)?.calls.add(call) !== undefined) return;
    const calls = new Set([call]);
    const abort = (): void => {
      for (const each of calls) each.cancel();
    };
    this.#signaled.set(signal, { calls, abort });
    signal.addEventListener("abort", abort);
  }

  delete(call: Running, signal: AbortSignal | undefined): void {
    if (this.#timed.delete(call) && this.#timed.size === 0) this.#arm(Number.POSITIVE_INFINITY);
    if (signal === undefined) return;
    const shared = this.#signaled.get(signal);
    shared?.calls.delete(call);
    if (shared?.calls.size !== 0) return;
    this.#signaled.delete(signal);
    signal.removeEventListener("abort", shared.abort);
  }

  /** Expiry no longer matters: the connection is closed. Ends the calls that hold unread messages. */
  cancelTimed(): void {
    for (const call of this.#timed) call.cancel();
  }

  #arm(at: number): void {
    this.#timer?.cancel();
    this.#firesAt = at;
    this.#timer = Number.isFinite(at)
      ? this.#clock.after(Math.max(0, Math.ceil(at - this.#clock.now())), this.#fire)
      : undefined;
  }

  readonly #fire = (): void => {
    const now = this.#clock.now();
    let next = Number.POSITIVE_INFINITY;
    for (const call of this.#timed) {
      if (call.deadline <= now) call.expire();
      else next = Math.min(next, call.deadline);
    }
    this.#arm(this.#timed.size === 0 ? Number.POSITIVE_INFINITY : next);
  };
}
