// Appends records to the log. Records are staged in cache blocks at their final position, then written and flushed
// together (group commit). `done` is called when the records are durable. It is never called after a failed flush,
// because it is then unknown which bytes reached the disk.
import { assert } from "../../../base/assert.ts";
import type { Index } from "../../../base/brand.ts";
import { EMPTY } from "../../../base/bytes.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Digest } from "../../../ports/digest.ts";
import type { Entry, EntryLocation, HardState, Identity, LogWriter } from "../contract.ts";
import { isDiskErrorCode } from "../errors.ts";
import type { BlockCache } from "../files/block-cache.ts";
import type { EntryTable } from "../files/entry-table.ts";
import {
  END_BYTE,
  ENTRY_DATA_OFFSET,
  ENTRY_OVERHEAD_BYTES,
  encodeHeader,
  encodeSeal,
  encodeTrailer,
  FRAME_BYTES,
  HARD_STATE_BYTES,
  HEADER_BYTES,
  METADATA_BYTES,
  PAGE_BYTES,
  placeSeed,
  putBig,
  putFrame,
  putU32,
  putU64,
  RecordKind,
  SEAL_HEAD_BYTES,
  SEGMENT_MAGIC,
  TRAILER_BYTES,
} from "../files/format.ts";
import { BLOCK_BYTES, BLOCK_SHIFT, type LogFile, PAGES_PER_BLOCK } from "../files/log-file.ts";
import type { FlushMark } from "./flush-mark.ts";
import type { FlushPace } from "./flush-pace.ts";
import { chunksOf, completeBlocks, type FlushPart, flushInSteps, wholePagesOf } from "./flush-part.ts";
import type { HeadMarks } from "./head-mark.ts";
import { spareOffset } from "./spare-segments.ts";

const BLOCK_MASK = BLOCK_BYTES - 1;
const END_RECORD: Uint8Array = Uint8Array.of(END_BYTE);

export type AppenderOptions = {
  readonly digest: Digest;
  readonly clock: Clock;
  readonly cache: BlockCache;
  readonly table: EntryTable;
  readonly mark: FlushMark;
  readonly heads: HeadMarks;
  readonly pace: FlushPace;
  /** Returns the next segment, or undefined if none is ready. The current segment then grows beyond its allocation. */
  readonly takeSpare: () => LogFile | undefined;
  /** True while a background job writes much data: a flush could then block the main thread for long. */
  readonly isDeviceBusy: () => boolean;
  /** Called after flushes while the current segment is past its `spareOffset`, so that the next segment is prepared. */
  readonly wantSpare: () => void;
  /** Called when a segment is full, flushed and sealed. */
  readonly onSealed: (file: LogFile, bytesOnDisk: number) => void;
  /** Called when the disk is full: frees the reserve or waits. Resolves when the write can be retried. */
  readonly onNoSpace: () => Promise<void>;
  readonly onFatal: (error: Error) => void;
};

export type LogPosition = { readonly file: LogFile; readonly position: number };

export class Appender implements LogWriter {
  readonly #options: AppenderOptions;
  readonly #digest: Digest;
  readonly #scratch = new Uint8Array(128);
  #file: LogFile;
  #identity: Identity | undefined;
  #hardState: HardState | undefined;
  /** Offset of the next record in the current file. */
  #position: number;
  /** Offset at which the next flush starts. */
  #issued: number;
  #buffer: Uint8Array = EMPTY;
  /** Cache slots of the current file's pinned blocks, starting with the block that contains offset #issued. */
  #slots: number[] = [];
  #safe: LogPosition;
  /** How far `appendAndWrite` has written; undefined if it was never called. */
  #written: LogPosition | undefined;
  /** Staged for the next flush: the last bytes of full segments, and parts for which the disk had no space. */
  #stagedParts: FlushPart[] = [];
  #flushing = false;
  /**
   * Parts of the running asynchronous flush, and parts that flushSync wrote meanwhile. Their blocks stay
   * pinned until the asynchronous flush ends.
   */
  #inFlight: FlushPart[] = [];
  #behind: FlushPart[] = [];
  #failed = false;
  #waiting: (() => void)[] = [];
  /** Whether the next asynchronous flush, and the running one, have the file to themselves. */
  #isNextAlone = false;
  #isAlone = false;
  #spareOffset: number;
  #stagedBytes = 0;
  #appendedBytes = 0;
  writtenMillis = 0;
  /** Set when a flush finds that the path no longer leads to its segment. Its reader resets it. */
  hasLostName = false;

