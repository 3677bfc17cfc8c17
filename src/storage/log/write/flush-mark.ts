// The flush mark: a small record of the position up to which the log is known to be durable. Recovery uses it to
// distinguish corruption from a torn write. It is overwritten in place and never fsynced, so a power loss may leave an
// older mark, which is still correct. It must never name a position that is not durable.
//
// The file has two marks. The first lags by a second or two, so that a single member, which nothing could repair,
// classifies its newest flush by its content (see tail.ts). The second is written before each flush is acknowledged,
// because a member of a cluster must not vote if it has lost an acknowledged entry.

import { type Millis, millis } from "../../../base/brand.ts";
import { errorText } from "../../../base/error-text.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import type { Clock, Timer } from "../../../ports/clock.ts";
import type { Digest } from "../../../ports/digest.ts";
import type { Disk, DiskFile } from "../../../ports/disk.ts";
import type { Logger } from "../../../ports/logger.ts";
import { isDiskErrorCode } from "../errors.ts";
import { FORMAT_VERSION, getU32, getU64, putU32, putU64 } from "../files/format.ts";
import { FLUSH_MARK_NAME } from "../files/paths.ts";
import { removeIfPresent } from "../files/replace-file.ts";

const MAGIC = 0x4d464e43; // "CNFM"
export const MARK_BYTES = 32;
const CRC_AT = MARK_BYTES - 4;
/** A flush is recorded one to two intervals later. By then the clients have received their responses. */
const LAG_MILLIS: Millis = millis(1_000);

/** Everything in the log before this position was flushed. */
export type FlushPlace = { readonly file: number; readonly offset: number };

/** Returns undefined if the mark is damaged. Older versions write only the lagging one. */
export async function readFlushMark(
  disk: Disk,
  directory: string,
  digest: Digest,
  which: "lagging" | "newest",
): Promise<FlushPlace | undefined> {
  const file = await disk.open(`${directory}/${FLUSH_MARK_NAME}`, "read");
  try {
    const bytes = new Uint8Array(2 * MARK_BYTES);
    await file.read(bytes, 0);
    const lagging = decode(bytes, digest);
    const newest = which === "newest" ? decode(bytes.subarray(MARK_BYTES), digest) : undefined;
    if (lagging === undefined || newest === undefined) return lagging ?? newest;
    return isAfter(newest, lagging) ? newest : lagging;
  } catch (error) {
    if (!isDiskErrorCode(error, "EIO")) throw error;
    return undefined;
  } finally {
    await file.close();
  }
}

function decode(bytes: Uint8Array, digest: Digest): FlushPlace | undefined {
  if (getU32(bytes, 0) !== MAGIC || getU32(bytes, 4) !== FORMAT_VERSION) return undefined;
  if (digest.crc32(bytes.subarray(0, CRC_AT)) !== getU32(bytes, CRC_AT)) return undefined;
  return { file: getU64(bytes, 8), offset: getU64(bytes, 16) };
}

function isAfter(one: FlushPlace, other: FlushPlace): boolean {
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
  readonly #disk: DiskFile;
  readonly #bytes = new Uint8Array(MARK_BYTES);
  /** The newest durable position, the position at the last timer tick, and the position that is written to the file. */
  #latest: FlushPlace;
  #aged: FlushPlace;
  #noted: FlushPlace;
  #timer: Timer | undefined;
  #hasFailed = false;

  /**
   * `found` is the flush mark that recovery read. If it is undefined, a new mark is written that points to the start of
   * `file`.
   */
  static async open(
    options: FlushMarkOptions,
    found: FlushPlace | undefined,
    file: FileNumber,
  ): Promise<FlushMark> {
    const { disk, directory } = options;
    // A damaged mark may be on a bad sector.
    if (found === undefined) await removeIfPresent(disk, `${directory}/${FLUSH_MARK_NAME}`);
    const handle = await disk.open(`${directory}/${FLUSH_MARK_NAME}`, "write");
    const mark = new FlushMark(options, handle, found ?? { file, offset: 0 });
    if (found === undefined) {
      await handle.write([mark.#encode(mark.#noted), new Uint8Array(MARK_BYTES)], 0);
      await handle.sync();
      await disk.syncDirectory(directory);
    }
    return mark;
  }

  constructor(options: FlushMarkOptions, disk: DiskFile, place: FlushPlace) {
    this.#options = options;
    this.#disk = disk;
    this.#latest = place;
    this.#aged = place;
    this.#noted = place;
  }

  /** Records that everything before this position is durable. */
  flushed(file: FileNumber, offset: number): void {
    const place = { file, offset };
    if (!isAfter(place, this.#latest)) return;
    this.#latest = place;
    // After a failure only the timer tries again, which limits the warnings to one per second.
    if (!this.#hasFailed) this.#write(place, MARK_BYTES);
    this.#timer ??= this.#options.clock.after(LAG_MILLIS, this.#onTimer);
  }

  readonly #onTimer = (): void => {
    if (this.#aged !== this.#noted) this.#note(this.#aged);
    this.#aged = this.#latest;
    const behind = this.#latest !== this.#noted;
    this.#timer = behind ? this.#options.clock.after(LAG_MILLIS, this.#onTimer) : undefined;
  };

  #note(place: FlushPlace): void {
    this.#noted = place;
    this.#write(place, 0);
  }

  /** If the write fails, the file keeps an older mark, which is still correct. */
  #write(place: FlushPlace, at: number): void {
    try {
      this.#disk.writeSync([this.#encode(place)], at);
      this.#hasFailed = false;
    } catch (error) {
      this.#hasFailed = true;
      const fields = { path: this.#disk.path, error: errorText(error) };
      this.#options.logger.warn("could not write the flush mark", fields);
    }
  }

  #encode({ file, offset }: FlushPlace): Uint8Array {
    const bytes = this.#bytes;
    putU32(bytes, 0, MAGIC);
    putU32(bytes, 4, FORMAT_VERSION);
    putU64(bytes, 8, file);
    putU64(bytes, 16, offset);
    putU32(bytes, CRC_AT, this.#options.digest.crc32(bytes.subarray(0, CRC_AT)));
    return bytes;
  }

  /** Writes the flush mark without its usual lag, because no responses are in flight any more. */
  async close(): Promise<void> {
    this.#timer?.cancel();
    if (this.#latest !== this.#noted) this.#note(this.#latest);
    await this.#disk.close();
  }
}
