// Collects the entries of etcd's WAL on both sides of damage. Each record stores the rolling checksum, so the first record
// after a hole is the seed that verifies the next. A record that was not verified is never returned.

import { crc32c } from "../../../../base/crc32c.ts";
import { malformed } from "../../../../base/format-error.ts";
import type { DiskFile } from "../../../../ports/disk.ts";
import { readU32 } from "../../../../storage/bbolt/page.ts";
import type { ByteSource } from "../../../../storage/bbolt/reader.ts";
import type { BackendTables } from "../../../../storage/etcdfile/backend.ts";
import { BLOCK_BYTES } from "../../../../storage/etcdfile/file-source.ts";
import { FIRST_TERM } from "../../../../storage/etcdfile/first-log.ts";
import { RowCheck } from "../../../../storage/etcdfile/logged-writes.ts";
import {
  FRAME_BYTES,
  readHardState,
  readWal,
  TERM_MAX,
  WalError,
  type WalStart,
} from "../../../../storage/etcdfile/wal-reader.ts";
import { RecordType } from "../../../../storage/etcdfile/wal-record.ts";
import { decodeEntry, type Entry } from "../../../../wire/generated/raftpb.ts";
import { decodeMetadata, type Metadata } from "../../../../wire/generated/wal-metadata.ts";
import { decodeRecord, decodeSnapshot, type Record as WalRecord } from "../../../../wire/generated/walpb.ts";
import { EntryTable } from "./entry-table.ts";
import { type DamagedFile, openAll, unlessMalformed } from "./files.ts";

export const SEGMENT_NAME: RegExp = /^[0-9a-f]{16}-[0-9a-f]{16}\.wal$/;

/** The first byte of every record: the tag of its type. */
const RECORD_TAG = 0x08;

/** Its entries can be read while the files are open. */
export class ReadableLog {
  readonly segments: ByteSource[] = [];
  readonly entries: EntryTable = new EntryTable(this.segments);
  readonly damage: string[] = [];
  metadata: Metadata | undefined;
  commit = 0;
  last = 0;
  readonly snapshots: WalStart[] = [];
  /** False if the last segment ends in damage. A torn write is none, because it was never acknowledged. */
  isEndIntact = true;
  #isAfterHole = false;
  /** The log as it was before each place where records are missing. */
  readonly #holes: { readonly last: number; readonly term: number | undefined; readonly commit: number }[] =
    [];
  /** The rolling checksum at the end of the previous segment. */
  #crc: number | undefined;

  constructor(files: readonly DamagedFile[]) {
    for (const file of files) this.#scan(file, file === files.at(-1));
  }

