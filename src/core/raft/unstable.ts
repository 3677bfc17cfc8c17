// The tail of the log that is not yet known to be on stable storage: new entries and a received snapshot. Both are kept
// here until their write is acknowledged, because Storage does not return them before that.
import { assert } from "../../base/assert.ts";
import type { RaftLogger } from "./errors.ts";
import { type Entry, NO_ENTRIES, type Snapshot } from "./message.ts";

/** Returned instead of a term when there is no such entry. Real terms are never negative. */
export const NO_TERM = -1;

/** About the memory that an entry takes beside its data. */
const ENTRY_OVERHEAD_BYTES = 256;

export class Unstable {
  readonly #logger: RaftLogger;
  /** A received snapshot that Storage does not hold yet. */
  snapshot: Snapshot | undefined = undefined;
  /** The received snapshot, until it is handed out for writing. */
  #snapshotToWrite: Snapshot | undefined = undefined;
  /**
   * entries[i] has index offset + i. If `offset` is not above Storage's last index, the next write truncates
   * Storage there.
   */
  entries: Entry[] = [];
  offset: number;
  /** About the memory that `entries` take. */
  bytes = 0;
  /** How many entries at the end have not been handed out for writing. */
  #toWrite = 0;

  constructor(offset: number, logger: RaftLogger) {
    this.#logger = logger;
    this.offset = offset;
  }

  /** The first index that has not been handed out for writing. */
  get offsetInProgress(): number {
    return this.offset + this.entries.length - this.#toWrite;
  }

  /** The last index in the unstable log, or -1 when the unstable log is empty. */
  lastIndex(): number {
    return (this.entries.at(-1) ?? this.snapshot?.metadata)?.index ?? -1;
  }

  /** The term at `index`, or NO_TERM when the entry is not in the unstable log. */
  term(index: number): number {
    const held = index >= this.offset ? this.entries[index - this.offset] : this.snapshot?.metadata;
    return held?.index === index ? held.term : NO_TERM;
  }

  hasNextEntries(): boolean {
    return this.#toWrite > 0;
  }

  /** Entries not handed out yet, in a new list that the caller may keep. */
  nextEntries(): readonly Entry[] {
    return this.#toWrite > 0 ? this.entries.slice(-this.#toWrite) : NO_ENTRIES;
  }

  nextSnapshot(): Snapshot | undefined {
    return this.#snapshotToWrite;
  }

  /** Records that everything in the unstable log has been handed out for writing. */
  acceptInProgress(): void {
    this.#toWrite = 0;
    this.#snapshotToWrite = undefined;
  }

  /**
   * Handles the acknowledgement of a write that ended at (index, term). If that entry is still in the unstable log, all
   * earlier entries were written too (Log Matching, Raft section 5.3), so they are removed and returned.
   */
  stableTo(index: number, term: number): readonly Entry[] {
    const held = this.entries[index - this.offset]?.term;
    if (held !== term) {
      const what =
        held === undefined
          ? `index ${index} missing from`
          : `(index,term)=(${index},${term}) mismatched with entry at (${index},${held}) in`;
      this.#logger.info(`entry at ${what} unstable log; ignoring`);
      return NO_ENTRIES;
    }
    const written = this.entries;
    this.entries = written.splice(index + 1 - this.offset);
    this.offset += written.length;
    this.#forget(written);
    this.#toWrite = Math.min(this.#toWrite, this.entries.length);
    return written;
  }

  stableSnapshotTo(index: number): void {
    if (this.snapshot?.metadata.index !== index) return;
    this.snapshot = undefined;
    this.#snapshotToWrite = undefined;
  }

  /** Replaces everything by the snapshot. */
  restore(snapshot: Snapshot): void {
    this.#keep(0);
    this.offset = snapshot.metadata.index + 1;
    this.snapshot = snapshot;
    this.#snapshotToWrite = snapshot;
  }

  /** Appends an entry. All appends go through this method. */
  push(entry: Entry): void {
    assert(entry.index === this.offset + this.entries.length, "a pushed entry follows the last one");
    this.entries.push(entry);
    this.bytes += entry.data.length + ENTRY_OVERHEAD_BYTES;
    this.#toWrite++;
  }

  /**
   * Truncates the log at `index`, where the next entry must be pushed. Storage is truncated when that entry is written.
   */
  rewindTo(index: number): void {
    this.offset = Math.min(this.offset, index);
    this.#keep(index - this.offset);
    const what =
      index > this.offset ? "truncate the unstable entries before" : "replace the unstable entries from";
    this.#logger.info(`${what} index ${index}`);
  }

  #keep(count: number): void {
    const dropped = this.entries.splice(count);
    this.#toWrite = Math.max(0, this.#toWrite - dropped.length);
    this.#forget(dropped);
  }

  #forget(entries: readonly Entry[]): void {
    for (let i = 0; i < entries.length; i++) this.bytes -= entries[i]!.data.length + ENTRY_OVERHEAD_BYTES;
  }
}
