// The head mark: the end of a segment's newest flush, in the segment's own header. A program that copies a file reads it
// from its beginning, so in a copy this mark is never ahead of the records, whereas the flush mark may be. It must be
// written after the records that it names, and before they are acknowledged.
//
// The header ends with its CRC-32, and such a block adds the same to every CRC that begins with it. The checksum of the
// first page therefore does not change with the mark.
import type { Digest } from "../../../ports/digest.ts";
import type { DiskFile } from "../../../ports/disk.ts";
import {
  END_BYTE,
  encodeHeader,
  FRAME_BYTES,
  getU32,
  HEADER_BYTES,
  METADATA_BYTES,
  PAGE_BYTES,
  putU32,
  SEGMENT_MAGIC,
} from "../files/format.ts";
import type { LogFile } from "../files/log-file.ts";
import { readAround } from "../files/unreadable.ts";
import type { FlushMark } from "./flush-mark.ts";
import type { FlushPart } from "./flush-part.ts";

const MARK_AT = 24;
const CRC_AT = HEADER_BYTES - 4;

/** Returns 0 if no flush has written a mark, and undefined if the header is damaged. */
export async function readHeadMark(file: DiskFile, digest: Digest): Promise<number | undefined> {
  const bytes = new Uint8Array(HEADER_BYTES);
  await readAround(file, bytes, 0);
  return digest.crc32(bytes.subarray(0, CRC_AT)) === getU32(bytes, CRC_AT)
    ? getU32(bytes, MARK_AT)
    : undefined;
}

type HeadMarksOptions = {
  readonly digest: Digest;
  readonly mark: FlushMark;
  /** A member with peers takes a copy of their data instead, so its flushes need not pay for a second page. */
  readonly isAlone: () => boolean;
  /** A segment that was damaged at the start. Its page checksums may be those of a damaged header. */
  readonly damaged: LogFile | undefined;
  /** Called by the first flush with a mark, and by the first after a pause. */
  readonly onBegun: () => void;
};

export class HeadMarks {
  readonly #options: HeadMarksOptions;
  /** A synchronous flush may overtake the asynchronous one, so each has its buffer. */
  readonly #pooled = new Uint8Array(HEADER_BYTES);
  readonly #inline = new Uint8Array(HEADER_BYTES);

  constructor(options: HeadMarksOptions) {
    this.#options = options;
  }

  /** Fills the first page behind a segment's metadata, so that no disk loses a write together with its mark in one page. */
  padding(): Uint8Array {
    const bytes = PAGE_BYTES - HEADER_BYTES - FRAME_BYTES - METADATA_BYTES - 1;
    return new Uint8Array(this.#options.isAlone() ? bytes : 0).fill(END_BYTE);
  }

  /** The header that an asynchronous flush writes after `part`. It is valid until the next call. */
  headerFor(part: FlushPart): Uint8Array | undefined {
    return this.#encode(part, this.#pooled);
  }

  writeSync(part: FlushPart): void {
    const header = this.#encode(part, this.#inline);
    if (header !== undefined) part.file.disk.writeSync([header], 0);
  }

  /** Writes the marks of durable parts again. If that fails, an older mark stays, which is still correct. */
  renew(parts: readonly FlushPart[]): void {
    try {
      for (const part of parts) this.writeSync(part);
    } catch {
      // The next flush meets the same error, and handles it.
    }
  }

  #encode({ file, to }: FlushPart, into: Uint8Array): Uint8Array | undefined {
    const { digest, mark, isAlone, damaged, onBegun } = this.#options;
    const hadHeads = mark.hasHeads;
    mark.hasHeads = isAlone();
    if (mark.hasHeads && !hadHeads) onBegun();
    if (!mark.hasHeads || file === damaged) return undefined;
    file.steadyHeader ??= encodeHeader(
      { magic: SEGMENT_MAGIC, file: file.number, allocatedBytes: file.allocatedBytes },
      digest.crc32,
    );
    into.set(file.steadyHeader);
    putU32(into, MARK_AT, to);
    putU32(into, CRC_AT, digest.crc32(into.subarray(0, CRC_AT)));
    return into;
  }
}
