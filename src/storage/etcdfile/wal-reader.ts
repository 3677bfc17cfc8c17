// Reads etcd's write-ahead log: frames, the rolling checksum over all segments, and the rules for a torn end.
// It never repairs a file.
import { must } from "../../base/assert.ts";
import { copyBytes, EMPTY, equalBytes } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { FormatError, malformed } from "../../base/format-error.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import {
  decodeEntry,
  decodeHardState,
  type Entry,
  type HardState,
  sizeHardState,
} from "../../wire/generated/raftpb.ts";
import { decodeMetadata, type Metadata } from "../../wire/generated/wal-metadata.ts";
import {
  decodeRecord,
  decodeSnapshot,
  type Snapshot,
  type Record as WalRecord,
} from "../../wire/generated/walpb.ts";
import { Reader } from "../../wire/reader.ts";
import type { ByteSource } from "../bbolt/reader.ts";
import { RecordType } from "./wal-record.ts";

export type WalSegment = { readonly name: string; readonly source: ByteSource };

/** An error in a segment, with its offset. */
export class WalError extends Error {
  override readonly name = "WalError";
  readonly segment: string;
  readonly offset: number;
  constructor(segment: string, offset: number, reason: string) {
    super(reason);
    this.segment = segment;
    this.offset = offset;
  }
}

export const FRAME_BYTES = 8;
/** Disks write whole sectors: a sector of zeros in the last record is a torn write, not corruption. */
const SECTOR_BYTES = 512;

/** The most bytes that a record has before its data. */
const RECORD_HEAD_BYTES = 32;
const RecordTag = { Type: 0x08, Crc: 0x10, Data: 0x1a } as const;

/**
 * Used to tell a term from a member id in the same protobuf field: higher than any real term, and lower than almost any
 * id.
 */
export const TERM_MAX: number = 2 ** 40;

type Step = "record" | "end" | "torn";

/** Iterates over the records of all segments. It reads one record at a time, because a segment has 64 MB. */
class WalDecoder {
  readonly #segments: readonly WalSegment[];
  #segment = 0;
  #crc = 0;
  /** Offset after the last valid record of the segment. */
  offset = 0;
  record: WalRecord = { type: 0, crc: 0, data: new Uint8Array(0) };

  constructor(segments: readonly WalSegment[]) {
    this.#segments = segments;
  }

  get name(): string {
    return this.#segments[Math.min(this.#segment, this.#segments.length - 1)]!.name;
  }

  get #isLast(): boolean {
    return this.#segment >= this.#segments.length - 1;
  }

  /**
   * Reads the next record into `record`. Checksum records are returned too, but have already been processed.
   */
  next(): Step {
    for (;;) {
      const segment = this.#segments[this.#segment];
      if (segment === undefined) return "end";
      const { source } = segment;
      const left = source.size - this.offset;
      if (left > 0 && left < FRAME_BYTES) return this.#torn("the file ends in the middle of a frame");
      const frame = left === 0 ? EMPTY : source.read(this.offset, FRAME_BYTES);
      if (!isZero(frame, 0, frame.length)) return this.#frame(source, frame);
      const rest = Math.min(left, SECTOR_BYTES - (this.offset % SECTOR_BYTES));
      if (rest > 0 && !isZero(source.read(this.offset, rest), 0, rest))
        this.#fail("a record has length 0 but is followed by data");
      this.#segment++;
      this.offset = 0;
    }
  }

  #frame(source: ByteSource, frame: Uint8Array): Step {
    const { size, padding } = this.#readFrame(frame);
    const start = this.offset + FRAME_BYTES;
    const end = start + size + padding;
    if (end > source.size) {
      this.#rejectDamagedLength(source, start, size);
      return this.#torn("a record extends beyond the end of the file");
    }
    const record = this.#decode(size === 0 ? EMPTY : source.read(start, size));
    if (record === undefined) return this.#broken(source, start, end, "a record cannot be decoded");
    if (record.type === RecordType.Crc) {
      // A checksum of 0 means that nothing has been read yet, so there is nothing to compare with.
      if (this.#crc !== 0 && record.crc !== this.#crc)
        this.#fail("the rolling checksum does not match the previous segment");
      this.#crc = record.crc;
    } else {
      const crc = crc32c(record.data, this.#crc);
      if (crc !== record.crc) return this.#broken(source, start, end, "a record's checksum does not match");
      this.#crc = crc;
    }
    this.offset = end;
    this.record = record;
    return "record";
  }

  #readFrame(frame: Uint8Array): { size: number; padding: number } {
    let size = 0;
    for (let i = 6; i >= 0; i--) size = size * 256 + frame[i]!;
    const top = frame[7]!;
    const padding = (top & 0x80) !== 0 ? top & 0x07 : 0;
    // The length and the padding are in the same sector, so a torn write cannot make them inconsistent.
    if (padding !== (FRAME_BYTES - (size % FRAME_BYTES)) % FRAME_BYTES)
      this.#fail("the length of a record is damaged");
    return { size, padding };
  }

  #decode(bytes: Uint8Array): WalRecord | undefined {
    try {
      return decodeRecord(bytes);
    } catch (error) {
      if (error instanceof DecodeError) return undefined;
      throw error;
    }
  }

  /**
   * Reports a complete record with a wrong length field as corruption, not as a torn write. etcd would ignore that
   * record and all later records.
   */
  #rejectDamagedLength(source: ByteSource, start: number, size: number): void {
    const whole = wholeRecordBytes(source, start, this.#crc);
    if (whole !== 0 && whole !== size) this.#fail("the length of a record is damaged");
  }

  #broken(source: ByteSource, start: number, end: number, reason: string): Step {
    this.#rejectDamagedLength(source, start, end - start);
    if (!this.#isLast || !hasZeroSector(source, start, end)) this.#fail(reason);
    return "torn";
  }

  /** Only the last segment may end in the middle of a record. */
  #torn(reason: string): Step {
    if (!this.#isLast) this.#fail(reason);
    return "torn";
  }

  #fail(reason: string): never {
    throw new WalError(this.name, this.offset, reason);
  }
}

