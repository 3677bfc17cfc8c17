// The clock that the doctor uses for latencies and timeouts. It does not advance while the doctor could not have
// noticed a response, so a measured time never includes the doctor's own stalls. A frequent timer detects each stall,
// whether its cause is the doctor's own work, the run queue, a CPU limit or CPU steal.

/** However little CPU the doctor gets, a timeout expires after at most this multiple of its length in real time. */
export const STRETCH_MAX = 5;
/** Every process has shorter stalls. Subtracting them would only make slow servers look faster. */
const STALL_MILLIS_MIN = 10;
/** A stall that begins while the process sleeps is noticed up to this much too late. */
const TICK_MILLIS = 10;

/** All times are in milliseconds. */
export type TimeSource = {
  readonly real: () => number;
  /** Advances while the process has nothing to do. */
  readonly idle: () => number;
  /** Sets a timer, and returns the function that cancels it. */
  readonly after: (millis: number, action: () => void) => () => void;
};

/** Reports the real time unless `watch` is in effect. */
export class WaitClock {
  readonly #source: TimeSource;
  #last = { real: 0, idle: 0, waited: 0, charged: 0 };
  /** The real times of the latest ticks, the newest first. */
  #ticks: readonly number[] = [];
  #watchers = 0;
  #cancelTick: (() => void) | undefined;

  constructor(source: TimeSource) {
    this.#source = source;
  }

  /**
   * Detects stalls until the returned function is called. That function may be called once, and returns their total in
   * milliseconds.
   */
  watch(): () => number {
    if (this.#watchers === 0) this.#tick();
    this.#watchers++;
    const [began, waited] = [this.#source.real(), this.stopwatch()];
    return () => {
      this.#last = this.#read(true);
      if (--this.#watchers === 0) this.#cancelTick?.();
      return Math.max(0, this.#source.real() - began - waited());
    };
  }

  /** Returns a function that gives the milliseconds since this call, without the stalls. */
  stopwatch(): () => number {
    const began = this.#read();
    return () => {
      const { real, waited } = this.#read();
      return Math.max(0, Math.min(real - began.real, waited - began.waited));
    };
  }

  /**
   * A stopwatch for a request that has just been sent. It gives the time until the event loop last polled the socket
   * and found no response, which no stall can explain. The loop polls between any two ticks. `turns` is the number of
   * turns of the loop that it takes to deliver a response.
   */
  pendingStopwatch(turns: 1 | 2): () => number {
    const sentAt = this.#source.real();
    return () => Math.max(0, (this.#ticks[turns] ?? 0) - sentAt);
  }

  /** The time in milliseconds for timeouts and pauses. Stalls slow it down, but by no more than STRETCH_MAX. */
  now(): number {
    return this.#read().charged;
  }

  /** Calls `action` when `now` has advanced by `millis`. Returns the function that cancels it. */
  after(millis: number, action: () => void): () => void {
    const due = this.now() + millis;
    const check = (): void => {
      const left = due - this.now();
      if (left < 1) action();
      else cancel = this.#source.after(left, check);
    };
    let cancel = this.#source.after(Math.max(0, millis), check);
    return () => cancel();
  }

  /** Settles like `work`, but rejects with a TimeoutError of this message if that takes longer than `millis`. */
  within<T>(millis: number, message: string, work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const late = (): void => reject(Object.assign(new Error(message), { name: "TimeoutError" }));
      work.then(resolve, reject).finally(this.after(millis, late));
    });
  }

  pause(millis: number): Promise<void> {
    return new Promise((resolve) => this.after(millis, resolve));
  }

  /**
   * Runs a harmless call that enforces its own timeout in real time. If the timeout expires, and stalls have taken more
   * than half of it, the call is retried once with a longer timeout.
   */
  async retryIfStalled<T>(millis: number, call: (timeoutMillis: number) => Promise<T>): Promise<T> {
    const [began, waited] = [this.#source.real(), this.stopwatch()];
    const first = call(millis);
    await Promise.allSettled([first]);
    // Node's timers can fire slightly early.
    const isExpired = this.#source.real() - began >= 0.9 * millis;
    return await (isExpired && waited() < millis / 2 ? call((STRETCH_MAX - 1) * millis) : first);
  }

  #tick(): void {
    this.#last = this.#read(true);
    this.#ticks = [this.#last.real, ...this.#ticks.slice(0, 2)];
    this.#cancelTick = this.#source.after(TICK_MILLIS, () => this.#tick());
  }

  #read(isTick = false) {
    const [real, idle, last] = [this.#source.real(), this.#source.idle(), this.#last];
    const passed = real - last.real;
    // A process that has slept past its timer was waiting for a CPU.
    const slept = Math.max(0, Math.min(idle - last.idle, TICK_MILLIS, passed));
    const waited = this.#watchers === 0 || (isTick && passed - slept < STALL_MILLIS_MIN) ? passed : slept;
    const charged = Math.max(waited, passed / STRETCH_MAX);
    return { real, idle, waited: last.waited + waited, charged: last.charged + charged };
  }
}

const THIS_PROCESS: TimeSource = {
  real: () => performance.now(),
  idle: () => performance.nodeTiming.idleTime,
  after: (millis, action) => {
    const timer = setTimeout(action, Math.ceil(millis));
    return () => clearTimeout(timer);
  },
};

/** All collectors share one clock, because they share one event loop. */
export const ownClock: WaitClock = new WaitClock(THIS_PROCESS);
