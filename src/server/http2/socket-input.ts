// Limits the time that a turn spends on long input. Without it, thousands of large requests that arrive together
// are all read in one turn, and short messages behind them wait: a lease renewal took 600 ms. A connection whose
// input waits is not read from, so TCP makes its client wait.
import type { Socket } from "node:net";
import { millis } from "../../base/brand.ts";
import type { HeldMemory } from "../../base/held-memory.ts";
import { TurnTime } from "../../base/turn-time.ts";
import { contain } from "../../node/containment.ts";
import type { Clock } from "../../ports/clock.ts";
import { INPUT_MILLIS, LONG_INPUT_BYTES } from "./limits.ts";

type TurnClock = Pick<Clock, "after" | "endOfTurn" | "lastOfTurn" | "now">;

/** Between two parts of input while memory is nearly used up. The rest then lasts for about a request timeout. */
const PAUSE_MILLIS = millis(25);

export class InputQueue {
  readonly #clock: TurnClock;
  readonly #memory: HeldMemory;
  readonly #turn: TurnTime;
  /** Connections whose input waits, the longest first. */
  readonly #waiting: SocketInput[] = [];

  constructor(clock: TurnClock, memory: HeldMemory) {
    this.#clock = clock;
    this.#memory = memory;
    this.#turn = new TurnTime(clock, INPUT_MILLIS);
  }

  /** Whether long input may be handled now. */
  admits(): boolean {
    return this.#waiting.length === 0 && !this.#isShortOfMemory && this.#turn.hasLeft();
  }

  /**
   * Running requests use half of the memory for them: they come first. Input is still handled, but only one part per
   * turn. Incomplete requests do not count: only input lets them end.
   */
  get #isShortOfMemory(): boolean {
    const { running, limits } = this.#memory;
    return running > limits.requestBytesMax / 2;
  }

  add(input: SocketInput): void {
    this.#waiting.push(input);
    if (this.#waiting.length === 1) this.#schedule();
  }

  /** While writes wait for a slow flush, turns are short: even one part per turn would fill the memory at once. */
  #schedule(): void {
    const { running, limits } = this.#memory;
    if (running > limits.requestBytesMax * 0.75) this.#clock.after(PAUSE_MILLIS, this.#work);
    else this.#clock.endOfTurn(this.#work);
  }

  readonly #work = (): void => {
    const ends = this.#clock.now() + INPUT_MILLIS;
    let handled = 0;
    do this.#waiting[handled++]!.proceed();
    while (handled < this.#waiting.length && !this.#isShortOfMemory && this.#clock.now() < ends);
    this.#waiting.splice(0, handled);
    if (this.#waiting.length > 0) this.#schedule();
  };
}

/** What one connection receives. Nothing is read from its socket while there is a reason to pause. */
export class SocketInput {
  readonly #socket: Socket;
  readonly #queue: InputQueue;
  readonly #handle: (chunk: Buffer) => void;
  #pauses = 0;
  /** Received, but not handled yet. Undefined unless this is in the queue. */
  #waiting: Buffer | undefined = undefined;

  constructor(socket: Socket, queue: InputQueue, handle: (chunk: Buffer) => void) {
    this.#socket = socket;
    this.#queue = queue;
    this.#handle = handle;
  }

  received(chunk: Buffer): void {
    if (this.#waiting !== undefined) {
      this.#waiting = Buffer.concat([this.#waiting, chunk]);
      return;
    }
    if (chunk.length < LONG_INPUT_BYTES || this.#queue.admits()) {
      this.#handle(chunk);
      return;
    }
    this.#waiting = chunk;
    this.pause();
    this.#queue.add(this);
  }

  /** Called by the queue: handles the input that had to wait, and reads on. */
  proceed(): void {
    const chunk = this.#waiting!;
    this.#waiting = undefined;
    contain(this.#socket, () => this.#handle(chunk));
    this.resume();
  }

  pause(): void {
    if (this.#pauses++ === 0) this.#socket.pause();
  }

  /** Ends one pause. Reading continues when no other is left. */
  resume(): void {
    if (--this.#pauses === 0) this.#socket.resume();
  }
}