/** The length of the valid record at `start`, ignoring the length in its frame; 0 if there is no valid record. */
function wholeRecordBytes(source: ByteSource, start: number, crc: number): number {
  if (start === source.size) return 0;
  const bytes = source.read(start, Math.min(RECORD_HEAD_BYTES, source.size - start));
  const reader = new Reader(bytes, 0, bytes.length);
  const nextIs = (tag: number): boolean => bytes[reader.at] === tag && reader.tag() === tag;
  try {
    if (!nextIs(RecordTag.Type)) return 0;
    const type = reader.int64Number();
    const expected = nextIs(RecordTag.Crc) ? reader.uint32() : 0;
    const length = nextIs(RecordTag.Data) ? reader.uint32() : 0;
    if (start + reader.at + length >= source.size) return 0;
    const isValid =
      type === RecordType.Crc || crc32c(source.read(start + reader.at, length), crc) === expected;
    return isValid ? reader.at + length : 0;
  } catch (error) {
    if (error instanceof DecodeError) return 0;
    throw error;
  }
}

export function isZero(bytes: Uint8Array, from: number, to: number): boolean {
  for (let i = from; i < to; i++) if (bytes[i] !== 0) return false;
  return true;
}

function hasZeroSector(source: ByteSource, start: number, end: number): boolean {
  let at = start;
  while (at < end) {
    const sectorEnd = Math.min(end, at + SECTOR_BYTES - (at % SECTOR_BYTES));
    if (isZero(source.read(at, sectorEnd - at), 0, sectorEnd - at)) return true;
    at = sectorEnd;
  }
  return false;
}

export type WalStart = { readonly index: number; readonly term: number };

export type WalContent = {
  /** Node id and cluster id. Undefined only in a broken log without a metadata record. */
  readonly metadata: Metadata | undefined;
  readonly hardState: HardState;
  /** Entries after the start index, without gaps. Those above hardState.commit may be uncommitted. */
  readonly entries: Entry[];
  /** All snapshot records, in order. See validSnapshots. */
  readonly snapshots: Snapshot[];
  /** Set when the last segment ends in a partial record. etcd would truncate the file at this offset. */
  readonly torn: { readonly segment: string; readonly offset: number } | undefined;
};

/**
 * Reads the WAL after a snapshot, like etcd's ReadAll. An entry with a repeated index replaces the earlier entry and
 * all entries after it. `visit` sees every entry, including those before the snapshot. Entry data is copied, or left
 * empty if `needsData` returns false. Throws a WalError.
 */
