// Prepares the next segment in advance: creates it under a temporary name, fills it with zeros, fsyncs and renames it.
// A segment therefore has its full size from the first record on, and a write never waits for the file system to
// allocate space. Preparation starts by the time the current segment is half full, and competes with flushes for the disk.
import type { MemberId } from "../../../base/brand.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Digest } from "../../../ports/digest.ts";
import type { Disk } from "../../../ports/disk.ts";
import { encodeHeader, SEGMENT_MAGIC } from "../files/format.ts";
import { LogFile } from "../files/log-file.ts";
import { filePath, TEMPORARY_SUFFIX } from "../files/paths.ts";
import { removeIfPresent } from "../files/replace-file.ts";

export type SpareOptions = {
  readonly directory: string;
  readonly disk: Disk;
  readonly digest: Digest;
  readonly clock: Clock;
  /**
   * The first segment is small, so that an empty member starts immediately. Each later segment is twice as large as the
   * previous one, up to bytesMax().
   */
  readonly firstBytes: number;
  readonly bytesMax: () => number;
  readonly nextNumber: () => FileNumber;
  /** Called when the segment has its name, and before it can be used. */
  readonly onCreated: (number: FileNumber) => Promise<void>;
  /** Called when the preparation fails. Returning true retries immediately. */
  readonly onFailure: (error: unknown) => Promise<boolean>;
};

/** Pause after a failure. Meanwhile the current segment grows beyond its allocation. */
const RETRY_MILLIS = 2_000;

/**
 * The offset in `file` after which its successor is prepared: between an eighth and a half of it. The offset differs by
 * member and segment, so that a quorum of slow disks is seldom busy with zeros at the same time.
 */
export function spareOffset(member: MemberId, file: LogFile): number {
  return Math.floor(file.allocatedBytes * (0.5 - Number((member * BigInt(file.number)) % 97n) / 256));
}

export class SpareSegments {
  readonly #options: SpareOptions;
  #ready: LogFile | undefined;
  #preparing: Promise<void> | undefined;
  #bytes: number;
  #closed = false;
  #notBefore = 0;

  constructor(options: SpareOptions, ready: LogFile | undefined, largestBytes: number) {
    this.#options = options;
    this.#ready = ready;
    this.#bytes = largestBytes === 0 ? options.firstBytes : largestBytes * 2;
  }

  get ready(): boolean {
    return this.#ready !== undefined;
  }

  /** True while a segment is being prepared. */
  get busy(): boolean {
    return this.#preparing !== undefined;
  }

  /** Returns the prepared segment. If there is none, starts to prepare one and returns undefined. */
  take(): LogFile | undefined {
    const file = this.#ready;
    if (file === undefined) {
      void this.prepare();
      return undefined;
    }
    this.#ready = undefined;
    this.#bytes = file.allocatedBytes * 2;
    return file;
  }

  /** Resolves when a segment is ready, or when onFailure was called. */
  prepare(): Promise<void> {
    if (this.#ready !== undefined || this.#closed) return Promise.resolve();
    if (this.#options.clock.now() < this.#notBefore) return Promise.resolve();
    this.#preparing ??= this.#prepare().finally(() => {
      this.#preparing = undefined;
    });
    return this.#preparing;
  }

  /** Replaces the prepared segment if `damageOf` returns an error for it, and returns that error. It has no data yet. */
  async replaceIfDamaged<T>(damageOf: (file: LogFile) => Promise<T | undefined>): Promise<T | undefined> {
    const file = this.#ready;
    const error = file && (await damageOf(file));
    if (file === undefined || error === undefined || file !== this.#ready) return undefined;
    this.#ready = undefined;
    await file.disk.close();
    await removeIfPresent(this.#options.disk, file.disk.path);
    await this.prepare();
    return error;
  }

  /** Retries without the pause: the disk may have free space again. */
  retry(): void {
    this.#notBefore = 0;
    void this.prepare();
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#preparing;
    await this.#ready?.disk.close();
    this.#ready = undefined;
  }

  async #prepare(): Promise<void> {
    // On a full disk, the first failure deletes the superseded files, and the second the reserve.
    for (let attempt = 0; attempt < 3; attempt++) {
      const bytes = Math.min(this.#bytes, this.#options.bytesMax());
      try {
        this.#ready = await this.#make(this.#options.nextNumber(), bytes);
        return;
      } catch (error) {
        if (!(await this.#options.onFailure(error))) break;
        // Fall back to the smallest segment size, because deleting the reserve frees only a little space.
        this.#bytes = this.#options.firstBytes;
      }
    }
    this.#notBefore = this.#options.clock.now() + RETRY_MILLIS;
  }

  async #make(number: FileNumber, bytes: number): Promise<LogFile> {
    const { directory, disk, digest } = this.#options;
    const path = filePath(directory, number, "segment");
    const temporary = path + TEMPORARY_SUFFIX;
    const made = await disk.open(temporary, "create");
    let renamed = false;
    try {
      const header = { magic: SEGMENT_MAGIC, file: number, allocatedBytes: bytes };
      await made.write([encodeHeader(header, digest.crc32)], 0);
      await made.allocate(bytes);
      await made.sync();
      await made.close();
      await disk.rename(temporary, path);
      renamed = true;
      await this.#options.onCreated(number);
      await disk.syncDirectory(directory);
      return new LogFile(number, "segment", await disk.open(path, "write"), bytes, bytes);
    } catch (error) {
      await made.close();
      // If the file cannot be deleted either, the next start ignores it.
      await disk.remove(renamed ? path : temporary).catch(() => undefined);
      throw error;
    }
  }
}
