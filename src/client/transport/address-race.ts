// One round of attempts to connect to the addresses of a name. The next attempt starts when the previous one fails or
// is slow. Node's built-in address selection is not used: it stops at the TCP handshake, which succeeds even if the
// server process is frozen.
import type { ClientClock } from "../clock.ts";
import type { ConnectFailure } from "./connect-failure.ts";
import type { Wire } from "./http2/session.ts";

/** Longer than most handshakes, and short enough for five addresses within the default connect timeout. */
const STAGGER_MILLIS = 500;

export type Attempt = {
  readonly address: string;
  readonly race: AddressRace;
  socket: Wire | undefined;
  /** The server has accepted the connection. */
  isAccepted: boolean;
};

export class AddressRace {
  readonly #clock: ClientClock;
  readonly #dial: (attempt: Attempt) => void;
  readonly #allFailed: (failure: ConnectFailure) => void;
  readonly #running = new Set<Attempt>();
  #waiting: string[] = [];
  #failure: ConnectFailure | undefined;
  #timer: { cancel(): void } | undefined;

  constructor(
    clock: ClientClock,
    dial: (attempt: Attempt) => void,
    allFailed: (failure: ConnectFailure) => void,
  ) {
    this.#clock = clock;
    this.#dial = dial;
    this.#allFailed = allFailed;
  }

  start(addresses: readonly string[]): void {
    this.#waiting = [...addresses];
    this.#next();
  }

  #next(): void {
    this.#timer?.cancel();
    const attempt = { address: this.#waiting.shift()!, race: this, socket: undefined, isAccepted: false };
    if (this.#waiting.length > 0) this.#timer = this.#clock.after(STAGGER_MILLIS, () => this.#next(), true);
    this.#running.add(attempt);
    this.#dial(attempt);
  }

  /** Does nothing after the end of the race. */
  failed(attempt: Attempt, failure: ConnectFailure): void {
    if (!this.#running.delete(attempt)) return;
    // A certificate error at one address is more informative than a closed port at another.
    if (this.#failure === undefined || attempt.isAccepted) this.#failure = failure;
    if (this.#waiting.length > 0) this.#next();
    else if (this.#running.size === 0) this.#allFailed(this.#failure);
  }

  /** Fails the running attempts, and starts no more. Returns false if no attempt is running. */
  abort(error: Error): boolean {
    this.#timer?.cancel();
    this.#waiting = [];
    for (const { socket } of this.#running) socket?.destroy(error);
    return this.#running.size > 0;
  }

  /** Closes the sockets of all attempts but the winner. */
  end(winner?: Attempt): void {
    this.#timer?.cancel();
    this.#waiting = [];
    for (const attempt of this.#running) if (attempt !== winner) attempt.socket?.destroy();
    this.#running.clear();
  }
}
