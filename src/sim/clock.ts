// Virtual time. Events wait in a heap. The runner pops one with step(), drains all microtasks, and pops the
// next, so nothing runs concurrently and idle time costs nothing. A process uses the clock through attach();
// after it dies, none of its callbacks run.
import { Heap } from "../base/heap.ts";
import type { Clock, Timer } from "../ports/clock.ts";

type Event = {
  at: number;
  /** Events of the same time run in the order in which they were scheduled. */
  readonly order: number;
  readonly process: ProcessState | undefined;
  callback: (() => void) | undefined;
};

/**
 * `held` has the events that came due while the process was paused. The process is blocked, and runs no events, until
 * `busyUntil`.
 */
type ProcessState = { alive: boolean; held: Event[] | undefined; busyUntil: number };

/** The clock as one process sees it. */
export type ProcessClock = Clock & {
  kill(): void;
  /** Blocks the process for `millis`. Its clock advances immediately, and events due in that interval run late. */
  spend(millis: number): void;
  /** SIGSTOP: no event of this process runs until it resumes. */
  pause(): void;
  /** SIGCONT: everything that came due runs now. */
  resume(): void;
};

/**
 * How one machine's clock differs from true time: its speed (1 = correct) and the offset of its wall clock.
 */
export type ClockDrift = { readonly rate: number; wallSkewMillis: number };

const ACCURATE_CLOCK: ClockDrift = { rate: 1, wallSkewMillis: 0 };

/** 2026-01-01 UTC: the wall clock at the start of a simulation. */
const WALL_START_MILLIS = 1_767_225_600_000;

export class SimClock implements Clock {
  readonly #events = new Heap<Event>((a, b) => (a.at === b.at ? a.order < b.order : a.at < b.at));
  #now = 0;
  #order = 0;

  now(): number {
    return this.#now;
  }

  wall(): number {
    return Math.floor(WALL_START_MILLIS + this.#now);
  }

  after(delay: number, callback: () => void): Timer {
    return this.#push(this.#now + Math.max(0, delay), undefined, callback);
  }

  endOfTurn(callback: () => void): void {
    this.#push(this.#now, undefined, callback);
  }

  lastOfTurn(callback: () => void): void {
    this.endOfTurn(callback);
  }

  yield(): Promise<void> {
    return new Promise((resolve) => this.endOfTurn(resolve));
  }

  /** The clock of one process, on a machine whose clock may be inaccurate. */
  attach(clockDrift: ClockDrift = ACCURATE_CLOCK): ProcessClock {
    const process: ProcessState = { alive: true, held: undefined, busyUntil: 0 };
    const { rate } = clockDrift;
    const present = (): number => Math.max(this.#now, process.busyUntil);
    const push = (delay: number, callback: () => void): Timer =>
      this.#push(present() + Math.max(0, delay) / rate, process, callback);
    let spentMillis = 0;
    return {
      now: () => present() * rate,
      busyMillis: () => spentMillis * rate,
      wall: () => Math.floor(this.wall() + present() * rate - this.#now + clockDrift.wallSkewMillis),
      spend: (millis) => {
        process.busyUntil = present() + millis;
        spentMillis += millis;
      },
      after: push,
      endOfTurn: (callback) => void push(0, callback),
      lastOfTurn: (callback) => void push(0, callback),
      yield: () => new Promise((resolve) => push(0, resolve)),
      kill: () => {
        process.alive = false;
      },
      pause: () => {
        process.held ??= [];
      },
      resume: () => {
        const held = process.held ?? [];
        process.held = undefined;
        for (const event of held) this.#events.push(event);
      },
    };
  }

  /** Runs the next event. Returns false if none is left. */
  step(): boolean {
    for (;;) {
      const event = this.#events.pop();
      if (event === undefined) return false;
      const { callback, process } = event;
      if (callback === undefined || process?.alive === false) continue;
      if (process?.held !== undefined) {
        process.held.push(event);
        continue;
      }
      if (process !== undefined && event.at < process.busyUntil) {
        event.at = process.busyUntil;
        this.#events.push(event);
        continue;
      }
      this.#now = Math.max(this.#now, event.at);
      callback();
      return true;
    }
  }

  #push(at: number, process: ProcessState | undefined, callback: () => void): Timer {
    const event: Event = { at, order: this.#order++, process, callback };
    this.#events.push(event);
    return {
      cancel: () => {
        event.callback = undefined;
      },
    };
  }
}
