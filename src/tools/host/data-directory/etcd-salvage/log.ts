// Collects the entries of etcd's WAL on both sides of damage. Each record stores the rolling checksum, so the first record
// after a hole is the seed that verifies the next. A record that was not verified is never returned.

import { crc32c } from "../../../../base/crc32c.ts";
import { malformed } from "../../../../base/format-error.ts";
import { readU32 } from "../../../../storage/bbolt/page.ts";
import type { BackendTables } from "../../../../storage/etcdfile/backend.ts";
import { FIRST_TERM } from "../../../../storage/etcdfile/first-log.ts";
import { RowCheck } from "../../../../storage/etcdfile/logged-writes.ts";
import {
  FRAME_BYTES,
  readHardState,
  TERM_MAX,
  type WalStart,
} from "../../../../storage/etcdfile/wal-reader.ts";
import { RecordType } from "../../../../storage/etcdfile/wal-record.ts";
import { decodeEntry, type Entry } from "../../../../wire/generated/raftpb.ts";
import { decodeMetadata, type Metadata } from "../../../../wire/generated/wal-metadata.ts";
import { decodeRecord, decodeSnapshot, type Record as WalRecord } from "../../../../wire/generated/walpb.ts";
import { type DamagedFile, unlessMalformed } from "./files.ts";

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
  #isAfterHole = false;

  constructor(files: readonly DamagedFile[]) {
    for (const file of files) this.#scan(file);
  }

  #scan({ path, source }: DamagedFile): void {
    const bytes = source.read(0, source.size);
    this.segments.push(bytes);
    let [crc, verified] = [0, 0];
    for (let at = 0; at + FRAME_BYTES < bytes.length; ) {
      const frame = bytes[at + FRAME_BYTES] === 0 ? undefined : frameAt(bytes, at);
      if (frame === undefined) {
        at += FRAME_BYTES;
        continue;
      }
      const { record, end } = frame;
      const isSound = record.type === RecordType.Crc ? at === 0 : crc32c(record.data, crc) === record.crc;
      this.#isAfterHole ||= at > verified;
      if (isSound && unlessMalformed(() => this.#add(record))) {
        if (at > verified) this.damage.push(`${path} is unreadable from offset ${verified} to ${at}`);
        verified = end;
      }
      [crc, at] = [record.crc, end];
    }
    if (verified === 0 || bytes.subarray(verified, verified + FRAME_BYTES).some(Boolean))
      this.damage.push(`${path} is unreadable from offset ${verified}`);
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

function frameAt(bytes: Uint8Array, at: number): { record: WalRecord; end: number } | undefined {
  const [start, size] = [at + FRAME_BYTES, readU32(bytes, at)];
  const padding = -size & (FRAME_BYTES - 1);
  const isFrame = readU32(bytes, at + 4) === (padding && (0x80 | padding) * 2 ** 24);
  if (!isFrame || size === 0 || start + size > bytes.length) return undefined;
  const record = unlessMalformed(() => decodeRecord(bytes, start, start + size));
  return record && { record, end: start + size + padding };
}
