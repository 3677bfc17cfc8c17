// A ring of reusable buffers for a stream of chunks. Each chunk has two readers of different speeds: the socket and the
// hashing thread. A file of any length needs only these buffers. A buffer must not be reused before both readers have
// finished with it.

import type { ServerCall } from "../ports/call.ts";
import type { StreamDigest } from "../ports/digest.ts";

export class ChunkRing {
  readonly #call: ServerCall;
  readonly #digest: StreamDigest;
  readonly #chunkBytes: number;
  readonly #chunks: readonly Uint8Array[];
  /** For each chunk, the offset of its end among all bytes written to the call. */
  readonly #givenAt: Float64Array;
  #given = 0;
  #updates = 0;

  /** `memory` must be shared between threads if the digest uses one. It is divided into chunks of `chunkBytes`. */
  constructor(call: ServerCall, digest: StreamDigest, memory: Uint8Array, chunkBytes: number) {
    this.#call = call;
    this.#digest = digest;
    this.#chunkBytes = chunkBytes;
    const count = memory.length / chunkBytes;
    this.#chunks = Array.from({ length: count }, (_, i) =>
      memory.subarray(i * chunkBytes, (i + 1) * chunkBytes),
    );
    this.#givenAt = new Float64Array(count);
  }

  /**
   * Returns a buffer for the next chunk, or undefined if all buffers are in use. An oversized chunk gets a newly
   * allocated buffer.
   */
  take(bytes: number): Uint8Array | undefined {
    const place = this.#updates % this.#givenAt.length;
    const before = this.#updates - this.#givenAt.length;
    if (before >= 0) {
      if (this.#digest.updatesDone <= before) return undefined;
      if (this.#given - this.#call.unsentBytes < this.#givenAt[place]!) return undefined;
    }
    const chunk = this.#chunks[place]!;
    if (bytes <= this.#chunkBytes) return chunk;
    return new Uint8Array(
      new (chunk.buffer instanceof SharedArrayBuffer ? SharedArrayBuffer : ArrayBuffer)(bytes),
    );
  }

  /**
   * Records that the chunk from the last `take` was passed to the digest and to the call. `bytes` is the total length
   * of the chunk's messages.
   */
  give(bytes: number): void {
    this.#given += bytes;
    this.#givenAt[this.#updates % this.#givenAt.length] = this.#given;
    this.#updates++;
  }
}
