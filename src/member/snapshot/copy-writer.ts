// Writes the current state in the format of copy-format.ts, chunk by chunk, while writes continue. The copy starts with
// a checkpoint, which blocks compaction and the last step of reclaim. The files that the checkpoint refers to are
// pinned until everything is sent.

import { concatBytes } from "../../base/bytes.ts";
import { ColdDataError } from "../../base/cold-data.ts";
import type { Steps } from "../../base/pace.ts";
import type { Checkpoint } from "../../core/mvcc/checkpoint.ts";
import { CheckpointLocations } from "../../core/mvcc/checkpoint-locations.ts";
import type { FileNumber } from "../../core/mvcc/contract.ts";
import type { Digest } from "../../ports/digest.ts";
import type { BlockCache } from "../../storage/log/files/block-cache.ts";
import { PAGE_BYTES, putU64 } from "../../storage/log/files/format.ts";
import { PAGES_PER_BLOCK as BLOCK_PAGES } from "../../storage/log/files/log-file.ts";
import { LivePages } from "../../storage/log/read/live-pages.ts";
import { encodeTables } from "../checkpoint/tables.ts";
import type { Replica } from "../replica.ts";
import {
  FILE_BYTES,
  INDEX_BYTES,
  MAGIC,
  PAGES_MAX,
  pagesAt,
  RECORD_HEAD_BYTES,
  RecordKind,
  sealRecord,
} from "./copy-format.ts";

/** Size of a chunk of pages, which holds at least one record. A block may need a larger chunk. */
const CHUNK_BYTES = 320 << 10;
const PAGES_RECORD_BYTES: number = RECORD_HEAD_BYTES + pagesAt(PAGES_MAX) + PAGES_MAX * PAGE_BYTES;
/**
 * How many chunks of pages follow each block of keys. Blocks load the receiver's CPU, and pages load its disk. With
 * this ratio, both finish at about the same time for values of typical size.
 */
const PAGES_PER_BLOCK = 6;
/** A cold copy reads this many pieces of up to 64 KiB at a time. */
const PIECES_AHEAD = 64;
/** Two alternating buffers, because the previous chunk may still be in transit. */
const CHUNKS = 2;

type Host = Pick<Replica, "applyContext" | "engine" | "log" | "store">;

export class CopyWriter {
  readonly form = "copy";
  /** Not known in advance. */
  readonly bytesTotal = undefined;
  readonly #digest: Digest;
  readonly #verifies: boolean;
  readonly #values: BlockCache;
  readonly #checkpoint: Checkpoint;
  readonly #unpin: () => void;
  readonly #locations = new CheckpointLocations();
  readonly #pages = new LivePages();
  readonly #sums = new Uint32Array(PAGES_MAX);
  readonly #chunks: Uint8Array[] = Array.from({ length: CHUNKS }, () => new Uint8Array(CHUNK_BYTES));
  #turn = 0;
  readonly #index = new Uint8Array(INDEX_BYTES);
  #encoding: Steps<Uint8Array> | undefined;
  /** Defined from the end of `plan` until the tables are sent. */
  #tables: Uint8Array | undefined;
  /** Files whose pages remain to be sent; undefined while there are rows to send. */
  #files: FileNumber[] | undefined;
  /** Chunks of pages to send before the next block. */
  #pagesDue = 0;
  /** The file whose pages are being sent, the next page, and the end of the file in this copy. */
  #file: FileNumber | undefined;
  #page = 0;
  #end = 0;
  #released = false;

