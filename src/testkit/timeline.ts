// The simulated time of one test cluster, with the timers of all members and clients in a single order. Time either
// follows real time or is frozen, and the test can advance it. Only an explicit jump skips past a timer, so a slow
// machine or a breakpoint causes no election.
import { performance } from "node:perf_hooks";
import { clearTimeout, setImmediate, setTimeout } from "node:timers";
import type { Timer } from "../ports/clock.ts";
import { TimerQueue } from "./timer-queue.ts";

/**
 * The cluster counts as idle after this many turns of the event loop without activity. node:http2 can work for two
 * turns without any visible activity.
 */
const QUIET_TURNS = 4;
/**
 * A client that sends requests continuously keeps the cluster from becoming idle. Time advances anyway after this many
 * turns.
 */
const SETTLE_TURNS_MAX = 200;
/**
 * When simulated time follows real time, it catches up by at most this much after a stall. The rest of the stall is
 * ignored.
 */
const LAG_MILLIS_MAX = 100;
/** Far below the longest delay of setTimeout. */
const SLEEP_MILLIS_MAX = 60_000;

export class Timeline {
  /** Timers of members. Most are periodic, and a jump runs each only once. */
  readonly #routine = new TimerQueue();
  /** Timers of clients and of slow disks. A time jump stops at each of these timers, so they fire on time. */
  readonly #exact = new TimerQueue();
  readonly #work = new Set<Promise<unknown>>();
  readonly #flows: boolean;
  #now = 0;
  /** Real time minus simulated time, while time flows. */
  #offset = performance.now();
  #holds = 0;
  #activity = 0;
  #alarm: NodeJS.Timeout | undefined;
  #alarmAt = Number.POSITIVE_INFINITY;
  #isClosed = false;
  /** Wall time at time 0. */
  readonly epoch = Date.now();

  constructor(flows: boolean) {
    this.#flows = flows;
  }

  now(): number {
    if (this.#isFlowing)
      this.#now = Math.max(this.#now, Math.min(performance.now() - this.#offset, this.#nextDue));
    return this.#now;
  }

  after(millis: number, callback: () => void, kind: "routine" | "exact"): Timer {
    if (!(millis > 0)) return this.#soon(callback);
    const due = this.now() + millis;
    const timer = (kind === "exact" ? this.#exact : this.#routine).add(due, callback);
    if (due < this.#alarmAt) this.#setAlarm();
    return timer;
  }

  /** Records activity that may cause more work. */
  touch(): void {
    this.#activity++;
  }

  /** Tracks work on another thread. Time does not advance until it has completed. */
  track<T>(work: Promise<T>): Promise<T> {
    const ended = (): void => {
      this.#work.delete(work);
      this.touch();
    };
    this.#work.add(work);
    work.then(ended, ended);
    return work;
  }

  /** Resolves when all work that does not wait for a timer has completed. */
  settle(): Promise<void> {
    return new Promise((resolve) => {
      let [seen, quiet, turns] = [this.#activity, 0, 0];
      const check = (): void => {
        quiet = seen === this.#activity && this.#work.size === 0 ? quiet + 1 : 0;
        seen = this.#activity;
        if (quiet >= QUIET_TURNS || ++turns >= SETTLE_TURNS_MAX) resolve();
        else if (this.#work.size === 0) setImmediate(check);
        else void Promise.allSettled(this.#work).then(() => setImmediate(check));
      };
      setImmediate(check);
    });
  }

  /** Keeps time from flowing while `body` runs. */
  async hold<T>(body: () => Promise<T>): Promise<T> {
    this.now();
    this.#holds++;
    try {
      return await body();
    } finally {
      this.#holds--;
      this.#offset = performance.now() - this.#now;
      this.#setAlarm();
    }
  }

  /** Runs all timers in order for `millis`, or until `isDone` or `close`. Returns whether it is done. */
  async run(millis: number, isDone: () => boolean = () => false): Promise<boolean> {
    await this.finish(millis, () => isDone() || this.#isClosed);
    return isDone();
  }

  /** Like `run`, but continues after `close`. */
  finish(millis: number, isDone: () => boolean): Promise<boolean> {
    return this.hold(async () => {
      const end = this.#now + millis;
      await this.settle();
      while (!isDone() && (this.#now < end || this.#nextDue <= end)) {
        this.#now = Math.max(this.#now, Math.min(end, this.#nextDue));
        this.#fire();
        await this.settle();
      }
      return isDone();
    });
  }

  /** Jumps to `target`, but stops early at a client or disk timer that causes work. Call only inside `hold`. */
  async jump(target: number): Promise<void> {
    let isIdle = true;
    // Most timers of an idle client do nothing, and need no round of heartbeats.
    while (isIdle && this.#exact.nextDue < target) {
      this.#now = Math.max(this.#now, this.#exact.nextDue);
      const before = this.#activity;
      this.#exact.fire(this.#now);
      await this.settle();
      isIdle = this.#activity === before && !this.#isClosed;
    }
    if (isIdle) this.#now = Math.max(this.#now, target);
    this.#fire();
    await this.settle();
  }

  close(): void {
    this.#isClosed = true;
    this.#setAlarm();
  }

  get #isFlowing(): boolean {
    return this.#flows && this.#holds === 0 && !this.#isClosed;
  }

  get #nextDue(): number {
    return Math.min(this.#routine.nextDue, this.#exact.nextDue);
  }

  #fire(): void {
    this.touch();
    this.#holds++;
    try {
      this.#routine.fire(this.#now);
      this.#exact.fire(this.#now);
    } finally {
      this.#holds--;
    }
  }

  #soon(callback: () => void): Timer {
    let isCanceled = false;
    this.touch();
    setImmediate(() => {
      this.touch();
      if (!isCanceled) callback();
    });
    return {
      cancel: () => {
        isCanceled = true;
      },
    };
  }

  #setAlarm(): void {
    clearTimeout(this.#alarm);
    this.#alarmAt = this.#isFlowing ? this.#nextDue : Number.POSITIVE_INFINITY;
    if (this.#alarmAt === Number.POSITIVE_INFINITY) return;
    const delay = Math.ceil(this.#alarmAt + this.#offset - performance.now());
    this.#alarm = setTimeout(() => this.#wake(), Math.min(Math.max(delay, 1), SLEEP_MILLIS_MAX));
  }

  #wake(): void {
    if (!this.#isFlowing) return;
    this.#offset = Math.max(this.#offset, performance.now() - this.now() - LAG_MILLIS_MAX);
    const present = performance.now() - this.#offset;
    try {
      while (this.#nextDue <= present) {
        this.#now = Math.max(this.#now, this.#nextDue);
        this.#fire();
      }
    } finally {
      this.#setAlarm();
    }
  }
}
