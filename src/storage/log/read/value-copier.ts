// Reads values for reclaim without adding blocks to the cache, because a scan of all values must not evict
// the blocks that clients read. Cached values are used; others are read into a private buffer, more pages
// at a time when the access is sequential. Every page is verified. A returned view is valid until the next
// call.
import { must } from "../../../base/assert.ts";
import { EMPTY } from "../../../base/bytes.ts";
import type { FileNumber, ValueReader } from "../../../core/mvcc/contract.ts";
import type { BlockCache } from "../files/block-cache.ts";
import { PAGE_BYTES, PAGE_SHIFT } from "../files/format.ts";
import type { LogFile } from "../files/log-file.ts";

/** Pages per read when the access is sequential. */
const PAGES_AHEAD = 16;

export class ValueCopier implements Pick<ValueReader, "readValue"> {
  readonly #cache: BlockCache;
  #buffer = new Uint8Array(PAGES_AHEAD * PAGE_BYTES);
  /** The buffer holds the pages [first, end) of this file. */
  #file: LogFile | undefined;
  #first = 0;
  #end = 0;

  constructor(cache: BlockCache) {
    this.#cache = cache;
  }

  readValue(number: FileNumber, offset: number, length: number): Uint8Array {
    if (length === 0) return EMPTY;
    const cached = this.#cache.peekValue(number, offset, length);
    if (cached !== undefined) return cached;
    const file = must(this.#cache.fileOf(number), "a file with values is in the file set");
    const first = offset >>> PAGE_SHIFT;
    const end = ((offset + length - 1) >>> PAGE_SHIFT) + 1;
    if (file !== this.#file || first < this.#first || end > this.#end) this.#load(file, first, end);
    if (this.#file === undefined) return this.#cache.readValue(number, offset, length);
    const at = offset - this.#first * PAGE_BYTES;
    return this.#buffer.subarray(at, at + length);
  }

  /** Leaves the buffer empty if the pages can only be read through the cache. */
  #load(file: LogFile, first: number, needed: number): void {
    const sequential = file === this.#file && (first === this.#end || first === this.#end - 1);
    const end = sequential ? Math.min(Math.max(needed, first + PAGES_AHEAD), file.pageCount()) : needed;
    const bytes = Math.min(end * PAGE_BYTES, file.dataEnd) - first * PAGE_BYTES;
    if (this.#buffer.length < bytes) this.#buffer = new Uint8Array(Math.max(bytes, 2 * this.#buffer.length));
    this.#file = undefined;
    if (this.#cache.readRange(file.number, first * PAGE_BYTES, this.#buffer.subarray(0, bytes)) < bytes)
      return;
    this.#file = file;
    this.#first = first;
    this.#end = end;
  }
}
