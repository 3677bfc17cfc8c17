// A buffer of received bytes that uses one allocation, even if they arrive in many small chunks. Bytes are never
// overwritten, so a view of them stays valid.

const EMPTY = Buffer.alloc(0);

export class GrowingBuffer {
  #memory: Buffer = EMPTY;
  #start = 0;
  #end = 0;

  get length(): number {
    return this.#end - this.#start;
  }

  /** The bytes that the buffer occupies; 0 while it is empty. */
  get capacity(): number {
    return this.#memory.length;
  }

  get bytes(): Buffer {
    return this.#memory.subarray(this.#start, this.#end);
  }

  /** Copies the bytes. */
  append(bytes: Uint8Array): void {
    if (this.#end + bytes.length > this.#memory.length) {
      const { length } = this;
      const larger = Buffer.allocUnsafeSlow(length + Math.max(bytes.length, length >> 1));
      this.#memory.copy(larger, 0, this.#start, this.#end);
      this.#memory = larger;
      this.#start = 0;
      this.#end = length;
    }
    this.#memory.set(bytes, this.#end);
    this.#end += bytes.length;
  }

  /** Like `append`, for bytes that never change. Copies them only if keeping them would hold more than their length. */
  keep(bytes: Buffer): void {
    if (this.length > 0 || bytes.length !== bytes.buffer.byteLength) this.append(bytes);
    else {
      this.#memory = bytes;
      this.#end = bytes.length;
    }
  }

  /** Removes the first bytes, by default all, and returns them. */
  take(count: number = this.length): Buffer {
    const taken = this.#memory.subarray(this.#start, this.#start + count);
    this.#start += count;
    if (this.#start === this.#end) {
      this.#memory = EMPTY;
      this.#start = 0;
      this.#end = 0;
    }
    return taken;
  }
}
