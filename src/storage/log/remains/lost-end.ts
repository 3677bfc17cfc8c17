// Reads what raft must remember from a log that cannot be opened: its owner, its hard state and its last entry. It never
// writes, and never reports an end that is earlier than the real one.

import { coversLostLog, type LogEnd, UNKNOWN_INDEX } from "../../../core/raft/lost-log.ts";
import type { Digest } from "../../../ports/digest.ts";
import type { HardState, Identity } from "../contract.ts";
import {
  ENTRY_OVERHEAD_BYTES,
  FRAME_BYTES,
  getBig,
  getU32,
  getU64,
  HEADER_BYTES,
  PAGE_BYTES,
  RecordKind,
} from "../files/format.ts";
import type { LogFiles } from "../files/log-file.ts";
import { MANIFEST_NAME, readManifest } from "../files/manifest.ts";
import { filePath, type NumberedKind, parseName } from "../files/paths.ts";
import { readableBytes, recordsOf } from "../files/records.ts";
import { unlessDamaged } from "../files/unreadable.ts";
import { classifyTail } from "../recovery/tail.ts";
import { type ImageHead, readImageHead } from "../runs/image.ts";
import { readFlushMark } from "../write/flush-mark.ts";

export type LostEnd = {
  readonly identity: Identity | undefined;
  /** The newest readable hard state. */
  readonly hardState: HardState | undefined;
  /** False if the damage may hide a later hard state. */
  readonly isHardStateLast: boolean;
  /** An upper bound of the last entry, given the member's current term. It is exact if the damage hides no later entry. */
  endAt(term: number): LogEnd;
};

/** What the records of a segment show, up to offset `end`. */
type Reading = {
  end: number;
  identity: Identity | undefined;
  hardState: HardState | undefined;
  isHardStateLast: boolean;
  /** The last readable entry. The head of a segment has only its index. */
  index: number | undefined;
  term: number | undefined;
  /** How many unreadable entries may follow it. */
  hiddenEntries: number;
  isSealed: boolean;
};

const NOTHING_READ: Readonly<Reading> = {
  end: HEADER_BYTES,
  identity: undefined,
  hardState: undefined,
  isHardStateLast: false,
  index: undefined,
  term: undefined,
  hiddenEntries: 0,
  isSealed: false,
};

export async function readLostEnd(files: LogFiles): Promise<LostEnd> {
  const { identity, hardState, isHardStateLast, index, term, hiddenEntries } = await readNewestSegment(files);
  const checkpoint = await checkpointEnd(files);
  const endAt = (currentTerm: number): LogEnd => {
    const unknown = { term: currentTerm, index: UNKNOWN_INDEX };
    if (index === undefined || checkpoint === undefined) return unknown;
    const indexMax = Math.max(index, checkpoint.index) + hiddenEntries;
    if ((hardState?.commit ?? 0) > indexMax) return unknown;
    if (term === undefined || hiddenEntries > 0) return { term: currentTerm, index: indexMax };
    // An installed snapshot moves the end of the log without writing an entry.
    return coversLostLog({ term, index }, checkpoint) ? { term, index } : checkpoint;
  };
  return { identity, hardState, isHardStateLast, endAt };
}

/** The heads of all images, newest first. An unreadable one is undefined. */
export async function imageHeads(files: LogFiles): Promise<(ImageHead | undefined)[]> {
  const { directory, disk, digest } = files;
  const heads: (ImageHead | undefined)[] = [];
  for (const number of await newestFirst(files, "image"))
    heads.push(
      await unlessDamaged(readImageHead(disk, filePath(directory, number, "image"), number, digest)),
    );
  return heads;
}

export async function newestFirst({ directory, disk }: LogFiles, kind: NumberedKind): Promise<number[]> {
  const names = (await disk.list(directory)).map(parseName);
  return names.flatMap((name) => (name?.kind === kind ? [name.number] : [])).sort((a, b) => b - a);
}

