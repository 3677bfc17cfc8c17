// Decides what follows the last good record of the newest segment: nothing, a torn flush that was never acknowledged
// (to be cleared), or damage to acknowledged data (an error with file and offset). It only reads. The rules follow from
// what a crash and a failing disk can do; see docs/design/storage.md.
//
//   1. The bad record is before the position of the flush mark, so it was fsynced: damage. The mark is exact,
//      unless the power failed before the mark itself was fsynced. A file that ends before its head mark is damaged too.
//   2. A later good record belongs to a flush that started after the bad record, so the bad one was durable:
//      damage.
//   3. The next record is a good seal, but its trailer is torn: only the seal is lost.
//   4. The flush mark cannot be read, which no crash causes. Nothing then shows that the bad record was not
//      acknowledged: damage. So are zeros that begin exactly at a page, or before the head mark, because they
//      may have replaced whole records.
//   5. A sector of the bad record is all zeros. Segments are filled with zeros first, so this sector never
//      reached the disk: torn.
//   6. Flipping one bit makes the record good, and the record is short or everything after it is good. No
//      crash does that: damage.
//   7. Anything else (garbage, a half-written sector, a shorter file): nothing acknowledged can be proved
//      lost, so it counts as torn.
import { compareBytes } from "../../../base/bytes.ts";
import type { Digest } from "../../../ports/digest.ts";
import type { DiskFile } from "../../../ports/disk.ts";
import { CorruptionError } from "../errors.ts";
import { FRAME_BYTES, frameLength, getU32, PAGE_BYTES, placeSeed, SECTOR_BYTES } from "../files/format.ts";
import { sizeWithOneFlip } from "./bit-flip.ts";

const WINDOW_BYTES = 1 << 20;
/**
 * Up to this record size, other damage is mistaken for a single flipped bit only once in 100,000 cases, so rule 6 needs
 * no further evidence.
 */
const SHORT_RECORD_BYTES = 4096;

/** The end of a segment, as found by the scan and the flush mark. */
export type SegmentEnd = {
  readonly file: DiskFile;
  readonly number: number;
  /** The end of the last good record, or the start of a seal without a trailer. */
  readonly end: number;
  /** Everything before this offset was flushed; undefined when the flush mark could not be read. */
  readonly flushed: number | undefined;
  readonly allocatedBytes: number;
  /** The end of the last flush that was begun, if the segment has a head mark. */
  readonly head?: number | undefined;
};

/**
 * Returns the end of the torn flush that starts at `end`, or `end` when only zeros follow. Throws
 * CorruptionError when acknowledged data is damaged.
 */
export async function classifyTail(segment: SegmentEnd, digest: Digest): Promise<number> {
  const { file, number, end, flushed, allocatedBytes, head = 0 } = segment;
  if (flushed !== undefined && end < flushed) {
    throw new CorruptionError(
      file.path,
      end,
      `the record is invalid or missing, although the file had been fsynced up to offset ${flushed}`,
    );
  }
  const size = file.sizeSync();
  if ((flushed === undefined || head > size) && size < allocatedBytes) {
    throw new CorruptionError(
      file.path,
      size,
      `the file is shorter than its allocated size of ${allocatedBytes} bytes`,
    );
  }
  const tail = new Uint8Array(Math.max(0, (await lastNonZero(file, end, size)) - end));
  if (tail.length === 0 && (flushed !== undefined || (end % PAGE_BYTES !== 0 && head <= end))) return end;
  await file.read(tail, end);
  rejectFlushedLoss(file.path, tail, number, end, digest);
  if (goodSize(tail, 0, number, end, digest) > 0) return end + tail.length;
  if (flushed === undefined) {
    throw new CorruptionError(
      file.path,
      end,
      "the log breaks off here, and the flush mark is unreadable too, so acknowledged writes may be lost",
    );
  }
  if (looksTorn(tail, number, end, size)) return end + tail.length;
  if (isOneFlip(tail, number, end, digest)) {
    throw new CorruptionError(
      file.path,
      end,
      "a record has a single flipped bit, which a torn write cannot cause",
    );
  }
  return end + tail.length;
}

