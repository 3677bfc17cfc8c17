// CRC-32C for many megabytes, at twice the speed of the table. Until V8 has optimized it, it allocates thirty times its
// input, so it is not for a member's requests.
//
// x^209 + x^144 + x^54 + x^39 + x^14 + 1 is a multiple of the polynomial, and so is its eighth power. A byte may therefore be
// dropped if it is added to the bytes 65, 155, 170, 195 and 209 places later. That needs no table, and works on whole words.
import { crc32c, crc32cRange } from "./crc32c.ts";

/** What is left of a part after the fold. As many zeros precede the part. */
const TAIL_BYTES = 224;
const [PART_BYTES_MIN, PART_BYTES_MAX] = [768, 8192];
/** The seed for which the checksum's state is 0. */
const ZERO_STATE = 0xffffffff;

/** Returns a function like `crc32cRange`. Its arrays are constants of a closure, for the reason given there. */
export function newFoldingCrc32c(): typeof crc32cRange {
  const area = new Uint8Array(TAIL_BYTES + PART_BYTES_MAX);
  const tail = new Uint8Array(TAIL_BYTES);
  const [words, tailWords] = [new DataView(area.buffer), new DataView(tail.buffer)];
  const sumAt = (at: number): bigint =>
    words.getBigInt64(at, true) ^
    words.getBigInt64(at - 65, true) ^
    words.getBigInt64(at - 155, true) ^
    words.getBigInt64(at - 170, true) ^
    words.getBigInt64(at - 195, true) ^
    words.getBigInt64(at - 209, true);
  const fold = (part: Uint8Array, seed: number): number => {
    const { length } = part;
    area.set(part, TAIL_BYTES);
    words.setInt32(TAIL_BYTES, words.getInt32(TAIL_BYTES, true) ^ ~seed, true);
    for (let at = TAIL_BYTES; at < length; at += 8) words.setBigInt64(at, sumAt(at), true);
    for (let at = 0; at < TAIL_BYTES; at += 8) {
      tailWords.setBigInt64(at, sumAt(length + at), true);
      words.setBigInt64(length + at, 0n, true);
    }
    return crc32c(tail, ZERO_STATE);
  };
  return (bytes, start, end, seed = 0) => {
    let [at, crc] = [start, seed];
    while (end - at >= PART_BYTES_MIN) {
      const length = Math.min(PART_BYTES_MAX, end - at) & -8;
      crc = fold(bytes.subarray(at, at + length), crc);
      at += length;
    }
    return crc32cRange(bytes, at, end, crc);
  };
}