  /** Continues `file` at its dataEnd. */
  constructor(
    options: AppenderOptions,
    file: LogFile,
    identity: Identity | undefined,
    hardState: HardState | undefined,
  ) {
    this.#options = options;
    this.#digest = options.digest;
    this.#file = file;
    this.#spareOffset = identity === undefined ? 0 : spareOffset(identity.memberId, file);
    this.#identity = identity;
    this.#hardState = hardState;
    this.#position = Math.max(file.dataEnd, HEADER_BYTES);
    this.#issued = this.#position;
    this.#safe = { file, position: this.#position };
    this.#openBlock(true);
  }

  /** Everything before this position is durable. */
  get safe(): LogPosition {
    return this.#safe;
  }

  /** The position after the last staged record. */
  get end(): LogPosition {
    return { file: this.#file, position: this.#position };
  }

  get file(): LogFile {
    return this.#file;
  }

  get identity(): Identity | undefined {
    return this.#identity;
  }

  get hardState(): HardState | undefined {
    return this.#hardState;
  }

  get flushing(): boolean {
    return this.#flushing;
  }

  get failed(): boolean {
    return this.#failed;
  }

  get prefersSync(): boolean {
    // Beyond the allocation a write may fail with ENOSPC, and only the asynchronous path can delete the
    // reserve and retry.
    return (
      !this.#flushing &&
      !this.#options.isDeviceBusy() &&
      this.#options.pace.prefersInline(this.#stagedBytes) &&
      this.#position <= this.#file.allocatedBytes
    );
  }

  /** Bytes staged since the log was opened. */
  get appendedBytes(): number {
    return this.#appendedBytes;
  }

  /** Writes the identity at the start of an empty segment. `previous` is the segment before it (0 = none). */
  begin(identity: Identity, previous: number): void {
    assert(this.#identity === undefined, "begin() is called only once");
    this.#identity = identity;
    this.#stageHead(previous);
  }

  append(entries: readonly Entry[], hardState: HardState | undefined): void {
    assert(this.#identity !== undefined, "begin() is called before append()");
    for (let i = 0; i < entries.length; i++) this.#stageEntry(entries[i]!);
    if (hardState !== undefined) {
      this.#hardState = hardState;
      this.#stageHardState(hardState);
    }
  }

  appendAndWrite(entries: readonly Entry[], hardState: HardState | undefined): void {
    this.#written ??= this.#safe;
    this.append(entries, hardState);
    if (this.#failed) return;
    const staged = {
      file: this.#file,
      from: this.#issued,
      to: this.#position,
      slots: this.#slots,
      sealed: false,
    };
    try {
      for (const part of this.#inFlight) if (!this.#writeEarly(part)) return;
      for (const part of this.#stagedParts) if (!this.#writeEarly(part)) return;
      this.#writeEarly(staged);
    } catch (error) {
      this.#fail(error);
      throw error;
    }
  }

  /** Writes what is new in a part, before its flush. Returns false if the disk is full, which that flush handles. */
  #writeEarly(part: FlushPart): boolean {
    const { file, to } = part;
    const written = this.#written!;
    const from = file === written.file ? Math.max(part.from, written.position) : part.from;
    if (file.number < written.file.number || from >= to) return true;
    try {
      file.disk.writeSync(chunksOf(part, this.#options.cache, from), from);
    } catch (error) {
      if (isDiskErrorCode(error, "ENOSPC")) return false;
      throw error;
    }
    // Recovery takes a torn segment for damage if the next one has records.
    if (part.sealed) file.disk.fsyncBlocking();
    this.#written = { file, position: to };
    return true;
  }

  /**
   * A new record asserts that everything before this offset was durable when the record was written. A record that is
   * written early does not wait for the running flush, so it must not count on that flush.
   */
  get #batch(): number {
    if (this.#written === undefined) return this.#issued;
    return this.#safe.file === this.#file ? this.#safe.position : HEADER_BYTES;
  }

  locationOf(index: Index): EntryLocation {
    const table = this.#options.table;
    return { file: table.fileOf(index) as FileNumber, offset: table.offsetOf(index) };
  }

  /**
   * Seals the current segment if the next one is ready. `badPages` were already damaged when their checksums were
   * computed, so the seal gets checksums that do not match them.
   */
  rotate(badPages: Iterable<number> = []): boolean {
    if (this.#position === HEADER_BYTES) return false;
    const next = this.#options.takeSpare();
    if (next === undefined) return false;
    this.#seal(next, badPages);
    return true;
  }

  /**
   * May run during an asynchronous flush (which a checkpoint can start). That flush's bytes are then first rewritten in
   * place and fsynced, because the `batch` field of the new records asserts that everything before them is durable.
   */
  flushSync(): void {
    this.#flushSync(false);
  }

  tryFlushSync(): boolean {
    return this.#flushSync(true);
  }

  #flushSync(mayDefer: boolean): boolean {
    if (this.#failed) return true;
    assert(
      !this.#isAlone,
      "no record is written while the zeros behind a running flush may still overwrite it",
    );
    const started = this.#options.clock.now();
    const parts = this.#issue();
    if (parts.length === 0 && !this.#flushing) return true;
    try {
      this.writtenMillis = 0;
      let isWritten = true;
      // Zeros behind the running flush would overwrite the records of an earlier synchronous one.
      for (const part of this.#inFlight) isWritten &&= this.#writeSync(part, chunksOf, mayDefer);
      for (const part of parts) isWritten &&= this.#writeSync(part, wholePagesOf, mayDefer);
      if (!isWritten) {
        this.#stagedParts = parts;
        return false;
      }
    } catch (error) {
      this.#fail(error);
      throw error;
    }
    this.#noteSafe([...this.#inFlight, ...parts], { file: this.#file, position: this.#issued });
    this.#options.mark.writeNewestSync();
    if (this.#flushing) {
      this.#behind.push(...parts);
      return true;
    }
    this.#options.pace.noteInline(this.#options.clock.now() - started);
    this.#finish(parts);
    return true;
  }

  /** Only a write may be deferred for lack of space. After a failed fsync it is unknown what the disk has. */
  #writeSync(part: FlushPart, bytesOf: typeof wholePagesOf, mayDefer: boolean): boolean {
    const started = this.#options.clock.now();
    try {
      part.file.disk.writeSync(bytesOf(part, this.#options.cache), part.from);
      this.#options.heads.writeSync(part);
    } catch (error) {
      if (mayDefer && isDiskErrorCode(error, "ENOSPC")) return false;
      throw error;
    }
    this.writtenMillis += this.#options.clock.now() - started;
    part.file.disk.fsyncBlocking();
    if (part.file.disk.nameSync() !== "kept") this.hasLostName = true;
    return true;
  }

  flush(done: () => void, isAlone = false): void {
    if (this.#failed) return;
    this.#isNextAlone ||= isAlone;
    this.#waiting.push(done);
    if (!this.#flushing) void this.#run();
  }

  async #run(): Promise<void> {
    this.#flushing = true;
    [this.#isAlone, this.#isNextAlone] = [this.#isNextAlone, false];
    const waiting = this.#waiting;
    this.#waiting = [];
    const started = this.#options.clock.now();
    const parts = this.#issue();
    const end = { file: this.#file, position: this.#issued };
    const bytes = this.#stagedBytes;
    this.#inFlight = parts;
    try {
      // `done` must not run before flush() has returned, even when there is nothing to write.
      if (parts.length === 0) await Promise.resolve();
      let writtenMillis = 0;
      for (const part of parts) writtenMillis += await this.#flushPart(part, part === parts.at(-1));
      this.writtenMillis = writtenMillis;
    } catch (error) {
      this.#fail(error);
      return;
    }
    this.#isAlone = false;
    this.#noteSafe(parts, end);
    const behind = this.#behind;
    // This flush may have replaced the marks of a synchronous flush that has overtaken it.
    if (behind.length > 0) {
      this.#options.heads.renew(behind);
      this.#options.mark.writeNewestSync();
    }
    this.#inFlight = [];
    this.#behind = [];
    if (parts.length > 0) this.#options.pace.notePooled(this.#options.clock.now() - started, bytes);
    this.#finish([...parts, ...behind]);
    this.#flushing = false;
    if (this.#waiting.length > 0) void this.#run();
    try {
      for (const done of waiting) done();
    } catch (error) {
      // The callbacks apply the durable entries, which reads the disk. A read error there is as fatal as a
      // write error.
      this.#fail(error);
    }
  }

  /**
   * Makes one part of a flush durable, and returns the time of its write. Retries while the disk is full. ENOSPC occurs beyond the segment's allocation, or
   * anywhere on a copy-on-write file system, and deleting the reserve file then frees space. Once the reserve is used up,
   * nothing is acknowledged until there is space. Retrying is safe, because no fsync of these bytes has failed.
   */
  async #flushPart(part: FlushPart, isLast: boolean): Promise<number> {
    const { cache, clock, heads, mark: flushMark, onNoSpace } = this.#options;
    const chunks = (this.#isAlone ? wholePagesOf : chunksOf)(part, cache);
    for (;;) {
      const { disk, number } = part.file;
      const head = heads.headerFor(part);
      const mark = isLast ? flushMark.newestAfter(number, part.to) : undefined;
      const flush = { chunks, position: part.from, head, mark };
      const { writeMillis, isNamed, failure } = await (disk.flushAtOnce?.(flush) ??
        flushInSteps(disk, flush, clock));
      if (failure === undefined || failure.step === "mark") {
        if (mark !== undefined) flushMark.written(failure?.error);
        if (!isNamed) this.hasLostName = true;
        return writeMillis;
      }
      if (failure.step === "sync" || !isDiskErrorCode(failure.error, "ENOSPC")) throw failure.error;
      await onNoSpace();
    }
  }

  #fail(error: unknown): void {
    this.#failed = true;
    this.#options.onFatal(error instanceof Error ? error : new Error(String(error)));
  }

  #noteSafe(parts: readonly FlushPart[], end: LogPosition): void {
    for (const { file, sealed, to } of parts) if (sealed) file.sealedBytes = to;
    // An asynchronous flush may complete after a later flushSync, which has already advanced the durable position.
    if (end.file.number < this.#safe.file.number) return;
    if (end.file === this.#safe.file && end.position < this.#safe.position) return;
    this.#safe = end;
    this.#options.mark.flushed(end.file.number, end.position);
  }

  /** Takes all staged records for a flush. */
  #issue(): FlushPart[] {
    const parts = this.#stagedParts;
    this.#stagedParts = [];
    if (this.#position > this.#issued) {
      parts.push({
        file: this.#file,
        from: this.#issued,
        to: this.#position,
        slots: this.#slots.slice(),
        sealed: false,
      });
      // The flush unpins the complete blocks. The last, partial block stays pinned for further records.
      this.#slots.splice(0, (this.#position >>> BLOCK_SHIFT) - (this.#issued >>> BLOCK_SHIFT));
      this.#issued = this.#position;
    }
    return parts;
  }

  #finish(parts: readonly FlushPart[]): void {
    for (const part of parts) {
      const complete = completeBlocks(part);
      for (let i = 0; i < complete; i++) this.#options.cache.unpin(part.slots[i]!);
      this.#stagedBytes -= part.to - part.from;
      part.file.diskBytes = Math.max(part.file.diskBytes, part.to);
      if (!part.sealed) continue;
      part.file.steadyHeader = undefined;
      this.#options.onSealed(part.file, part.to);
    }
    if (this.#position > this.#spareOffset) this.#options.wantSpare();
  }

  #stageEntry(entry: Entry): void {
    const length = entry.data.length;
    const need = ENTRY_OVERHEAD_BYTES + length;
    this.#makeRoom(need);
    const offset = this.#position;
    const at = offset & BLOCK_MASK;
    const file = this.#file;
    if (at + need < BLOCK_BYTES) {
      const buffer = this.#buffer;
      const seed = placeSeed(file.number, offset);
      putFrame(buffer, at, seed, need - FRAME_BYTES, this.#batch, RecordKind.Entry);
      buffer[at + 17] = entry.type;
      putU64(buffer, at + 18, entry.term);
      putU64(buffer, at + 26, entry.index);
      buffer.set(entry.data, at + ENTRY_DATA_OFFSET);
      buffer[at + need - 1] = END_BYTE;
      putU32(buffer, at, this.#digest.crc32(buffer.subarray(at + 4, at + need), seed));
      this.#position = offset + need;
      this.#stagedBytes += need;
      this.#appendedBytes += need;
      file.dataEnd = this.#position;
    } else {
      const head = this.#scratch;
      head[17] = entry.type;
      putU64(head, 18, entry.term);
      putU64(head, 26, entry.index);
      this.#stageRecord(RecordKind.Entry, ENTRY_DATA_OFFSET, entry.data);
    }
    if (file.firstIndex === 0) file.firstIndex = entry.index;
    if (entry.index > file.lastIndex) file.lastIndex = entry.index;
    this.#options.table.put(
      entry.index,
      entry.term,
      entry.type,
      file.number,
      offset + ENTRY_DATA_OFFSET,
      length,
    );
  }

  #stageHardState(state: HardState): void {
    this.#makeRoom(FRAME_BYTES + HARD_STATE_BYTES + 1);
    putU64(this.#scratch, FRAME_BYTES, state.term);
    putBig(this.#scratch, FRAME_BYTES + 8, state.vote);
    putU64(this.#scratch, FRAME_BYTES + 16, state.commit);
    this.#stageRecord(RecordKind.HardState, FRAME_BYTES + HARD_STATE_BYTES, EMPTY);
  }

  /**
   * Writes identity, previous segment and hard state at the start of each segment, so that older segments
   * can be deleted.
   */
  #stageHead(previous: number): void {
    const identity = this.#identity!;
    this.#spareOffset = spareOffset(identity.memberId, this.#file);
    putBig(this.#scratch, FRAME_BYTES, identity.memberId);
    putBig(this.#scratch, FRAME_BYTES + 8, identity.clusterId);
    putU64(this.#scratch, FRAME_BYTES + 16, previous);
    putU64(this.#scratch, FRAME_BYTES + 24, this.#options.table.lastIndex + 1);
    this.#stageRecord(RecordKind.Metadata, FRAME_BYTES + METADATA_BYTES, this.#options.heads.padding());
    if (this.#hardState !== undefined) this.#stageHardState(this.#hardState);
  }

  /**
   * Writes a record that consists of the first `headBytes` of #scratch and `data`. It may span several
   * blocks.
   */
  #stageRecord(kind: RecordKind, headBytes: number, data: Uint8Array): void {
    const head = this.#scratch;
    const seed = placeSeed(this.#file.number, this.#position);
    putFrame(head, 0, seed, headBytes - FRAME_BYTES + data.length + 1, this.#batch, kind);
    let crc = this.#digest.crc32(head.subarray(4, headBytes), seed);
    if (data.length > 0) crc = this.#digest.crc32(data, crc);
    putU32(head, 0, this.#digest.crc32(END_RECORD, crc));
    this.#put(head.subarray(0, headBytes));
    this.#put(data);
    this.#put(END_RECORD);
    if (kind !== RecordKind.Seal) this.#file.dataEnd = this.#position;
  }

  #put(bytes: Uint8Array): void {
    this.#stagedBytes += bytes.length;
    this.#appendedBytes += bytes.length;
    for (let done = 0; done < bytes.length;) {
      const at = this.#position & BLOCK_MASK;
      const count = Math.min(bytes.length - done, BLOCK_BYTES - at);
      this.#buffer.set(count === bytes.length ? bytes : bytes.subarray(done, done + count), at);
      this.#position += count;
      done += count;
      if ((this.#position & BLOCK_MASK) === 0) {
        if (!this.#file.sealed) this.#closePages(this.#position - BLOCK_BYTES, this.#position);
        this.#openBlock(false);
      }
    }
  }

  #openBlock(first: boolean): void {
    const { cache } = this.#options;
    const block = this.#position >>> BLOCK_SHIFT;
    const file = this.#file;
    const slot = first && file.dataEnd > 0 ? cache.adoptBlock(file, block) : cache.takeBlock(file, block);
    this.#buffer = cache.buffer(slot);
    this.#slots.push(slot);
    if (first && file.dataEnd === 0) {
      this.#buffer.set(
        encodeHeader(
          { magic: SEGMENT_MAGIC, file: file.number, allocatedBytes: file.allocatedBytes },
          this.#digest.crc32,
        ),
      );
      file.dataEnd = HEADER_BYTES;
    }
  }

  /** Computes the checksums of the pages in [from, to). `from` must be the start of a block. */
  #closePages(from: number, to: number): void {
    const { pageCrcs } = this.#file;
    let page = (from >>> BLOCK_SHIFT) * PAGES_PER_BLOCK;
    for (let at = 0; at < to - from; at += PAGE_BYTES, page++) {
      pageCrcs[page] = this.#digest.crc32(this.#buffer.subarray(at, Math.min(at + PAGE_BYTES, to - from)));
    }
  }

  #makeRoom(need: number): void {
    const file = this.#file;
    const sealBytes = FRAME_BYTES + SEAL_HEAD_BYTES + file.pageCrcs.length * 4 + 1 + TRAILER_BYTES;
    if (this.#position + need + sealBytes <= file.allocatedBytes) return;
    // A record larger than any segment gets its own segment, which grows beyond its allocation.
    if (file.firstIndex === 0) return;
    this.rotate();
  }

  /** Seals the current segment with its page checksums and continues in `next`. */
  #seal(next: LogFile, badPages: Iterable<number>): void {
    const file = this.#file;
    const sealOffset = this.#position;
    this.#closePages(sealOffset - (sealOffset & BLOCK_MASK), sealOffset);
    for (const page of badPages) file.pageCrcs[page] = ~file.pageCrcs[page]!;
    file.sealed = true;
    const pages = file.pageCount();
    const seal = encodeSeal({
      firstIndex: file.firstIndex,
      lastIndex: file.lastIndex,
      next: next.number,
      pageCrcs: file.pageCrcs.subarray(0, pages),
    });
    this.#scratch.set(seal.subarray(FRAME_BYTES, FRAME_BYTES + SEAL_HEAD_BYTES), FRAME_BYTES);
    this.#stageRecord(
      RecordKind.Seal,
      FRAME_BYTES + SEAL_HEAD_BYTES,
      seal.subarray(FRAME_BYTES + SEAL_HEAD_BYTES),
    );
    this.#put(encodeTrailer(SEGMENT_MAGIC, file.number, sealOffset, this.#digest.crc32));
    this.#stagedParts.push({
      file,
      from: this.#issued,
      to: this.#position,
      slots: this.#slots,
      sealed: true,
    });
    this.#slots = [];
    this.#file = next;
    this.#position = HEADER_BYTES;
    this.#issued = HEADER_BYTES;
    this.#openBlock(true);
    this.#stageHead(file.number);
  }
}
