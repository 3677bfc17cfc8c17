// The member's clock. src/node has the real one, src/sim a simulated one.

export interface Timer {
  /** Cancels the callback. May be called more than once. */
  cancel(): void;
}

export interface Clock {
  /**
   * True if a test advances this clock in jumps, for all members together. A late timer then does not mean that the
   * member has stalled.
   */
  readonly jumps?: boolean;
  /** Monotonic milliseconds from an arbitrary start. */
  now(): number;
  /**
   * Wall-clock milliseconds since 1970, which can jump. Use them only for ids and log lines; correctness must never
   * depend on them.
   */
  wall(): number;
  /**
   * The total time for which the thread has run or has waited for a CPU, in milliseconds. It may cost a system call.
   * Without it, the thread never counts as overloaded.
   */
  busyMillis?(): number;
  /** Runs `callback` once, at least `delayMillis` from now. The timer does not keep the process alive. */
  after(delayMillis: number, callback: () => void): Timer;
  /**
   * Runs `callback` at the end of this turn of the event loop, after all input that is already waiting has
   * been read. Requests from many connections in one turn thus become one batch.
   */
  endOfTurn(callback: () => void): void;
  /**
   * Runs `callback` after all callbacks of endOfTurn, including those added meanwhile. For work that collects
   * the turn's results, such as writes to sockets.
   */
  lastOfTurn(callback: () => void): void;
  /** Lets sockets and timers run first, then continues. For long work done in slices. */
  yield(): Promise<void>;
}

export function sleep(clock: Pick<Clock, "after">, millis: number): Promise<void> {
  return new Promise((resolve) => clock.after(millis, resolve));
}
