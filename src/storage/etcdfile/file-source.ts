// A ByteSource over a file of the Disk port, for the bbolt and WAL readers. It reads blocks and caches the
// newest ones, so that reading 4 KiB pages needs few system calls. Unless the source is `recycling`, a block's
// buffer is never reused, so views into it stay valid.
import { malformed } from "../../base/format-error.ts";
import type { DiskFile } from "../../ports/disk.ts";
import { roundUp } from "../bbolt/page.ts";
import type { ByteSource } from "../bbolt/reader.ts";

export const BLOCK_BYTES: number = 256 * 1024;
/**
 * A tree cursor only revisits its ancestor pages. Blocks that stay cached for longer survive V8's young collections, and
 * pile up until a full one, which a member with a small memory limit does not live to see.
 */
const BLOCKS_MAX = 8;
/** A block is read after this many neighbouring misses. The pages of an old database lie all over its file. */
const NEAR_MISSES_MIN = 2;

/** What one checksum covers. A page that is read alone costs this much. */
export const SUM_BYTES: number = 16 * 1024;

/** The checksum of every SUM_BYTES when they were written, for files without checksums of their own. */
export type BlockChecksums = {
  readonly sums: readonly number[];
  readonly crc32: (bytes: Uint8Array) => number;
};

type Readable = Pick<DiskFile, "sizeSync" | "readSync">;

export class FileSource implements ByteSource {
  readonly size: number;
  readonly #file: Readable;
  readonly #blocks = new Map<number, Uint8Array>();

  readonly #written: BlockChecksums | undefined;
  #blocksMax = BLOCKS_MAX;
  #recycles = false;
  #missedAt = 0;
  #nearMisses = NEAR_MISSES_MIN;

  /** For a file that is read from its start to its end, such as a segment of the WAL. It keeps only one block. */
  static sequential(file: Readable): FileSource {
    const source = new FileSource(file);
    source.#blocksMax = 1;
    return source;
  }

  /** If `written` is given, all bytes are verified against their checksums before they are returned. */
  constructor(file: Readable, written?: BlockChecksums) {
    this.#file = file;
    this.#written = written;
    this.size = file.sizeSync();
  }

  recycling(): FileSource {
    const source = new FileSource(this.#file, this.#written);
    source.#recycles = true;
    return source;
  }

  read(offset: number, length: number): Uint8Array {
    const number = Math.floor(offset / BLOCK_BYTES);
    const start = offset - number * BLOCK_BYTES;
    if (start + length > BLOCK_BYTES) return this.#readVerified(offset, length);
    const known = this.#blocks.get(number);
    if (known === undefined && this.#isScattered(offset)) return this.#readVerified(offset, length);
    return (known ?? this.#block(number)).subarray(start, start + length);
  }

  #isScattered(offset: number): boolean {
    const distance = offset - this.#missedAt;
    this.#missedAt = offset;
    if (distance < 0 || distance > 2 * BLOCK_BYTES) this.#nearMisses = 0;
    else if (distance > 0) this.#nearMisses++;
    return this.#nearMisses < NEAR_MISSES_MIN;
  }

  #block(number: number): Uint8Array {
    const known = this.#blocks.get(number);
    if (known !== undefined) return known;
    const offset = number * BLOCK_BYTES;
    const length = Math.min(BLOCK_BYTES, this.size - offset);
    const oldest = this.#blocks.size >= this.#blocksMax ? this.#blocks.entries().next().value : undefined;
    if (oldest !== undefined) this.#blocks.delete(oldest[0]);
    const spare = this.#recycles && oldest?.[1].length === length ? oldest[1] : undefined;
    const block = this.#readVerified(offset, length, spare);
    this.#blocks.set(number, block);
    return block;
  }

  /** Only a whole block has a `spare` buffer. */
  #readVerified(offset: number, length: number, spare?: Uint8Array): Uint8Array {
    if (this.#written === undefined) return this.#readExactly(offset, length, spare);
    const from = offset - (offset % SUM_BYTES);
    const end = Math.max(offset + length, Math.min(this.size, roundUp(offset + length, SUM_BYTES)));
    const bytes = this.#readExactly(from, end - from, spare);
    for (let at = from; at < end; at += SUM_BYTES) {
      const part = bytes.subarray(at - from, at - from + SUM_BYTES);
      if (this.#written.crc32(part) !== this.#written.sums[at / SUM_BYTES])
        malformed(
          at,
          `the data read from disk differs from the data written (block of ${part.length} bytes)`,
        );
    }
    return bytes.subarray(offset - from, offset - from + length);
  }

  #readExactly(offset: number, length: number, bytes: Uint8Array = new Uint8Array(length)): Uint8Array {
    const got = this.#file.readSync(bytes, offset);
    if (got !== length)
      malformed(offset, `the file was truncated while being read (got ${got} of ${length} bytes)`);
    return bytes;
  }
}
