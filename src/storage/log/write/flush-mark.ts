// The flush mark: a small record of the position up to which the log is known to be durable. Recovery uses it to
// distinguish corruption from a torn write. It is overwritten in place and fsynced in the background, so a power loss
// may leave a slightly older mark, which is still correct. It must never name a position that is not durable.
//
// The file has two marks. The newest is written before each flush is acknowledged, so that no start drops an
// acknowledged record. The other lags by a second or two. It takes the place of a damaged newest mark, and shows a
// salvage which writes were the last.
//
// A mark also says whether its flush has written a head mark (head-mark.ts).

import { errorText } from "../../../base/error-text.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import type { Clock, Timer } from "../../../ports/clock.ts";
import type { Digest } from "../../../ports/digest.ts";
import type { Disk, DiskFile, Mark } from "../../../ports/disk.ts";
import type { Logger } from "../../../ports/logger.ts";
import { isDiskErrorCode } from "../errors.ts";
import { FORMAT_VERSION, getU32, getU64, putU32, putU64 } from "../files/format.ts";
import type { LogFile } from "../files/log-file.ts";
import { FLUSH_MARK_NAME } from "../files/paths.ts";
import { removeIfPresent } from "../files/replace-file.ts";

const MAGIC = 0x4d464e43; // "CNFM"
export const MARK_BYTES = 32;
const STAMP_AT = 24;
/** Any other stamp but 0 is a checksum, which 0.3.0 wrote while it ran. */
const STAMP_OF_HEADS = 1;
const CRC_AT = MARK_BYTES - 4;
/** A flush is recorded one to two intervals later. By then the clients have received their responses. */
const LAG_MILLIS = 1_000;
/** The file is fsynced this long after a change. On a slow disk it waits longer, to take at most 2% of the disk's time. */
const SYNC_DELAY_MILLIS = { min: 250, max: 2_000 };
const SYNC_SHARE = 0.02;

/** Everything in the log before this position was flushed. */
export type FlushPosition = { readonly file: number; readonly offset: number };

export type StoredMark = FlushPosition & {
  /** The position of a second or two earlier. */
  readonly lagging: FlushPosition;
  /** False if the newest mark is unreadable, and the lagging one has taken its place. */
  readonly isExact: boolean;
  readonly hasHeads: boolean;
  /** True if 0.3.0 wrote it, and had not stopped. */
  readonly wasRunning: boolean;
};

/** Returns undefined if both marks are damaged. */
export async function readFlushMark(
  disk: Disk,
  directory: string,
  digest: Digest,
): Promise<StoredMark | undefined> {
  const file = await disk.open(`${directory}/${FLUSH_MARK_NAME}`, "read");
  try {
    const bytes = new Uint8Array(2 * MARK_BYTES);
    await file.read(bytes, 0);
    const lagging = decode(bytes, 0, digest);
    const newest = decode(bytes, MARK_BYTES, digest);
    const found = newest === undefined || (lagging && isAfter(lagging, newest)) ? lagging : newest;
    return found && { ...found, lagging: lagging ?? found, isExact: newest !== undefined };
  } catch (error) {
    if (!isDiskErrorCode(error, "EIO")) throw error;
    return undefined;
  } finally {
    await file.close();
  }
}

function decode(
  content: Uint8Array,
  at: number,
  digest: Digest,
): Omit<StoredMark, "lagging" | "isExact"> | undefined {
  const bytes = content.subarray(at);
  if (getU32(bytes, 0) !== MAGIC || getU32(bytes, 4) !== FORMAT_VERSION) return undefined;
  if (digest.crc32(bytes.subarray(0, CRC_AT)) !== getU32(bytes, CRC_AT)) return undefined;
  const stamp = getU32(bytes, STAMP_AT);
  return {
    file: getU64(bytes, 8),
    offset: getU64(bytes, 16),
    hasHeads: stamp === STAMP_OF_HEADS,
    wasRunning: stamp > STAMP_OF_HEADS,
  };
}

