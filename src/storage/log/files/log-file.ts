// An open segment or run, with its page checksums and the cache slots of its blocks. Only its writer may
// change `dataEnd`.

import { errorText } from "../../../base/error-text.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import type { Digest } from "../../../ports/digest.ts";
import { type Disk, DiskError, type DiskFile } from "../../../ports/disk.ts";
import { CorruptionError } from "../errors.ts";
import type { FileDamage } from "./file-damage.ts";
import { PAGE_BYTES } from "./format.ts";

/** Size of a block, the unit of the cache. */
export const BLOCK_SHIFT = 16;
export const BLOCK_BYTES = 1 << BLOCK_SHIFT;
export const PAGES_PER_BLOCK: number = BLOCK_BYTES / PAGE_BYTES;

export type LogFileKind = "segment" | "run";

/** The directory of a log, and the ports that reading it needs. */
export type LogFiles = { readonly directory: string; readonly disk: Disk; readonly digest: Digest };

export class LogFile {
  readonly number: FileNumber;
  readonly kind: LogFileKind;
  /** Replaced by a copy if the file loses its name. */
  disk: DiskFile;
  /** Bytes allocated on disk; 0 for a run. */
  readonly allocatedBytes: number;
  /** The end of records and values. Nothing after it may be read. */
  dataEnd = 0;
  /** The known size on disk, for accounting. */
  diskBytes = 0;
  sealed = false;
  /**
   * The end of a sealed file's trailer. Stays 0 until the trailer is durable, so that no manifest lists the file as
   * sealed too early.
   */
  sealedBytes = 0;
  /** True if reclaim must replace the file however little that frees, because it may hold deleted values. */
  mustErase = false;
  /** First and last entry in the file; 0 when it has none. */
  firstIndex = 0;
  lastIndex = 0;
  /** crc32 of each complete page, and of the last partial one once the file is sealed. */
  pageCrcs: Uint32Array;
  /** Cache slot of each block, or -1. */
  slots: Int32Array;
  /** Set once damage has been found. The file is then replaced. */
  damage: FileDamage | undefined = undefined;
  /** Set while flushes rewrite the header. Reads return these bytes in its place, because they could see half a write. */
  steadyHeader: Uint8Array | undefined = undefined;

  constructor(
    number: FileNumber,
    kind: LogFileKind,
    disk: DiskFile,
    allocatedBytes: number,
    sizeBytes: number,
  ) {
    this.number = number;
    this.kind = kind;
    this.disk = disk;
    this.allocatedBytes = allocatedBytes;
    this.diskBytes = sizeBytes;
    const blocks = Math.max(1, Math.ceil(Math.max(allocatedBytes, sizeBytes) / BLOCK_BYTES));
    this.pageCrcs = new Uint32Array(blocks * PAGES_PER_BLOCK);
    this.slots = new Int32Array(blocks).fill(-1);
  }

  /** Reads exactly `into.length` bytes. Throws CorruptionError when the disk cannot return them. */
  readSync(into: Uint8Array, position: number): void {
    let read: number;
    try {
      read = this.disk.readSync(into, position);
    } catch (error) {
      throw this.#unreadable(error, into, position);
    }
    this.#requireAll(read, into, position);
    if (position === 0 && this.steadyHeader !== undefined) into.set(this.steadyHeader);
  }

  /** Like `readSync`. Rejects with a DiskError if the file has been closed. */
  async read(into: Uint8Array, position: number): Promise<void> {
    const read = await this.readUpTo(into, position).catch((error: unknown) => {
      throw this.#unreadable(error, into, position);
    });
    this.#requireAll(read, into, position);
  }

  /** Like `DiskFile.read`. */
  async readUpTo(into: Uint8Array, position: number): Promise<number> {
    const before = this.steadyHeader;
    const read = await this.disk.read(into, position);
    const header = before ?? this.steadyHeader;
    if (position === 0 && header !== undefined) into.set(header);
    return read;
  }

  checksumMismatch(offset: number, length: number): CorruptionError {
    return new CorruptionError(this.disk.path, offset, `checksum mismatch in a range of ${length} bytes`);
  }

  #unreadable(error: unknown, { length }: Uint8Array, position: number): unknown {
    if (!(error instanceof DiskError) || error.code === "EBADF") return error;
    return new CorruptionError(
      this.disk.path,
      position,
      `${length} bytes cannot be read (${errorText(error)})`,
    );
  }

  #requireAll(read: number, { length }: Uint8Array, position: number): void {
    if (read < length) throw new CorruptionError(this.disk.path, position + read, "unexpected end of file");
  }

  /** Grows the tables of a run, or of a segment that exceeds its allocation while the next one is not ready. */
  ensureBlock(block: number): void {
    if (block < this.slots.length) return;
    const blocks = Math.max(block + 1, this.slots.length * 2);
    const slots = new Int32Array(blocks).fill(-1);
    slots.set(this.slots);
    this.slots = slots;
    const crcs = new Uint32Array(blocks * PAGES_PER_BLOCK);
    crcs.set(this.pageCrcs);
    this.pageCrcs = crcs;
  }

  pageCount(): number {
    return Math.ceil(this.dataEnd / PAGE_BYTES);
  }
}