/**
 * Checks rule 6. A short record may be followed by anything, such as a torn flush. In a long record a bit may match by
 * chance, so everything after the record must be valid too.
 */
function isOneFlip(tail: Uint8Array, number: number, end: number, digest: Digest): boolean {
  const first = sizeWithOneFlip(tail, 0, placeSeed(number, end), digest);
  if (first === 0) return false;
  if (first <= SHORT_RECORD_BYTES) return true;
  let at = first;
  while (at < tail.length) {
    const size = goodSize(tail, at, number, end, digest);
    if (size === 0) return false;
    at += size;
  }
  return true;
}

/** The size of the good record at `at`, or 0. */
function goodSize(tail: Uint8Array, at: number, number: number, end: number, digest: Digest): number {
  if (at + FRAME_BYTES >= tail.length) return 0;
  const seed = placeSeed(number, end + at);
  const length = frameLength(tail, at, seed);
  const size = FRAME_BYTES + length;
  if (length < 1 || at + size > tail.length) return 0;
  return digest.crc32(tail.subarray(at + 4, at + size), seed) === getU32(tail, at) ? size : 0;
}

/** The offset after the last non-zero byte in [from, size), or `from`. */
export async function lastNonZero(file: DiskFile, from: number, size: number): Promise<number> {
  const chunk = new Uint8Array(Math.min(WINDOW_BYTES, 4 * Math.ceil(Math.max(1, size - from) / 4)));
  const words = new Int32Array(chunk.buffer);
  const zeros = new Uint8Array(chunk.length);
  let last = from;
  for (let at = from; at < size; at += chunk.length) {
    const read = await file.read(chunk.subarray(0, Math.min(chunk.length, size - at)), at);
    chunk.fill(0, read);
    // Most of a tail is zeros, and at startup the loop below runs in the interpreter.
    if (compareBytes(chunk, zeros) === 0) continue;
    let word = words.length - 1;
    while (word >= 0 && words[word] === 0) word--;
    for (let i = word * 4 + 3; i >= 0; i--) {
      if (chunk[i] !== 0) {
        last = at + i + 1;
        break;
      }
    }
  }
  return last;
}

/** Rule 2: a good record whose flush started after the bad record proves that the bad one was durable. */
function rejectFlushedLoss(
  path: string,
  tail: Uint8Array,
  number: number,
  end: number,
  digest: Digest,
): void {
  for (let at = 0; at + FRAME_BYTES < tail.length;) {
    const size = goodSize(tail, at, number, end, digest);
    if (size === 0) {
      at++;
      continue;
    }
    if (getU32(tail, at + 12) > end) {
      throw new CorruptionError(
        path,
        end,
        `a record is invalid, but a later write is complete at offset ${end + at}`,
      );
    }
    at += size;
  }
}

/** Checks rule 5: returns true if the record's bytes in at least one sector are all zeros. */
function looksTorn(tail: Uint8Array, number: number, end: number, size: number): boolean {
  const at = (i: number): number => (i < tail.length ? tail[i]! : 0);
  const frame = new Uint8Array(FRAME_BYTES);
  for (let i = 0; i < FRAME_BYTES; i++) frame[i] = at(i);
  const length = frameLength(frame, 0, placeSeed(number, end));
  const extent = length < 1 ? FRAME_BYTES : FRAME_BYTES + length;
  if (end + extent > size) return true;
  for (let from = 0; from < extent;) {
    const to = Math.min(extent, from + SECTOR_BYTES - ((end + from) % SECTOR_BYTES));
    let zero = true;
    for (let i = from; i < to && zero; i++) zero = at(i) === 0;
    if (zero) return true;
    from = to;
  }
  return false;
}
