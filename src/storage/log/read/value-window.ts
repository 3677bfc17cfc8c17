// Sequential value reader, used by backups. Values that are read in write order come from a private read buffer (the
// window), which is filled and verified one long range at a time. Values that are not durable yet, and values in runs
// (which are in key order), are read through the block cache instead. Unverified bytes are never returned.
import type { FileNumber, ValueReader } from "../../../core/mvcc/contract.ts";
import type { BlockCache } from "../files/block-cache.ts";
import { PAGE_BYTES } from "../files/format.ts";

/** Size of the read buffer (window), a multiple of the page size. A larger buffer would not fit in the CPU's cache. */
export const WINDOW_BYTES = 128 << 10;
/** Marks a destination buffer that is not in the copy area. */
const OUTSIDE = -1;

export class ValueWindow implements ValueReader {
  readonly #cache: BlockCache;
  /** The copy area holds the window and the usual destinations, so that a copy needs no view of its source. */
  readonly #area: Uint8Array;
  /** Offset of the window in the copy area. */
  readonly #at: number;
  readonly #window: Uint8Array;
  readonly #memory: ArrayBufferLike;
  /** The window holds the bytes [from, to) of this file. */
  #file = -1;
  #from = 0;
  #to = 0;
  /**
   * The last destination buffer and its offset in the copy area. Cached, because reading a view's `buffer`
   * costs as much as the copy itself.
   */
  #into: Uint8Array | undefined;
  #intoAt = OUTSIDE;
  /** The position of the last value that was not in the window. */
  #missedFile = -1;
  #missedAt = 0;

  constructor(cache: BlockCache, area: Uint8Array, at: number) {
    this.#cache = cache;
    this.#area = area;
    this.#at = at;
    this.#memory = area.buffer;
    this.#window = area.subarray(at, at + WINDOW_BYTES);
  }

  readValue(file: FileNumber, offset: number, length: number): Uint8Array {
    return this.#cache.readValue(file, offset, length);
  }

  copyValue(file: FileNumber, offset: number, length: number, into: Uint8Array, at: number): void {
    if (into !== this.#into) this.#setDestination(into);
    const inside = file === this.#file && offset >= this.#from && offset + length <= this.#to;
    if ((!inside && !this.#moveTo(file, offset, length)) || this.#intoAt === OUTSIDE) {
      this.#cache.copyValue(file, offset, length, into, at);
      return;
    }
    const from = this.#at + offset - this.#from;
    this.#area.copyWithin(this.#intoAt + at, from, from + length);
  }

  #setDestination(into: Uint8Array): void {
    this.#into = into;
    this.#intoAt = into.buffer === this.#memory ? into.byteOffset : OUTSIDE;
  }

  /**
   * Moves the read window to the value, and returns true if the window now contains the value. The window moves only
   * for sequential access, because a single value is not worth reading a long range.
   */
  #moveTo(file: FileNumber, offset: number, length: number): boolean {
    const step = offset - this.#missedAt;
    const onward = file === this.#missedFile && step >= 0 && step <= WINDOW_BYTES;
    this.#missedFile = file;
    this.#missedAt = offset;
    if (!onward || length > WINDOW_BYTES / 2) return false;
    const from = offset - (offset % PAGE_BYTES);
    this.#file = -1;
    const read = this.#cache.readRange(file, from, this.#window);
    if (read === 0) return false;
    this.#file = file;
    this.#from = from;
    this.#to = from + read;
    return offset + length <= this.#to;
  }
}