  /**
   * The receiver checks every page. After it has rejected a copy, the sender sets `verifies` for the next one, so that
   * a corrupt page is detected here and reported with its file name.
   */
  constructor({ store, log, engine, applyContext }: Host, digest: Digest, verifies = false) {
    this.#digest = digest;
    this.#verifies = verifies;
    putU64(this.#index, 0, engine.appliedIndex);
    this.#encoding = encodeTables(applyContext);
    this.#checkpoint = store.checkpoint();
    this.#unpin = log.pin();
    this.#values = log.values;
  }

  /** Encodes a slice of the tables. Returns true when they are complete. */
  plan(): boolean {
    const result = this.#encoding?.next();
    if (result?.done === true) {
      this.#tables = concatBytes([this.#index, result.value]);
      this.#encoding = undefined;
    }
    return this.#encoding === undefined;
  }

  /**
   * Returns the next chunk, which is valid until the call after the next; undefined at the end. After a ColdDataError, it
   * can be called again.
   */
  next(): Uint8Array | undefined {
    while (!this.plan());
    const chunk = this.#nextChunk();
    this.#turn = (this.#turn + 1) % CHUNKS;
    return chunk;
  }

  #nextChunk(): Uint8Array | undefined {
    if (this.#tables !== undefined) return this.#first(this.#tables);
    if (this.#pagesDue > 0) {
      this.#pagesDue--;
      return this.#pagesChunk() ?? this.#blockChunk();
    }
    const block = this.#blockChunk();
    if (this.#locations.complete) this.#pagesDue = PAGES_PER_BLOCK;
    return block ?? this.#pagesChunk();
  }

  release(): void {
    if (this.#released) return;
    this.#released = true;
    this.#checkpoint.cancel();
    this.#unpin();
  }

  #first(tables: Uint8Array): Uint8Array {
    this.#tables = undefined;
    const chunk = new Uint8Array(MAGIC.length + RECORD_HEAD_BYTES + tables.length);
    chunk.set(MAGIC);
    chunk.set(tables, MAGIC.length + RECORD_HEAD_BYTES);
    sealRecord(this.#digest, chunk.subarray(MAGIC.length), RecordKind.Tables, tables.length);
    return chunk;
  }

  #blockChunk(): Uint8Array | undefined {
    const block = this.#checkpoint.next();
    if (block === undefined) return undefined;
    this.#locations.visit(block, (file, offset, length) => this.#pages.add(file, offset, length));
    const size = RECORD_HEAD_BYTES + block.length;
    let chunk = this.#chunks[this.#turn]!;
    if (chunk.length < size) {
      chunk = new Uint8Array(size);
      this.#chunks[this.#turn] = chunk;
    }
    chunk.set(block, RECORD_HEAD_BYTES);
    sealRecord(this.#digest, chunk, RecordKind.Block, block.length);
    return chunk.subarray(0, size);
  }

  /** Writes as many records as fit. */
  #pagesChunk(): Uint8Array | undefined {
    const chunk = this.#chunks[this.#turn]!;
    this.#files ??= this.#pages.files;
    const files = this.#files;
    let used = 0;
    while (used + PAGES_RECORD_BYTES <= chunk.length) {
      if (this.#file === undefined) {
        const file = files.shift();
        if (file === undefined) break;
        used += this.#beginFile(file, chunk.subarray(used));
        // The loop has checked that a record fits: pages follow in this chunk or in the next one.
        continue;
      }
      try {
        used += this.#pagesRecord(this.#file, chunk.subarray(used));
      } catch (error) {
        if (!(error instanceof ColdDataError)) throw error;
        if (used > 0) break;
        throw this.#withNextPages(error, this.#file);
      }
    }
    return used === 0 ? undefined : chunk.subarray(0, used);
  }

  /** Adds the live pages that follow, in the pieces in which a cold cache returns them: up to the end of each block. */
  #withNextPages(cold: ColdDataError, file: FileNumber): ColdDataError {
    for (let page = this.#page, left = PIECES_AHEAD; page !== -1 && left > 0; left--) {
      const blockEnd = page - (page % BLOCK_PAGES) + BLOCK_PAGES;
      const stop = Math.min(this.#pages.endOf(file, page, PAGES_MAX), blockEnd);
      cold.add(file, page * PAGE_BYTES, Math.min(stop * PAGE_BYTES, this.#end) - page * PAGE_BYTES);
      page = this.#pages.next(file, stop);
    }
    return cold;
  }

  #beginFile(file: FileNumber, into: Uint8Array): number {
    this.#file = file;
    this.#page = this.#pages.next(file, 0);
    this.#end = Math.min(this.#pages.bytesOf(file), this.#values.endOf(file));
    putU64(into, RECORD_HEAD_BYTES, file);
    putU64(into, RECORD_HEAD_BYTES + 8, this.#end);
    sealRecord(this.#digest, into, RecordKind.File, FILE_BYTES);
    return RECORD_HEAD_BYTES + FILE_BYTES;
  }

  #pagesRecord(file: FileNumber, into: Uint8Array): number {
    const position = this.#page * PAGE_BYTES;
    const stop = this.#pages.endOf(file, this.#page, PAGES_MAX);
    const at = pagesAt(stop - this.#page);
    const wanted = Math.min(stop * PAGE_BYTES, this.#end) - position;
    const bodyAt = RECORD_HEAD_BYTES + at;
    const room = into.subarray(bodyAt, bodyAt + wanted);
    const bytes = this.#values.readPages(file, position, room, this.#sums, this.#verifies);
    const count = Math.ceil(bytes / PAGE_BYTES);
    // A read stops short at the first byte that is not yet durable. The remaining pages follow in another record.
    const shift = at - pagesAt(count);
    if (shift > 0) into.copyWithin(bodyAt - shift, bodyAt, bodyAt + bytes);
    const length = pagesAt(count) + bytes;
    const head = new DataView(into.buffer, into.byteOffset + RECORD_HEAD_BYTES, pagesAt(count));
    putU64(into, RECORD_HEAD_BYTES, position);
    head.setUint32(pagesAt(count) - 4, 0, true);
    for (let i = 0; i < count; i++) head.setUint32(8 + i * 4, this.#sums[i]!, true);
    sealRecord(this.#digest, into, RecordKind.Pages, length);
    const next = this.#pages.next(file, this.#page + count);
    if (next === -1) this.#file = undefined;
    this.#page = next;
    return RECORD_HEAD_BYTES + length;
  }
}