export function isAfter(one: FlushPosition, other: FlushPosition): boolean {
  return one.file > other.file || (one.file === other.file && one.offset > other.offset);
}

export type FlushMarkOptions = {
  readonly disk: Disk;
  readonly directory: string;
  readonly digest: Digest;
  readonly clock: Clock;
  readonly logger: Logger;
};

export class FlushMark {
  readonly #options: FlushMarkOptions;
  #disk: DiskFile;
  /** Whether the newest flush has written a head mark. */
  hasHeads = false;
  /** Flushes run one at a time, so they can share a buffer. */
  readonly #newest = new Uint8Array(MARK_BYTES);
  /** The newest durable position, the position at the last timer tick, and the position that is written to the file. */
  #latest: FlushPosition;
  #aged: FlushPosition;
  #noted: FlushPosition;
  #timer: Timer | undefined;
  #hasFailed = false;
  #isDirty = false;
  /** Set until the fsync that it starts has ended. */
  #syncTimer: Timer | undefined;
  #syncDelayMillis = SYNC_DELAY_MILLIS.min;
  #syncing: Promise<void> | undefined;
  /** The write of the lagging mark that is in progress. */
  #noting: Promise<void> | undefined;
  #isClosed = false;

  /**
   * `found` is the flush mark that recovery read. If it is undefined, a new mark is written that points to the start of
   * `file`.
   */
  static async open(
    options: FlushMarkOptions,
    found: FlushPosition | undefined,
    file: FileNumber,
  ): Promise<FlushMark> {
    const { disk, directory } = options;
    // A damaged mark may be on a bad sector.
    if (found === undefined) await removeIfPresent(disk, `${directory}/${FLUSH_MARK_NAME}`);
    const handle = await disk.open(`${directory}/${FLUSH_MARK_NAME}`, "write");
    const mark = new FlushMark(options, handle, found ?? { file, offset: 0 });
    if (found !== undefined) return mark;
    try {
      await handle.write([mark.#encode(mark.#noted), new Uint8Array(MARK_BYTES)], 0);
      await handle.sync();
      await disk.syncDirectory(directory);
    } catch (error) {
      await handle.close();
      throw error;
    }
    return mark;
  }

  constructor(options: FlushMarkOptions, disk: DiskFile, end: FlushPosition) {
    this.#options = options;
    this.#disk = disk;
    this.#latest = end;
    this.#aged = end;
    this.#noted = end;
  }

  get disk(): DiskFile {
    return this.#disk;
  }

  /** Writes the file's first bytes again, which are the same in every mark. Rejects if the disk takes no write. */
  async overwrite(): Promise<void> {
    await this.#disk.write([this.#encode(this.#noted).slice(0, 4)], 0);
  }

  /** Continues in a new file, because the old one has lost its name. */
  async recreate(): Promise<void> {
    const old = this.#disk;
    const made = await FlushMark.open(this.#options, undefined, this.#noted.file as FileNumber);
    this.#disk = made.#disk;
    await this.#write(this.#noted, 0);
    await this.#write(this.#latest, MARK_BYTES);
    await old.close();
  }

  /** Moves the mark to the durable end of the recovered log, whose records may now be acknowledged without a flush. */
  async recovered(segment: LogFile): Promise<void> {
    const end = { file: segment.number, offset: segment.dataEnd };
    if (segment.dataEnd === 0 || !isAfter(end, this.#latest)) return;
    this.flushed(end.file, end.offset);
    await this.#write(end, MARK_BYTES);
  }

  /**
   * Returns the write that a flush up to this position must make after its fsync, and report to `written`. After a
   * failure only the timer tries again, which limits the warnings to one per second.
   */
  newestAfter(file: FileNumber, offset: number): Mark | undefined {
    if (this.#hasFailed) return undefined;
    return { file: this.#disk, bytes: this.#encode({ file, offset }, this.#newest), position: MARK_BYTES };
  }

  /** If a write has failed, the file keeps an older mark, which is still correct. */
  written(error?: unknown): void {
    if (error !== undefined) return void this.#failed(error);
    this.#hasFailed = false;
    this.#isDirty = true;
    this.#scheduleSync();
  }

  /** Writes the newest mark for a flush that blocks the thread anyway. */
  writeNewestSync(): void {
    if (this.#hasFailed) return;
    try {
      this.#disk.writeSync([this.#encode(this.#latest)], MARK_BYTES);
      this.written();
    } catch (error) {
      this.written(error);
    }
  }

  /** Fsyncs the file now, and returns a position that it keeps after a power loss. */
  async durable(): Promise<FlushPosition> {
    const latest = this.#latest;
    await this.#disk.sync().catch((error: unknown) => this.#failed(error));
    return this.#hasFailed ? { file: 0, offset: 0 } : latest;
  }

  /** Records that everything before this position is durable. */
  flushed(file: FileNumber, offset: number): void {
    const end = { file, offset };
    if (!isAfter(end, this.#latest)) return;
    this.#latest = end;
    this.#timer ??= this.#options.clock.after(LAG_MILLIS, this.#onTimer);
  }

  readonly #onTimer = (): void => {
    if (this.#aged !== this.#noted && this.#noting === undefined) this.#noting = this.#note(this.#aged);
    this.#aged = this.#latest;
    const behind = this.#latest !== this.#noted;
    this.#timer = behind ? this.#options.clock.after(LAG_MILLIS, this.#onTimer) : undefined;
  };

  async #note(end: FlushPosition): Promise<void> {
    this.#noted = end;
    await this.#write(end, 0);
    this.#noting = undefined;
  }

  #write(end: FlushPosition, at: number): Promise<void> {
    return this.#disk.write([this.#encode(end)], at).then(
      () => this.written(),
      (error: unknown) => this.written(error),
    );
  }

  #failed(error: unknown): void {
    this.#hasFailed = true;
    const fields = { path: this.#disk.path, error: errorText(error) };
    this.#options.logger.warn("could not write the flush mark", fields);
  }

  #scheduleSync(): void {
    if (!this.#isDirty || this.#isClosed || this.#syncTimer !== undefined) return;
    this.#syncTimer = this.#options.clock.after(this.#syncDelayMillis, () => {
      this.#syncing = this.#sync();
    });
  }

  async #sync(): Promise<void> {
    const { clock } = this.#options;
    const began = clock.now();
    this.#isDirty = false;
    await this.#disk.sync().catch((error: unknown) => this.#failed(error));
    const { min, max } = SYNC_DELAY_MILLIS;
    this.#syncDelayMillis = Math.min(max, Math.max(min, Math.ceil((clock.now() - began) / SYNC_SHARE)));
    this.#syncTimer = undefined;
    this.#scheduleSync();
  }

  #encode({ file, offset }: FlushPosition, bytes: Uint8Array = new Uint8Array(MARK_BYTES)): Uint8Array {
    putU32(bytes, 0, MAGIC);
    putU32(bytes, 4, FORMAT_VERSION);
    putU64(bytes, 8, file);
    putU64(bytes, 16, offset);
    putU32(bytes, STAMP_AT, this.hasHeads ? STAMP_OF_HEADS : 0);
    putU32(bytes, CRC_AT, this.#options.digest.crc32(bytes.subarray(0, CRC_AT)));
    return bytes;
  }

  /** Writes the flush mark without its usual lag, because no responses are in flight any more. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#syncTimer?.cancel();
    this.#timer?.cancel();
    await this.#noting;
    await this.#note(this.#latest);
    await this.#syncing;
    if (this.#isDirty) await this.#sync();
    await this.#disk.close();
  }
}
