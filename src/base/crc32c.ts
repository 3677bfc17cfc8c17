// CRC-32C (Castagnoli): the checksum of etcd's WAL, snapshots, HashKV and backend hash. Chains like Go's
// crc32.Update: crc32c(b, crc32c(a)) is the checksum of a followed by b.

const POLYNOMIAL = 0x82f63b78;
const STEP_BYTES = 16;
/**
 * Shorter inputs, such as revision keys and headers, are processed byte by byte, because setting up the word-based loop
 * would take longer.
 */
const WIDE_BYTES_MIN = 48;
const SCRATCH_BYTES = 8192;
/** Making a view takes longer than copying this many bytes that are not needed. */
const VIEW_COST_BYTES = 512;

/** Entry 256 * k + b is the contribution of byte b when k more bytes follow it. */
function makeTables(): Int32Array {
  const tables = new Int32Array(256 * STEP_BYTES);
  for (let b = 0; b < 256; b++) {
    let crc = b;
    for (let bit = 0; bit < 8; bit++) crc = (crc & 1) === 0 ? crc >>> 1 : (crc >>> 1) ^ POLYNOMIAL;
    tables[b] = crc;
  }
  for (let k = 1; k < STEP_BYTES; k++) {
    for (let b = 0; b < 256; b++) {
      const before = tables[256 * (k - 1) + b]!;
      tables[256 * k + b] = (before >>> 8) ^ tables[before & 0xff]!;
    }
  }
  return tables;
}

/** The checksum of all bytes, unsigned. */
export function crc32c(bytes: Uint8Array, seed = 0): number {
  return crc32cRange(bytes, 0, bytes.length, seed);
}

/** Returns the unsigned checksum of bytes[start, end), without creating a subarray per record. */
export const crc32cRange: RangeChecksum = makeRangeChecksum();

type RangeChecksum = (bytes: Uint8Array, start: number, end: number, seed?: number) => number;

/**
 * The arrays are constants of a closure, so that V8 compiles their addresses and lengths into the loop. The bundler
 * turns a module's constants into variables, with which the loop takes 30% longer.
 */
function makeRangeChecksum(): RangeChecksum {
  const t = makeTables();
  // Long inputs are copied into this buffer and read as words, which is faster than reading them byte by byte.
  const scratch = new Uint8Array(SCRATCH_BYTES);
  const words = new DataView(scratch.buffer);
  return (bytes, start, end, seed = 0) => {
    let crc = ~seed;
    let i = start;
    while (end - i >= WIDE_BYTES_MIN) {
      const length = Math.min(SCRATCH_BYTES, end - i) & -STEP_BYTES;
      const isNearlyAll = i === 0 && bytes.length <= Math.min(SCRATCH_BYTES, length + VIEW_COST_BYTES);
      scratch.set(isNearlyAll ? bytes : bytes.subarray(i, i + length));
      i += length;
      for (let at = 0; at < length; at += STEP_BYTES) {
        const a = words.getInt32(at, true) ^ crc;
        const b = words.getInt32(at + 4, true);
        const c = words.getInt32(at + 8, true);
        const d = words.getInt32(at + 12, true);
        crc =
          t[768 + (d & 0xff)]! ^
          t[512 + ((d >>> 8) & 0xff)]! ^
          t[256 + ((d >>> 16) & 0xff)]! ^
          t[d >>> 24]! ^
          t[1792 + (c & 0xff)]! ^
          t[1536 + ((c >>> 8) & 0xff)]! ^
          t[1280 + ((c >>> 16) & 0xff)]! ^
          t[1024 + (c >>> 24)]! ^
          t[2816 + (b & 0xff)]! ^
          t[2560 + ((b >>> 8) & 0xff)]! ^
          t[2304 + ((b >>> 16) & 0xff)]! ^
          t[2048 + (b >>> 24)]! ^
          t[3840 + (a & 0xff)]! ^
          t[3584 + ((a >>> 8) & 0xff)]! ^
          t[3328 + ((a >>> 16) & 0xff)]! ^
          t[3072 + (a >>> 24)]!;
      }
    }
    for (; i < end; i++) crc = (crc >>> 8) ^ t[(crc ^ bytes[i]!) & 0xff]!;
    return ~crc >>> 0;
  };
}