  #scan({ path, source, settle }: DamagedFile, isLast: boolean): void {
    this.segments.push(source);
    let [crc, verified, used] = [0, 0, 0];
    for (let at = nextUsed(source, 0); at + FRAME_BYTES < source.size; at = nextUsed(source, at)) {
      const frame = frameAt(source, at);
      used = at;
      if (frame === undefined) {
        at += FRAME_BYTES;
        continue;
      }
      const { record, end, origin } = frame;
      const isSound = record.type === RecordType.Crc ? at === 0 : crc32c(record.data, crc) === record.crc;
      this.#isAfterHole ||= at > verified;
      // A missing segment, or the zeroed end of one, shows only in the checksum that the next one begins with.
      if (isSound && (at > verified || (at === 0 && record.crc !== (this.#crc ?? record.crc))))
        this.#noteHole();
      if (isSound && unlessMalformed(() => this.#add(record, origin))) {
        if (at > verified) this.damage.push(`${path} is unreadable from offset ${verified} to ${at}`);
        verified = end;
      }
      [crc, at] = [record.crc, end];
    }
    this.#crc = crc;
    settle?.();
    const rest = Math.min(FRAME_BYTES, source.size - verified);
    const isCut = verified === 0 || (rest > 0 && source.read(verified, rest).some(Boolean));
    if (isCut) this.damage.push(`${path} is unreadable from offset ${verified}`);
    if (!(isCut || used > verified) || (isLast && verified > 0 && endsInTornWrite(source))) return;
    this.#noteHole();
    if (isLast) this.isEndIntact = false;
  }

  #noteHole(): void {
    this.#holes.push({ last: this.last, term: this.entries.termOf(this.last), commit: this.commit });
  }

  #add({ type, data }: WalRecord, origin: number): true {
    if (type === RecordType.Entry) this.#addEntry(decodeEntry(data), origin);
    else if (type === RecordType.State) this.commit = Math.max(this.commit, readHardState(data).commit);
    else if (type === RecordType.Metadata) this.metadata ??= decodeMetadata(data);
    else if (type === RecordType.Snapshot) {
      const { index, term } = decodeSnapshot(data);
      this.snapshots.push({ index, term });
      // A leader's snapshot replaces the entries that were not committed.
      if (index > this.commit && !this.#isAfterHole && this.entries.termOf(index) !== term)
        this.#dropFrom(this.commit + 1);
    }
    return true;
  }

  #addEntry(entry: Entry, origin: number): void {
    const { index, term, data } = entry;
    if (term > TERM_MAX || index > TERM_MAX) malformed(0, "the type of a record is damaged");
    const lastTerm = this.entries.termOf(this.last) ?? term;
    // A committed entry is never replaced, so this block is left over from another file.
    if (index <= Math.min(this.commit, this.last)) return;
    // In the hole, a new leader may have replaced the entries that this one seems to follow.
    if (this.#isAfterHole && index <= this.last + 1 && term !== lastTerm) this.#dropFrom(this.commit + 1);
    this.#dropFrom(index);
    this.entries.add(entry, this.segments.length - 1, data.length === 0 ? 0 : origin + data.byteOffset);
    this.last = index;
    this.#isAfterHole = false;
  }

  #dropFrom(index: number): void {
    if (index > this.last) return;
    this.entries.dropFrom(index);
    this.last = index - 1;
  }

  /**
   * The last entry that follows `index` without a gap, and that no later term can have replaced. A hole may hide such a
   * replacement of the uncommitted entries before it, unless the log goes on in their term.
   */
  safeEnd(index: number): number {
    let end = this.entries.endAfter(index);
    for (const { last, term, commit } of this.#holes) {
      if (last <= index || commit >= end) continue;
      const next = this.entries.after(last);
      if (next === undefined || this.entries.termOf(next) !== term) end = commit;
    }
    return end;
  }

  /** True if entry 1 was not applied to an empty store. The first leader has term 2, so only a restore has such a snapshot. */
  get isRestored(): boolean {
    return this.snapshots.some(({ term }) => term === FIRST_TERM);
  }

  /** Returns a check for the rows of a database with these tables. */
  rowCheck(tables: BackendTables): RowCheck {
    const check = new RowCheck(tables, this.snapshots);
    for (const entry of this.entries.between()) check.addEntry(entry);
    return check;
  }

  /** Whether all entries after `index` up to `last` are readable. */
  reaches(index: number, last: number): boolean {
    return !(this.entries.endAfter(index) < last);
  }
}

/** Whether etcd would start with this last segment, and discard a partial record at its end. */
function endsInTornWrite(source: ByteSource): boolean {
  try {
    const segment = { name: "", source };
    return readWal([segment], { index: Number.MAX_SAFE_INTEGER, term: 0 }).torn !== undefined;
  } catch (error) {
    if (error instanceof WalError) return false;
    throw error;
  }
}

/** The first place from `from` on where a frame is not followed by a zero. etcd preallocates a segment with zeros. */
function nextUsed(source: ByteSource, from: number): number {
  let at = from + FRAME_BYTES;
  while (at < source.size) {
    const bytes = source.read(at, Math.min(BLOCK_BYTES - (at % BLOCK_BYTES), source.size - at));
    for (let i = 0; i < bytes.length; i += FRAME_BYTES) if (bytes[i] !== 0) return at + i - FRAME_BYTES;
    at += bytes.length;
  }
  return source.size;
}

/** `origin` turns the `byteOffset` of a view of the record into its offset in the file. */
function frameAt(
  source: ByteSource,
  at: number,
): { record: WalRecord; end: number; origin: number } | undefined {
  const head = source.read(at, FRAME_BYTES + 1);
  const [start, size] = [at + FRAME_BYTES, readU32(head, 0)];
  const padding = -size & (FRAME_BYTES - 1);
  const isFrame = readU32(head, 4) === (padding && (0x80 | padding) * 2 ** 24);
  if (!isFrame || head[FRAME_BYTES] !== RECORD_TAG || size === 0 || start + size > source.size)
    return undefined;
  const bytes = source.read(start, size);
  const record = unlessMalformed(() => decodeRecord(bytes));
  return record && { record, end: start + size + padding, origin: start - bytes.byteOffset };
}

/** Calls `use` with the segments from the position `first` on; -1 is the last. */
export async function withLog<T>(
  directory: string,
  use: (log: ReadableLog) => T | Promise<T>,
  first = 0,
): Promise<T> {
  const opened: DiskFile[] = [];
  try {
    return await use(new ReadableLog((await openAll(directory, SEGMENT_NAME, opened)).slice(first)));
  } finally {
    for (const file of opened) await file.close();
  }
}
