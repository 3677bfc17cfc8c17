// Implements Raft's storage interface. Terms come from the entry table. Data is read through the block cache, which
// verifies checksums. Returned entries own their bytes.

import type { Index, Term } from "../../../base/brand.ts";
import { ColdDataError } from "../../../base/cold-data.ts";
import type { FileNumber, ValueReader } from "../../../core/mvcc/contract.ts";
import type { Entry, EntryType, RaftStorage } from "../contract.ts";
import { CorruptionError } from "../errors.ts";
import type { EntryTable } from "../files/entry-table.ts";

function varintBytes(n: number): number {
  let bytes = 1;
  for (let rest = n; rest >= 128; rest = Math.floor(rest / 128)) bytes++;
  return bytes;
}

/** Encoded size of a raftpb.Entry, which Raft's message size limit refers to. */
function entryBytes(term: number, index: number, length: number): number {
  const data = length === 0 ? 0 : 1 + varintBytes(length) + length;
  return 4 + varintBytes(term) + varintBytes(index) + data;
}

export class RaftView implements RaftStorage {
  readonly #table: EntryTable;
  readonly #values: ValueReader;

  constructor(table: EntryTable, values: ValueReader) {
    this.#table = table;
    this.#values = values;
  }

  firstIndex(): Index {
    return (this.#table.startIndex + 1) as Index;
  }

  /** The total data size of the entries after `index`. */
  bytesAfter(index: number): number {
    return this.#table.bytesAfter(index);
  }

  lastIndex(): Index {
    return this.#table.lastIndex;
  }

  term(index: Index): Term | "compacted" | "unavailable" {
    const table = this.#table;
    if (index < table.startIndex) return "compacted";
    if (index > table.lastIndex) return "unavailable";
    return table.termOf(index) as Term;
  }

  /**
   * Entries [low, high): at least one, then as many as are readable and fit into `bytesMax`. Throws a CorruptionError or
   * a ColdDataError if the first one is not.
   */
  entries(low: Index, high: Index, bytesMax: number): Entry[] | "compacted" | "unavailable" {
    const table = this.#table;
    if (low <= table.startIndex) return "compacted";
    if (high > table.lastIndex + 1) return "unavailable";
    let end: number = low;
    let dataBytes = 0;
    for (let size = 0; end < high; end++) {
      const length = table.lengthOf(end);
      size += entryBytes(table.termOf(end), end, length);
      if (size > bytesMax && end > low) break;
      dataBytes += length;
    }
    const bytes = new Uint8Array(dataBytes);
    const entries: Entry[] = [];
    for (let index: number = low, at = 0; index < end; index++) {
      const length = table.lengthOf(index);
      try {
        this.#values.copyValue(table.fileOf(index) as FileNumber, table.offsetOf(index), length, bytes, at);
      } catch (error) {
        if (index === low && error instanceof ColdDataError)
          for (let next = low + 1; next < end; next++)
            error.add(table.fileOf(next), table.offsetOf(next), table.lengthOf(next));
        if (index === low || !(error instanceof CorruptionError || error instanceof ColdDataError))
          throw error;
        break;
      }
      entries.push({
        term: table.termOf(index) as Term,
        index: index as Index,
        type: table.typeOf(index) as EntryType,
        data: bytes.subarray(at, at + length),
      });
      at += length;
    }
    return entries;
  }
}
