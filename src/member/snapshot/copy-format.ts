// The format of copies: a member's state as one Cairn member sends it to another, instead of an etcd
// database file. It contains a checkpoint, which the receiver keeps as it is, and those pages of the log's
// files that contain the checkpoint's values. Values keep their positions and only file numbers change, so
// nothing has to be looked up or moved. A body starts with MAGIC, followed by records: [checksum of the
// rest][bytes of the payload][kind][0] as little-endian words, then the payload.
//
//   Tables  once, first: the applied index (uint64), and the small tables of the checkpoint
//   Block   a block of mvcc's checkpoint, in order
//   File    after the last rows, between blocks of keys: number (uint64) of a file with values, and the end
//           of its last page in this copy (uint64)
//   Pages   of that file: position (uint64), a checksum (uint32) for each page, zeros up to a multiple of
//           eight bytes, and the pages. All are whole except the file's last one. The record's checksum does
//           not cover the pages, so that no byte is summed twice
//
// Pages without values are omitted. A copy is complete when every value that its blocks name has arrived.
import { latin1ToBytes } from "../../base/bytes.ts";
import { FormatError } from "../../base/format-error.ts";
import type { Digest } from "../../ports/digest.ts";
import { PAGE_BYTES } from "../../storage/log/files/format.ts";

/** The applied index, before the small tables. */
export const INDEX_BYTES = 8;
/**
 * Version of this format, which members announce to each other (CairnTraits). If their versions differ, they send a
 * database file instead.
 */
export const COPY_FORMAT = 6;
/** Cannot be confused with a database file, which starts with zero (the number of its first page). */
export const MAGIC = latin1ToBytes(`cairn copy ${String(COPY_FORMAT).padStart(5, "0")}`);
export const RecordKind = { Tables: 1, Block: 2, File: 3, Pages: 4 } as const;
export const RECORD_HEAD_BYTES = 16;
export const FILE_BYTES = 16;
/** Pages in one record. */
export const PAGES_MAX = 64;
/** The maximum payload size; blocks are smaller. */
const PAYLOAD_BYTES_MAX = 1 << 28;
const FIRST_BYTES = 1 << 20;

/** Offset of the pages in the payload of a record with `count` pages. */
export function pagesAt(count: number): number {
  return 8 + ((count * 4 + 7) & ~7);
}

/**
 * Returns the number of pages in a payload of this length, or 0 if the length is invalid. The last page may be short.
 */
export function pageCount(bytes: number): number {
  let count = Math.max(0, Math.floor((bytes - 8) / (PAGE_BYTES + 4)));
  while (bytes - pagesAt(count) > count * PAGE_BYTES) count++;
  return bytes - pagesAt(count) > (count - 1) * PAGE_BYTES ? count : 0;
}

/** Number of payload bytes that the record's checksum covers. */
function summedBytes(kind: number, length: number): number {
  return kind === RecordKind.Pages ? Math.min(length, pagesAt(pageCount(length))) : length;
}

/** Writes the header of a record whose payload of `length` bytes is already in place. */
export function sealRecord({ crc32 }: Digest, bytes: Uint8Array, kind: number, length: number): void {
  const head = new DataView(bytes.buffer, bytes.byteOffset, RECORD_HEAD_BYTES);
  head.setUint32(4, length, true);
  head.setUint32(8, kind, true);
  head.setUint32(12, 0, true);
  head.setUint32(0, crc32(bytes.subarray(4, RECORD_HEAD_BYTES + summedBytes(kind, length))), true);
}

/** Receives a complete record. */
export type RecordHandler = (kind: number, payload: Uint8Array) => void;

/** Splits a body into records. Needs as much memory as the largest record so far. */
export class RecordReader {
  readonly #digest: Digest;
  /** The buffer, which starts with the incomplete record. */
  #bytes = new Uint8Array(FIRST_BYTES);
  #view = new DataView(this.#bytes.buffer);
  #used = 0;
  /** Position of `#bytes` in the body. */
  #offset = MAGIC.length;

  constructor(digest: Digest) {
    this.#digest = digest;
  }

  /** Position of the current record in the body. */
  get offset(): number {
    return this.#offset;
  }

  /** The number of buffered bytes of an incomplete record. */
  get rest(): number {
    return this.#used;
  }

  /**
   * Reads `chunk` from `from` up to the end of a record, and returns the number of bytes read. Calls `take` when the
   * record is complete. The payload is valid only during that call. It is aligned to eight bytes and may be modified,
   * except for a Pages payload, which may point into `chunk`.
   */
  push(chunk: Uint8Array, from: number, take: RecordHandler): number {
    const pages = this.#used === 0 ? this.#wholePages(chunk, from) : 0;
    if (pages > 0) {
      this.#give(chunk.subarray(from, from + pages), take);
      return pages;
    }
    const need = this.#used < RECORD_HEAD_BYTES ? RECORD_HEAD_BYTES : this.#size(this.#view);
    const count = Math.min(need - this.#used, chunk.length - from);
    this.#reserve(this.#used + count);
    this.#bytes.set(chunk.subarray(from, from + count), this.#used);
    this.#used += count;
    if (this.#used < RECORD_HEAD_BYTES || this.#used < this.#size(this.#view)) return count;
    const record = this.#bytes.subarray(0, this.#used);
    this.#used = 0;
    this.#give(record, take);
    return count;
  }

  /**
   * If a complete Pages record starts at `from`, returns its length, so that it need not be copied. Otherwise returns
   * 0.
   */
  #wholePages(chunk: Uint8Array, from: number): number {
    const left = chunk.length - from;
    if (left < RECORD_HEAD_BYTES) return 0;
    const view = new DataView(chunk.buffer, chunk.byteOffset + from, RECORD_HEAD_BYTES);
    if (view.getUint32(8, true) !== RecordKind.Pages) return 0;
    const size = this.#size(view);
    return size <= left ? size : 0;
  }

  #size(view: DataView): number {
    const length = view.getUint32(4, true);
    if (length > PAYLOAD_BYTES_MAX) throw new FormatError(this.#offset, "a record is too large");
    return RECORD_HEAD_BYTES + length;
  }

  #give(record: Uint8Array, take: RecordHandler): void {
    const head = new DataView(record.buffer, record.byteOffset, RECORD_HEAD_BYTES);
    const length = head.getUint32(4, true);
    const kind = head.getUint32(8, true);
    const summed = record.subarray(4, RECORD_HEAD_BYTES + summedBytes(kind, length));
    if (this.#digest.crc32(summed) !== head.getUint32(0, true))
      throw new FormatError(this.#offset, "the checksum of a record does not match");
    take(kind, record.subarray(RECORD_HEAD_BYTES, RECORD_HEAD_BYTES + length));
    this.#offset += record.length;
  }

  #reserve(bytes: number): void {
    if (bytes <= this.#bytes.length) return;
    const grown = new Uint8Array(Math.max(bytes, 2 * this.#bytes.length));
    grown.set(this.#bytes.subarray(0, this.#used));
    this.#bytes = grown;
    this.#view = new DataView(grown.buffer);
  }
}
