// Runs the periodic work of a member from one timer. Waking the process costs more than most of that work, so all
// intervals are counted from the same start, and work that is due together shares a wake-up.
import type { Clock, Timer } from "./clock.ts";

export interface PeriodicTimer extends Timer {
  /** When the next call is due. During a call, when that call was due. */
  readonly due: number;
}

type Task = Timer & { due: number; readonly intervalMillis: number; readonly act: () => void };
type TimerClock = Pick<Clock, "now" | "after" | "jumps">;

export class Metronome {
  readonly #clock: TimerClock;
  readonly #tasks = new Set<Task>();
  /** Members must not share this time, because simultaneous ticks cause split votes. */
  #start: number | undefined;
  #timer: Timer | undefined;
  #timerDue = Number.POSITIVE_INFINITY;

  constructor(clock: TimerClock) {
    this.#clock = clock;
  }

  /**
   * Calls `act` every `intervalMillis`, first within one interval. Calls that are due together run in the order of
   * their registration. An error goes to `onError` and ends the calls; without `onError` it is an uncaught exception.
   */
  every(intervalMillis: number, act: () => void, onError?: (error: unknown) => void): PeriodicTimer {
    const task: Task = {
      due: this.#nextDue(this.#clock.now(), intervalMillis),
      intervalMillis,
      act: () => {
        try {
          act();
        } catch (error) {
          task.cancel();
          if (onError === undefined) throw error;
          onError(error);
        }
      },
      cancel: () => {
        this.#tasks.delete(task);
        this.#arm();
      },
    };
    this.#tasks.add(task);
    this.#arm();
    return task;
  }

  /**
   * Keeps a fixed schedule, like Go's ticker: a late call does not delay the next ones. Otherwise the delays on a busy
   * host would add up in every election timeout. Missed calls are skipped.
   */
  #nextDue(now: number, intervalMillis: number): number {
    if (this.#clock.jumps === true) return now + intervalMillis;
    this.#start ??= now;
    const count = Math.floor((now - this.#start) / intervalMillis) + 1;
    const due = this.#start + count * intervalMillis;
    // Rounding can yield the time that has just been reached.
    return due > now ? due : this.#start + (count + 1) * intervalMillis;
  }

  #arm(): void {
    let due = Number.POSITIVE_INFINITY;
    for (const task of this.#tasks) due = Math.min(due, task.due);
    if (due === this.#timerDue) return;
    this.#timer?.cancel();
    this.#timerDue = due;
    this.#timer = this.#tasks.size === 0 ? undefined : this.#clock.after(due - this.#clock.now(), this.#run);
  }

  readonly #run = (): void => {
    // Node's timers count whole milliseconds, and can fire slightly early.
    const now = Math.max(this.#clock.now(), this.#timerDue);
    this.#timer = undefined;
    this.#timerDue = Number.POSITIVE_INFINITY;
    for (const task of this.#tasks) {
      if (task.due > now) continue;
      task.act();
      task.due = this.#nextDue(now, task.intervalMillis);
    }
    this.#arm();
  };
}
