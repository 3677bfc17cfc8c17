// Output buffer of a stream writer. Messages are written consecutively into blocks of memory, which are framed as HTTP
// chunks. Written bytes do not change until `rewind`, so they go to the socket without a copy. The unused rest of a
// block is used for the next flush.

const BLOCK_BYTES = 64 * 1024;
/**
 * Size of a chunk header: eight hexadecimal digits (leading zeros are allowed) and CRLF. It is filled in when the chunk
 * is complete.
 */
const HEAD_BYTES = 10;
const TAIL_BYTES = 2;
const CR = 13;
const LF = 10;
const HEX = Buffer.from("0123456789abcdef");

export class ChunkBlocks {
  /** Write at `at` after `reserve`, then set `at` to the end of the written bytes. */
  bytes: Buffer = Buffer.alloc(0);
  at = 0;
  /** Start of the open chunk, or -1. */
  #chunk = -1;
  #closed: Buffer[] = [];

  /** Reserves `size` bytes at `at`. */
  reserve(size: number): void {
    if (this.#chunk >= 0) {
      if (this.at + size + TAIL_BYTES <= this.bytes.length) return;
      this.#close();
    }
    const needed = HEAD_BYTES + size + TAIL_BYTES;
    if (this.at + needed > this.bytes.length) {
      this.bytes = Buffer.allocUnsafeSlow(Math.max(BLOCK_BYTES, needed));
      this.at = 0;
    }
    this.#chunk = this.at;
    this.at += HEAD_BYTES;
  }

  /** Returns the chunks written since the last call. */
  take(): Buffer[] {
    if (this.#chunk >= 0) this.#close();
    const taken = this.#closed;
    this.#closed = [];
    return taken;
  }

  /**
   * Reuses the block from its start. Only allowed when the socket has finished all chunks that were taken. Without this,
   * a block that fills slowly would reach V8's old generation, where only a full collection frees it.
   */
  rewind(): void {
    if (this.#chunk >= 0) return;
    this.at = 0;
    if (this.bytes.length > BLOCK_BYTES) this.bytes = Buffer.alloc(0);
  }

  #close(): void {
    const { bytes } = this;
    const start = this.#chunk;
    let size = this.at - start - HEAD_BYTES;
    for (let i = 7; i >= 0; i--) {
      bytes[start + i] = HEX[size & 15]!;
      size >>>= 4;
    }
    bytes[start + 8] = CR;
    bytes[start + 9] = LF;
    bytes[this.at++] = CR;
    bytes[this.at++] = LF;
    this.#closed.push(bytes.subarray(start, this.at));
    this.#chunk = -1;
  }
}
