// Limits the time that one kind of work may take in a turn of the event loop. A long turn delays all clients, so the
// remaining work is deferred to a later turn.

/** The methods of the Clock port that this file uses. */
type TurnClock = { now(): number; lastOfTurn(callback: () => void): void };

export class TurnTime {
  readonly #clock: TurnClock;
  readonly #millis: number;
  /** The deadline for this turn, or negative if the work has not started in this turn. */
  #ends = -1;

  constructor(clock: TurnClock, millis: number) {
    this.#clock = clock;
    this.#millis = millis;
  }

  /** Whether this turn has time left. The first call in a turn starts the timer. */
  hasLeft(millis = this.#millis): boolean {
    const now = this.#clock.now();
    if (this.#ends < 0) {
      this.#ends = now + millis;
      this.#clock.lastOfTurn(this.#forget);
    }
    return now < this.#ends;
  }

  readonly #forget = (): void => {
    this.#ends = -1;
  };
}
