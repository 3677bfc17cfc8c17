// Computes the CRC-32C of a concatenation from the checksums of its parts, like zlib's crc32_combine. A CRC is linear:
// the first part contributes its checksum, shifted past as many zero bytes as the second part has.
import { crc32c } from "./crc32c.ts";

const LENGTH_BITS = 32;
/** A table has an entry for each value of each of a checksum's four bytes. */
const TABLE_ENTRIES = 4 * 256;

/** Table k shifts a checksum past 2^k bytes. The tables are built at the first use, because most commands need none. */
let shiftTables: Int32Array | undefined;

/** Returns crc32c(b, first), given `second` = crc32c(b) and the length of b, which must be below 2^32. */
export function combineCrc32c(first: number, second: number, secondBytes: number): number {
  shiftTables ??= makeShiftTables();
  let sum = first | 0;
  for (let bits = secondBytes | 0; bits !== 0; bits &= bits - 1)
    sum = shift(shiftTables, 31 - Math.clz32(bits & -bits), sum);
  return (sum ^ second) >>> 0;
}

function shift(tables: Int32Array, power: number, sum: number): number {
  const at = power * TABLE_ENTRIES;
  return (
    tables[at + (sum & 0xff)]! ^
    tables[at + 256 + ((sum >>> 8) & 0xff)]! ^
    tables[at + 512 + ((sum >>> 16) & 0xff)]! ^
    tables[at + 768 + (sum >>> 24)]!
  );
}

function makeShiftTables(): Int32Array {
  const tables = new Int32Array(LENGTH_BITS * TABLE_ENTRIES);
  const zero = new Uint8Array(1);
  for (let power = 0; power < LENGTH_BITS; power++) {
    for (let bit = 0; bit < 32; bit++) {
      const shifted =
        power === 0
          ? crc32c(zero, 1 << bit) ^ crc32c(zero)
          : shift(tables, power - 1, shift(tables, power - 1, 1 << bit));
      // The entries whose highest bit is this one follow from the entries before them.
      const at = power * TABLE_ENTRIES + 256 * (bit >>> 3);
      const known = 1 << (bit & 7);
      for (let byte = 0; byte < known; byte++) tables[at + known + byte] = tables[at + byte]! ^ shifted;
    }
  }
  return tables;
}