export function readWal(
  segments: readonly WalSegment[],
  start: WalStart,
  visit?: (entry: Entry) => void,
  needsData?: (entry: Entry) => boolean,
): WalContent {
  const decoder = new WalDecoder(segments);
  const snapshots: Snapshot[] = [];
  const entries: Entry[] = [];
  let metadata: Uint8Array | undefined;
  let identity: Metadata | undefined;
  let hardState: HardState = { term: 0, vote: 0n, commit: 0 };
  let step = decoder.next();
  for (; step === "record"; step = decoder.next()) {
    const { type, data } = decoder.record;
    try {
      if (type === RecordType.Entry) {
        const entry = decodeEntry(data);
        if (entry.term > TERM_MAX) malformed(0, "the type of a record is damaged");
        visit?.(entry);
        if (entry.index > start.index)
          addEntry(entries, entry, needsData?.(entry) === false ? EMPTY : copyBytes(entry.data), start);
      } else if (type === RecordType.State) hardState = readHardState(data);
      else if (type === RecordType.Snapshot) snapshots.push(decodeSnapshot(data));
      else if (type === RecordType.Metadata) {
        if (metadata !== undefined && !equalBytes(metadata, data))
          malformed(0, "wal: conflicting metadata found");
        metadata = copyBytes(data);
        identity = decodeMetadata(data);
      } else if (type !== RecordType.Crc) malformed(0, `unexpected block type ${type}`);
    } catch (error) {
      if (error instanceof FormatError) throw new WalError(decoder.name, decoder.offset, error.message);
      if (error instanceof DecodeError)
        throw new WalError(decoder.name, decoder.offset, "a record's message cannot be decoded");
      throw error;
    }
  }
  const torn = step === "torn" ? { segment: decoder.name, offset: decoder.offset } : undefined;
  return {
    metadata: identity,
    hardState,
    entries,
    snapshots,
    torn,
  };
}

/** The checksum does not cover a record's type, so an entry can look like a hard state. */
export function readHardState(data: Uint8Array): HardState {
  const state = decodeHardState(data);
  const { term, vote, commit } = state;
  // etcd also writes fields that are zero, using two bytes for each.
  const zeros = [term === 0, vote === 0n, commit === 0].filter(Boolean).length;
  if (data.length > sizeHardState(state) + 2 * zeros || (term === 0 && commit > 0))
    malformed(0, "the type of a record is damaged");
  return state;
}

function addEntry(entries: Entry[], entry: Entry, data: Uint8Array, start: WalStart): void {
  const at = entry.index - start.index - 1;
  if (at > entries.length) {
    malformed(
      0,
      `wal: slice bounds out of range: entry ${entry.index} comes after entry ${start.index + entries.length}`,
    );
  }
  entries.length = at;
  entries.push({ term: entry.term, index: entry.index, type: entry.type, data });
}

/** The valid snapshot records: those not above the commit index. */
export function validSnapshots(content: WalContent): Snapshot[] {
  return content.snapshots.filter((snapshot) => snapshot.index <= content.hardState.commit);
}

const NAME = /^([0-9a-f]{16})-([0-9a-f]{16})\.wal$/;

/** Parses the sequence number and the first index from a segment's name. */
export function parseWalName(name: string): { sequence: number; index: number } | undefined {
  const match = NAME.exec(name);
  if (match === null) return undefined;
  return { sequence: Number.parseInt(match[1]!, 16), index: Number.parseInt(match[2]!, 16) };
}

export function walName(sequence: number, index: number): string {
  return `${sequence.toString(16).padStart(16, "0")}-${index.toString(16).padStart(16, "0")}.wal`;
}

/**
 * Selects, from sorted names, the segments with entries after `index`. Returns an error message if the WAL begins after
 * `index` or a segment is missing.
 */
export function selectWalNames(names: readonly string[], index: number): readonly string[] | string {
  const parsed = names.map((name) => must(parseWalName(name), "the segment name is valid"));
  const first = parsed.findLastIndex((each) => each.index <= index);
  if (first < 0) return `wal: file not found which matches the snapshot index '${index}'`;
  for (let i = first + 1; i < parsed.length; i++) {
    if (parsed[i]!.sequence !== parsed[i - 1]!.sequence + 1) {
      return `wal: file sequence numbers (starting from ${first}) do not increase continuously`;
    }
  }
  return names.slice(first);
}
