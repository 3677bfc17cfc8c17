// Tracks the MsgApp messages sent to a follower and not yet acknowledged, and limits their number and bytes. As in TCP,
// each message has an offset in the stream of bytes sent, so the bytes in flight are the difference between two
// offsets.
import { assert } from "../../../base/assert.ts";

export class Inflights {
  readonly #messagesMax: number;
  /** 0 means no limit. The limit is soft: the message that exceeds it is still sent. */
  readonly #bytesMax: number;
  /** Oldest first: the last index of each message, and how many bytes were sent before it. */
  #lastIndexes: number[] = [];
  #positions: number[] = [];
  #sent = 0;

  constructor(messagesMax: number, bytesMax: number) {
    this.#messagesMax = messagesMax;
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#lastIndexes.length;
  }

  get bytes(): number {
    return this.count === 0 ? 0 : this.#sent - this.#positions[0]!;
  }

  /** etcd's server sets no such limit. */
  get limitsBytes(): boolean {
    return this.#bytesMax !== 0 && Number.isFinite(this.#bytesMax);
  }

  get full(): boolean {
    return this.count === this.#messagesMax || (this.#bytesMax !== 0 && this.bytes >= this.#bytesMax);
  }

  /**
   * Adds a message whose last entry is `index`. Indexes must not decrease, and the window must not be full.
   */
  add(index: number, bytes: number): void {
    assert(!this.full, "the in-flight window is not full");
    this.#lastIndexes.push(index);
    this.#positions.push(this.#sent);
    this.#sent += bytes;
  }

  /** Forgets the messages that an acknowledgement of `index` covers. */
  freeTo(index: number): void {
    while (this.count > 0 && this.#lastIndexes[0]! <= index) {
      this.#lastIndexes.shift();
      this.#positions.shift();
    }
  }

  reset(): void {
    this.freeTo(Number.POSITIVE_INFINITY);
  }

  clone(): Inflights {
    const copy = new Inflights(this.#messagesMax, this.#bytesMax);
    copy.#lastIndexes = [...this.#lastIndexes];
    copy.#positions = [...this.#positions];
    copy.#sent = this.#sent;
    return copy;
  }
}