/** The last entry that a checkpoint or a snapshot includes; undefined if that is unknown. */
async function checkpointEnd(files: LogFiles): Promise<LogEnd | undefined> {
  const { directory, disk, digest } = files;
  const manifest = await unlessDamaged(readManifest(disk, directory, digest));
  const points = manifest === undefined ? await imageHeads(files) : [manifest];
  if (points.length === 0 && (await disk.exists(`${directory}/${MANIFEST_NAME}`))) return undefined;
  let end = { term: 0, index: 0 };
  for (const point of points) {
    if (point === undefined) return undefined;
    if (point.appliedIndex > end.index) end = { term: point.appliedTerm, index: point.appliedIndex };
  }
  return end;
}

/** Reads the newest segment that has a valid record. */
async function readNewestSegment(files: LogFiles): Promise<Reading> {
  const { directory, disk, digest } = files;
  const mark = await unlessDamaged(readFlushMark(disk, directory, digest));
  for (const number of await newestFirst(files, "segment")) {
    const file = await unlessDamaged(disk.open(filePath(directory, number, "segment"), "read"));
    if (file === undefined) continue;
    try {
      const bytes = await readableBytes(file);
      const { valid, framed } = readRecords(bytes, number, digest);
      if (valid.end === HEADER_BYTES) continue;
      const mayBeLast =
        mark !== undefined && mark.file <= number && !framed.isSealed && !isTruncated(bytes, digest);
      if (mayBeLast) {
        const tail = {
          file,
          number,
          flushed: mark.file === number ? mark.offset : 0,
          allocatedBytes: bytes.length,
        };
        // As at every start, the log ends where only zeros or a torn flush follow.
        for (const reading of [valid, framed])
          if ((await unlessDamaged(classifyTail({ ...tail, end: reading.end }, digest))) !== undefined)
            return reading;
      }
      return { ...valid, index: undefined, isHardStateLast: false };
    } finally {
      await file.close();
    }
  }
  return NOTHING_READ;
}

function isTruncated(segment: Uint8Array, digest: Digest): boolean {
  const hasHeader = digest.crc32(segment.subarray(0, HEADER_BYTES - 4)) === getU32(segment, HEADER_BYTES - 4);
  return hasHeader ? segment.length < getU64(segment, 16) : segment.length % PAGE_BYTES !== 0;
}

/** Returns the reading up to the last sound record, and up to the last record with a valid frame. */
function readRecords(bytes: Uint8Array, number: number, digest: Digest): { valid: Reading; framed: Reading } {
  const framed = { ...NOTHING_READ };
  const valid = { ...NOTHING_READ };
  for (const { kind, from, to, isSound } of recordsOf(bytes, number, digest)) {
    if (from > framed.end) {
      framed.hiddenEntries += Math.floor((from - framed.end) / ENTRY_OVERHEAD_BYTES);
      framed.isHardStateLast = false;
    }
    noteRecord(framed, kind, isSound ? bytes.subarray(from + FRAME_BYTES, to) : undefined);
    framed.end = to;
    if (isSound) Object.assign(valid, framed);
  }
  return { valid, framed };
}

/** `body` is undefined if it fails its checksum. */
function noteRecord(reading: Reading, kind: RecordKind, body: Uint8Array | undefined): void {
  switch (kind) {
    case RecordKind.Metadata:
      if (body === undefined) return;
      reading.identity = { memberId: getBig(body, 0), clusterId: getBig(body, 8) } as Identity;
      reading.index = getU64(body, 24) - 1;
      if (reading.index === 0) reading.term = 0;
      return;
    case RecordKind.Entry:
      if (body === undefined) reading.hiddenEntries++;
      else Object.assign(reading, { term: getU64(body, 1), index: getU64(body, 9), hiddenEntries: 0 });
      return;
    case RecordKind.HardState:
      reading.isHardStateLast = body !== undefined;
      if (body !== undefined)
        reading.hardState = {
          term: getU64(body, 0),
          vote: getBig(body, 8),
          commit: getU64(body, 16),
        } as HardState;
      return;
    case RecordKind.Seal:
      reading.isSealed = true;
  }
}
