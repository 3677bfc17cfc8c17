// Searches a damaged segment for its records. Every reader of a log that cannot be opened uses this search, so that all of
// them find the same records. A start reads its log with recovery/scan.ts, and searches only what it cuts off.
import type { Digest } from "../../../ports/digest.ts";
import type { DiskFile } from "../../../ports/disk.ts";
import {
  FRAME_BYTES,
  frameLength,
  getU32,
  HEADER_BYTES,
  PAGE_BYTES,
  placeSeed,
  RecordKind,
} from "./format.ts";
import { unlessDamaged } from "./unreadable.ts";

/** Searching this many bytes takes about a millisecond. */
export const SLICE_BYTES: number = 256 << 10;

/** `from` and `to` are offsets in the file. If the record is not sound, only its frame can be trusted. */
export type FoundRecord = {
  readonly kind: RecordKind;
  readonly from: number;
  readonly to: number;
  readonly isSound: boolean;
};

/**
 * Yields the records of each slice of segment `number`. Checksums depend on a record's position, so the next record after
 * a hole is found by trying each offset.
 *
 * A damaged record is reported only if it directly follows another record. Its body is not searched, because a client's
 * value may look like a record. The search ends at the seal, as a start does: callers can cope with a missing record, but
 * a leftover one behind the seal would replace committed entries.
 */
export function* searchSegment(bytes: Uint8Array, number: number, digest: Digest): Generator<FoundRecord[]> {
  const limit = bytes.length - FRAME_BYTES;
  for (let at = HEADER_BYTES, lastEnd = at; at < limit;) {
    const records: FoundRecord[] = [];
    for (const pause = Math.min(at + SLICE_BYTES, limit); at < pause;) {
      const record = recordAt(bytes, number, at, digest);
      if (record === undefined || !(record.isSound || at === lastEnd)) at++;
      else {
        records.push(record);
        lastEnd = record.to;
        at = record.kind === RecordKind.Seal ? limit : lastEnd;
      }
    }
    yield records;
  }
}

/** The same search without pauses. */
export function* recordsOf(bytes: Uint8Array, number: number, digest: Digest): Generator<FoundRecord> {
  for (const records of searchSegment(bytes, number, digest)) yield* records;
}

/** `base` is the offset of `bytes` in the segment. The result's offsets are those in `bytes`. */
export function recordAt(
  bytes: Uint8Array,
  number: number,
  from: number,
  digest: Digest,
  base = 0,
): FoundRecord | undefined {
  const seed = placeSeed(number, base + from);
  const length = frameLength(bytes, from, seed);
  const to = from + FRAME_BYTES + length;
  if (length < 1 || to > bytes.length) return undefined;
  const isSound = digest.crc32(bytes.subarray(from + 4, to), seed) === getU32(bytes, from);
  return { kind: bytes[from + FRAME_BYTES - 1] as RecordKind, from, to, isSound };
}

/** The content of a file, with zeros for the pages that cannot be read. */
export async function readableBytes(file: DiskFile): Promise<Uint8Array> {
  const bytes = new Uint8Array(file.sizeSync());
  if ((await unlessDamaged(file.read(bytes, 0))) !== undefined) return bytes;
  for (let at = 0; at < bytes.length; at += PAGE_BYTES)
    await unlessDamaged(file.read(bytes.subarray(at, at + PAGE_BYTES), at));
  return bytes;
}
