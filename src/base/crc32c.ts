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

/**
 * x^209 + x^144 + x^54 + x^39 + x^14 + 1 is a multiple of the polynomial, and so is its eighth power. A byte may therefore be
 * dropped if it is added to the bytes 65, 155, 170, 195 and 209 places later. That needs no table, and works on whole words.
 */
const TAIL_BYTES = 224;
const FOLDED_BYTES_MIN = 768;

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
  const fold = makeFold(words);
  return (bytes, start, end, seed = 0) => {
    let crc = ~seed;
    let i = start;
    while (end - i >= WIDE_BYTES_MIN) {
      let length = Math.min(SCRATCH_BYTES, end - i) & -STEP_BYTES;
      const isNearlyAll = i === 0 && bytes.length <= Math.min(SCRATCH_BYTES, length + VIEW_COST_BYTES);
      const part = isNearlyAll ? bytes : bytes.subarray(i, i + length);
      i += length;
      if (length < FOLDED_BYTES_MIN) scratch.set(part);
      else {
        fold(part, length, crc);
        crc = 0;
        length = TAIL_BYTES;
      }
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

/** Writes `TAIL_BYTES` to `tail` that have the same remainder as `length` bytes after the state `crc`. */
function makeFold(tail: DataView): (bytes: Uint8Array, length: number, crc: number) => void {
  const area = new Uint8Array(TAIL_BYTES + SCRATCH_BYTES);
  const view = new DataView(area.buffer);
  const sumAt = (at: number): bigint =>
    view.getBigInt64(at, true) ^
    view.getBigInt64(at - 65, true) ^
    view.getBigInt64(at - 155, true) ^
    view.getBigInt64(at - 170, true) ^
    view.getBigInt64(at - 195, true) ^
    view.getBigInt64(at - 209, true);
  return (bytes, length, crc) => {
    area.set(bytes, TAIL_BYTES);
    view.setInt32(TAIL_BYTES, view.getInt32(TAIL_BYTES, true) ^ crc, true);
    for (let at = TAIL_BYTES; at < length; at += 8) view.setBigInt64(at, sumAt(at), true);
    for (let at = 0; at < TAIL_BYTES; at += 8) {
      tail.setBigInt64(at, sumAt(length + at), true);
      view.setBigInt64(length + at, 0n, true);
    }
  };
}
