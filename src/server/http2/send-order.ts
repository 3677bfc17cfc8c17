// The order in which the streams of a connection send their queued frames. They take turns, except for large complete
// responses: each is of no use before its last byte, so those of about one size wait in a line, which takes one turn.
// A response therefore never waits for a much larger one, and neither does a watch.
import { Fifo } from "../../base/fifo.ts";
import { Heap } from "../../base/heap.ts";
import { FRAME_BYTES } from "../../node/http2/protocol.ts";
import { Stream } from "./stream.ts";

/** The oldest stream comes first, also when it returns from waiting for its window or its source. */
type Line = Heap<Stream>;

export class SendOrder {
  /** A line is here while it is not empty. */
  readonly #round = new Fifo<Stream | Line>();
  /** By `Stream.line`. */
  readonly #lines: (Line | undefined)[] = [];

  get isEmpty(): boolean {
    return this.#round.length === 0;
  }

  add(stream: Stream): void {
    stream.inRound = true;
    if (stream.line === 0) {
      this.#round.push(stream);
      return;
    }
    const line = this.#lines[stream.line] ?? new Heap<Stream>((one, other) => one.id < other.id);
    this.#lines[stream.line] = line;
    if (line.size === 0) this.#round.push(line);
    line.push(stream);
  }

  /** Removes the stream that may send the next frame. The order must not be empty. */
  take(): Stream {
    let next = this.#round.shift()!;
    // A response is known to be complete only after it was queued.
    while (next instanceof Stream && next.endWhenSent && next.queuedBytes > FRAME_BYTES) {
      next.line = Math.floor(Math.log2(next.queuedBytes) / 2);
      this.add(next);
      next = this.#round.shift()!;
    }
    const stream = next instanceof Stream ? next : next.pop()!;
    if (!(next instanceof Stream) && next.size > 0) this.#round.push(next);
    stream.inRound = false;
    return stream;
  }
}
