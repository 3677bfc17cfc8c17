// The CRC-32C of each value, by slot, so that a hash reads no value. A write computes it, and checkpoints keep it. A
// chunk's array is allocated on first use.
import type { Slot } from "./contract.ts";

/** The checksum is unknown. A value that happens to have this one is read by every hash. */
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
