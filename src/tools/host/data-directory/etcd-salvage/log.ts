// Collects the entries of etcd's WAL on both sides of damage. Each record stores the rolling checksum, so the first record
// after a hole is the seed that verifies the next. A record that was not verified is never returned.

import { crc32c } from "../../../../base/crc32c.ts";
import { malformed } from "../../../../base/format-error.ts";
import type { DiskFile } from "../../../../ports/disk.ts";
import { readU32 } from "../../../../storage/bbolt/page.ts";
import { bytesSource } from "../../../../storage/bbolt/reader.ts";
import type { BackendTables } from "../../../../storage/etcdfile/backend.ts";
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
import { type DamagedFile, openAll, unlessMalformed } from "./files.ts";

export const SEGMENT_NAME: RegExp = /^[0-9a-f]{16}-[0-9a-f]{16}\.wal$/;

/** `data` is at `offset` of the segment with this position in `ReadableLog.segments`. */
export type LoggedEntry = Entry & { readonly segment: number; readonly offset: number };

export class ReadableLog {
  readonly segments: Uint8Array[] = [];
  /** By index, in ascending order. */
  readonly entries: Map<number, LoggedEntry> = new Map();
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

  #scan({ path, source }: DamagedFile, isLast: boolean): void {
    const bytes = source.read(0, source.size);
    this.segments.push(bytes);
    let [crc, verified, used] = [0, 0, 0];
    for (let at = 0; at + FRAME_BYTES < bytes.length; ) {
      const isBlank = bytes[at + FRAME_BYTES] === 0;
      const frame = isBlank ? undefined : frameAt(bytes, at);
      if (!isBlank) used = at;
      if (frame === undefined) {
        at += FRAME_BYTES;
        continue;
      }
      const { record, end } = frame;
      const isSound = record.type === RecordType.Crc ? at === 0 : crc32c(record.data, crc) === record.crc;
      this.#isAfterHole ||= at > verified;
      // A missing segment, or the zeroed end of one, shows only in the checksum that the next one begins with.
      if (isSound && (at > verified || (at === 0 && record.crc !== (this.#crc ?? record.crc))))
        this.#noteHole();
      if (isSound && unlessMalformed(() => this.#add(record))) {
        if (at > verified) this.damage.push(`${path} is unreadable from offset ${verified} to ${at}`);
        verified = end;
      }
      [crc, at] = [record.crc, end];
    }
    this.#crc = crc;
    const isCut = verified === 0 || bytes.subarray(verified, verified + FRAME_BYTES).some(Boolean);
    if (isCut) this.damage.push(`${path} is unreadable from offset ${verified}`);
    if (!(isCut || used > verified) || (isLast && verified > 0 && endsInTornWrite(bytes))) return;
    this.#noteHole();
    if (isLast) this.isEndIntact = false;
  }

  #noteHole(): void {
    this.#holes.push({ last: this.last, term: this.entries.get(this.last)?.term, commit: this.commit });
  }

  #add({ type, data }: WalRecord): true {
    if (type === RecordType.Entry) this.#addEntry(decodeEntry(data));
    else if (type === RecordType.State) this.commit = Math.max(this.commit, readHardState(data).commit);
    else if (type === RecordType.Metadata) this.metadata ??= decodeMetadata(data);
    else if (type === RecordType.Snapshot) {
      const { index, term } = decodeSnapshot(data);
      this.snapshots.push({ index, term });
      // A leader's snapshot replaces the entries that were not committed.
      if (index > this.commit && !this.#isAfterHole && this.entries.get(index)?.term !== term)
        this.#dropFrom(this.commit + 1);
    }
    return true;
  }

  #addEntry(entry: Entry): void {
    const { index, term, data } = entry;
    if (term > TERM_MAX || index > TERM_MAX) malformed(0, "the type of a record is damaged");
    const lastTerm = this.entries.get(this.last)?.term ?? term;
    // A committed entry is never replaced, so this block is left over from another file.
    if (index <= Math.min(this.commit, this.last)) return;
    // In the hole, a new leader may have replaced the entries that this one seems to follow.
    if (this.#isAfterHole && index <= this.last + 1 && term !== lastTerm) this.#dropFrom(this.commit + 1);
    this.#dropFrom(index);
    const offset = data.byteOffset - this.segments.at(-1)!.byteOffset;
    this.entries.set(index, { ...entry, segment: this.segments.length - 1, offset });
    this.last = index;
    this.#isAfterHole = false;
  }

  #dropFrom(index: number): void {
    for (; this.last >= index; this.last--) this.entries.delete(this.last);
  }

  /** The entries from `index` to the next one that is missing. */
  *from(index: number): Generator<LoggedEntry> {
    for (let at = index; this.entries.has(at); at++) yield this.entries.get(at)!;
  }

  /** The entries up to `index`, back to the next one that is missing. */
  upTo(index: number): LoggedEntry[] {
    const entries: LoggedEntry[] = [];
    for (let at = index; this.entries.has(at); at--) entries.push(this.entries.get(at)!);
    return entries.reverse();
  }

  /**
   * The last entry that follows `index` without a gap, and that no later term can have replaced. A hole may hide such a
   * replacement of the uncommitted entries before it, unless the log goes on in their term.
   */
  safeEnd(index: number): number {
    let end = index;
    while (this.entries.has(end + 1)) end++;
    const indexes = [...this.entries.keys()];
    for (const { last, term, commit } of this.#holes) {
      if (last <= index || commit >= end) continue;
      const next = indexes.find((each) => each > last);
      if (next === undefined || this.entries.get(next)!.term !== term) end = commit;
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
    for (const entry of this.entries.values()) check.addEntry(entry);
    return check;
  }

  /** Whether all entries after `index` up to `last` are readable. */
  reaches(index: number, last: number): boolean {
    for (let at = index + 1; at <= last; at++) if (!this.entries.has(at)) return false;
    return true;
  }
}

/** Whether etcd would start with this last segment, and discard a partial record at its end. */
function endsInTornWrite(bytes: Uint8Array): boolean {
  try {
    const segment = { name: "", source: bytesSource(bytes) };
    return readWal([segment], { index: Number.MAX_SAFE_INTEGER, term: 0 }).torn !== undefined;
  } catch (error) {
    if (error instanceof WalError) return false;
    throw error;
  }
}

function frameAt(bytes: Uint8Array, at: number): { record: WalRecord; end: number } | undefined {
  const [start, size] = [at + FRAME_BYTES, readU32(bytes, at)];
  const padding = -size & (FRAME_BYTES - 1);
  const isFrame = readU32(bytes, at + 4) === (padding && (0x80 | padding) * 2 ** 24);
  if (!isFrame || size === 0 || start + size > bytes.length) return undefined;
  const record = unlessMalformed(() => decodeRecord(bytes, start, start + size));
  return record && { record, end: start + size + padding };
}

/** Reads the segments from the position `first` on; -1 is the last. */
export async function readLog(directory: string, first = 0): Promise<ReadableLog> {
  const opened: DiskFile[] = [];
  try {
    return new ReadableLog((await openAll(directory, SEGMENT_NAME, opened)).slice(first));
  } finally {
    for (const file of opened) await file.close();
  }
}
