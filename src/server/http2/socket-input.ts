// The input of one HTTP/2 connection. Large input yields to other work. While a connection's input is queued, its
// socket is not read, so TCP applies backpressure to the client.
import type { Socket } from "node:net";
import { contain } from "../../node/net/containment.ts";
import type { InputQueue } from "../../node/net/input-queue.ts";
import { LONG_INPUT_BYTES } from "./limits.ts";

/** The input of one connection. Its socket is not read while any pause is active. */
export class SocketInput {
  readonly #socket: Socket;
  readonly #queue: InputQueue;
  readonly #handle: (chunk: Buffer) => void;
  #pauses = 0;
  #turn = -1;
  #turnBytes = 0;
  /** Input that was received but not handled yet. Undefined unless this connection is in the queue. */
  #waiting: Buffer | undefined = undefined;

  constructor(socket: Socket, queue: InputQueue, handle: (chunk: Buffer) => void) {
    this.#socket = socket;
    this.#queue = queue;
    this.#handle = handle;
  }

  /** `turn` differs for each turn of the event loop. */
  received(chunk: Buffer, turn: number): void {
    if (this.#waiting !== undefined) {
      this.#waiting = Buffer.concat([this.#waiting, chunk]);
      return;
    }
    // TLS delivers each record as a chunk, and up to 2 MiB of them in one turn.
    this.#turnBytes = chunk.length + (turn === this.#turn ? this.#turnBytes : 0);
    this.#turn = turn;
    if (this.#turnBytes < LONG_INPUT_BYTES || this.#queue.admits()) {
      this.#handle(chunk);
      return;
    }
    this.#waiting = chunk;
    this.pause();
    this.#queue.add(this);
  }

  /** Called by the queue: handles the input that had to wait, and resumes reading. */
  proceed(): void {
    const chunk = this.#waiting!;
    this.#waiting = undefined;
    contain(this.#socket, () => this.#handle(chunk));
    this.resume();
  }

  pause(): void {
    if (this.#pauses++ === 0) this.#socket.pause();
  }

  /** Releases one pause. Reading resumes when no other pause is left. */
  resume(): void {
    if (--this.#pauses === 0) this.#socket.resume();
  }
}
