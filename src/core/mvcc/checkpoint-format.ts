// The format of a checkpoint's blocks. All words are little-endian, so that whole chunks are copied without parsing.
// Each block is [magic and kind][payload size in bytes][a][b], then the payload, padded to eight bytes.
//
//   HEAD    a = version; float64s: current revision, finished and scheduled compaction (−1: none), and the
//           numbers of rows, keys and row chunks
//   FILES   a = first index; file numbers as float64, by index
//   LEASES  a = first index; lease ids as int64, by index
//   ROWS    one chunk: a = rows, b = wide rows; the base as float64; rows of nine words; then the wide rows:
//           [row, 0, create revision and version as float64]
//   SUMS    a = rows; the CRC-32C of each value of the preceding ROWS block
//   KEYS    a = keys, in byte order; each is [its newest row][length][bytes, padded to words]
//   END     a, b = 0: the checkpoint is complete
//
// A row is identified by its chunk's index in the image × CHUNK_ROWS + its position in the chunk. That is also
// its slot in the restored store.

/** Snapshots sent between members contain these blocks, so increase COPY_FORMAT together with this version. */
export const VERSION = 2;
export const MAGIC = 0x436b_7000; // "\0pkC": the low byte is the kind
export const BLOCK_HEAD_BYTES = 16;
export const BlockKind = { Head: 1, Files: 2, Leases: 3, Rows: 4, Keys: 5, End: 6, Sums: 7 } as const;
export type BlockKind = (typeof BlockKind)[keyof typeof BlockKind];

export const HEAD_NUMBERS = 6;
/** Maximum number of entries in a FILES or LEASES block. */
export const TABLE_ENTRIES_MAX = 65_536;
/** A KEYS block ends at this many bytes or keys, so that one slice does not block the event loop for long. */
export const KEYS_BYTES_MAX = 512 * 1024;
export const KEYS_MAX = 4096;
/** Maximum size of a block. Only a very long key can make one larger than usual. */
export const BLOCK_BYTES_MAX = 1 << 28;

export const IMAGE_ROW_WORDS = 9;
/** The words of a row that hold the location of its value. */
export const IMAGE_FILE = 5;
export const IMAGE_OFFSET = 6;
export const IMAGE_LENGTH = 7;
/**
 * A row of the image has one word for its distance from the create revision, and one for its version. If either does not
 * fit below this number, the row is "wide": both words have this value, and the numbers follow the rows.
 */
export const WIDE = 0xffff_ffff;
export const WIDE_WORDS = 6;

/**
 * The buffer for a checkpoint's blocks. It is reused, because a new 512 KiB buffer per slice would keep the
 * garbage collector busy during every checkpoint. Each `next` overwrites the previous block.
 */
export class BlockBuffer {
  #words = new Int32Array(0);

  /** Returns a block with its header filled in. The caller must write the whole payload except the padding. */
  next(kind: BlockKind, payloadBytes: number, a: number, b: number): Int32Array {
    const length = (BLOCK_HEAD_BYTES + ((payloadBytes + 7) & ~7)) / 4;
    if (this.#words.length < length) this.#words = new Int32Array(Math.max(length, 2 * this.#words.length));
    const words = this.#words.subarray(0, length);
    words[length - 1] = 0;
    words[0] = MAGIC | kind;
    words[1] = words.byteLength - BLOCK_HEAD_BYTES;
    words[2] = a;
    words[3] = b;
    return words;
  }
}

/** Returns the kind of a block, or 0 if the block is too short. */
export function blockKindOf(block: Uint8Array): number {
  return block.length < BLOCK_HEAD_BYTES ? 0 : block[0]!;
}

export function blockBytes(block: Int32Array): Uint8Array {
  return new Uint8Array(block.buffer, block.byteOffset, block.byteLength);
}

/** Returns the block's payload, starting at word `from`, as float64 values. Blocks are aligned to eight bytes. */
export function float64s(block: Int32Array, from: number, count: number): Float64Array {
  return new Float64Array(block.buffer, block.byteOffset + from * 4, count);
}
