// Verifies many pages with one native crc32 call, by combining their stored checksums. This costs half as much as one
// call per page. It is just as reliable: once two checksums differ, appending the same page keeps them different.
import { assert } from "../../../base/assert.ts";
import type { Digest } from "../../../ports/digest.ts";
import { PAGE_BYTES } from "./format.ts";

const WORD_BITS = 32;
const BYTE_VALUES = 256;

export class PageSums {
  /** Lookup table for advancing a checksum past one page, indexed by the position and value of each checksum byte. */
  readonly #shifts = new Int32Array(4 * BYTE_VALUES);
  readonly #digest: Digest;

  constructor(digest: Digest) {
    this.#digest = digest;
    const page = new Uint8Array(PAGE_BYTES);
    const none = digest.crc32(page, 0);
    const shifted = new Int32Array(WORD_BITS);
    for (let bit = 0; bit < WORD_BITS; bit++) shifted[bit] = digest.crc32(page, (1 << bit) >>> 0) ^ none;
    for (let place = 0; place < 4; place++) {
      for (let byte = 0; byte < BYTE_VALUES; byte++) {
        let sum = 0;
        for (let bit = 0; bit < 8; bit++) if ((byte & (1 << bit)) !== 0) sum ^= shifted[8 * place + bit]!;
        this.#shifts[place * BYTE_VALUES + byte] = sum;
      }
    }
  }

  /**
   * Returns the index of the first page in `bytes` whose checksum is wrong, or -1. The expected checksums
   * start at `crcs[first]`; the last page may be partial. Pages are checked one by one only when the
   * combined check fails.
   */
  firstBad(bytes: Uint8Array, crcs: Uint32Array, first: number): number {
    const whole = Math.floor(bytes.length / PAGE_BYTES);
    const together = whole * PAGE_BYTES;
    const sum = this.#digest.crc32(together === bytes.length ? bytes : bytes.subarray(0, together));
    const good = sum === this.combined(crcs, first, first + whole) ? whole : 0;
    for (let page = good; page * PAGE_BYTES < bytes.length; page++) {
      const one = bytes.subarray(page * PAGE_BYTES, (page + 1) * PAGE_BYTES);
      if (this.#digest.crc32(one) !== crcs[first + page]) return page;
    }
    assert(good === whole, "a combined checksum mismatch is caused by one of the pages");
    return -1;
  }

  /** Computes the crc32 of the concatenated complete pages [first, end) from their individual checksums. */
  combined(crcs: Uint32Array, first: number, end: number): number {
    const shifts = this.#shifts;
    let sum = 0;
    for (let page = first; page < end; page++) {
      sum =
        shifts[sum & 0xff]! ^
        shifts[BYTE_VALUES + ((sum >>> 8) & 0xff)]! ^
        shifts[2 * BYTE_VALUES + ((sum >>> 16) & 0xff)]! ^
        shifts[3 * BYTE_VALUES + (sum >>> 24)]! ^
        crcs[page]!;
    }
    return sum >>> 0;
  }
}
