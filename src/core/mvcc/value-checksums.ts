// Caches the CRC-32C of each value that a hash has read, by slot (decision 182). A chunk's array is allocated on first
// use, and is never part of a checkpoint.
import type { Slot } from "./contract.ts";

/** No checksum is cached. A value whose checksum happens to be this number is read by every hash. */
export const NO_CHECKSUM = 0;

export class ValueChecksums {
  readonly #chunks: (Int32Array | undefined)[] = [];
  readonly #chunkBits: number;

  constructor(chunkBits: number) {
    this.#chunkBits = chunkBits;
  }

  /** The checksum as a signed word, or NO_CHECKSUM. */
  get(slot: Slot): number {
    const words = this.#chunks[slot >>> this.#chunkBits];
    return words === undefined ? NO_CHECKSUM : words[slot & (words.length - 1)]!;
  }

  set(slot: Slot, checksum: number): void {
    const chunk = slot >>> this.#chunkBits;
    let words = this.#chunks[chunk];
    if (words === undefined) {
      if (checksum === NO_CHECKSUM) return;
      words = new Int32Array(1 << this.#chunkBits);
      this.#chunks[chunk] = words;
    }
    words[slot & (words.length - 1)] = checksum;
  }

  clearChunk(chunk: number): void {
    this.#chunks[chunk] = undefined;
  }
}
