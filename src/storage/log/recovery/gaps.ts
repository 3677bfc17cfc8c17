// Lets a start continue past damaged records if the records around them prove what the log contained: the index and
// term of every entry after the checkpoint, and the newest term and vote. The member then fetches only the missing
// bytes, which works even if every member is damaged. Anything that is not proved is refused.
import type { CorruptionError } from "../errors.ts";
import type { EntryTable } from "../files/entry-table.ts";
import { FileDamage, pageParts } from "../files/file-damage.ts";
import {
  ENTRY_DATA_OFFSET,
  FRAME_BYTES,
  frameLength,
  getU64,
  placeSeed,
  RecordKind,
} from "../files/format.ts";
import type { LogFile } from "../files/log-file.ts";
import type { Manifest } from "../files/manifest.ts";
import { readAround } from "../files/unreadable.ts";

/** Damage to an entry that the checkpoint does not include can only be repaired from another member. */
export type Tolerance = "applied entries" | "all entries";

/** How far the next record is searched for. */
const GAP_BYTES_MAX = 4 << 20;
/** With more gaps than this, a whole copy is the faster repair. */
const GAPS_MAX = 256;

export class Gaps {
  /** The first damaged record that was skipped. */
  first: CorruptionError | undefined;
  readonly #table: EntryTable;
  readonly #manifest: Manifest | undefined;
  readonly #tolerates: Tolerance;
  #count = 0;
  /** The gap that may hide entries, and the one that may hide a hard state, until a later record rules that out. */
  #hidesEntries: CorruptionError | undefined;
  #hidesHardState: CorruptionError | undefined;
  /** The term that a damaged entry appears to have. The next record must confirm it. */
  #assumed: { readonly term: number; readonly error: CorruptionError } | undefined;
  /** The gap because of which the table starts at the checkpoint, and the index of the last sound entry. */
  #startsAtCheckpoint: CorruptionError | undefined;
  #lastIndex = 0;

  constructor(table: EntryTable, manifest: Manifest | undefined, tolerates: Tolerance) {
    this.#table = table;
    this.#manifest = manifest;
    this.#tolerates = tolerates;
  }

  /** Marks the damaged record at `offset`, and returns where the next one starts. Throws `error` if there is none. */
  async skip(file: LogFile, offset: number, error: CorruptionError): Promise<number> {
    if (++this.#count > GAPS_MAX) throw error;
    this.first ??= error;
    const buffer = new Uint8Array(Math.max(0, Math.min(GAP_BYTES_MAX, file.diskBytes - offset)));
    const bytes = buffer.subarray(0, await readAround(file.disk, buffer, offset));
    const bodyAt = (at: number): number =>
      at + FRAME_BYTES > bytes.length ? -1 : frameLength(bytes, at, placeSeed(file.number, offset + at));
    const kind = bodyAt(0) > 0 ? bytes[FRAME_BYTES - 1] : undefined;
    let length = kind === undefined ? 1 : FRAME_BYTES + bodyAt(0);
    const isAtSeal = (): boolean => file.sealed && offset + length === file.dataEnd;
    while (kind === undefined && bodyAt(length) < 1 && !isAtSeal()) if (++length >= bytes.length) throw error;
    if (kind === RecordKind.Seal || offset + length > file.diskBytes) throw error;
    file.damage ??= new FileDamage(error);
    for (const { page } of pageParts({ offset, length })) file.damage.badPages.add(page);
    if (kind === undefined || kind === RecordKind.HardState) this.#hidesHardState = error;
    const manifest = this.#manifest;
    const isReplayed = file.number !== manifest?.replayFile || offset + length > manifest.replayOffset;
    if (!isReplayed || (kind !== undefined && kind !== RecordKind.Entry)) return offset + length;
    const [term, index] = [getU64(bytes, FRAME_BYTES + 1), getU64(bytes, FRAME_BYTES + 9)];
    if (kind === undefined || !this.#mayAssume(index, term)) this.#hidesEntries = error;
    else {
      const type = bytes[FRAME_BYTES]!;
      this.#table.put(
        index,
        term,
        type,
        file.number,
        offset + ENTRY_DATA_OFFSET,
        length - ENTRY_DATA_OFFSET - 1,
      );
      file.firstIndex ||= index;
      file.lastIndex = Math.max(file.lastIndex, index);
      this.#assumed = { term, error };
    }
    return offset + length;
  }

  /** Call for each sound entry that is replayed, before it is added to the table. */
  entry(index: number, term: number): void {
    const table = this.#table;
    const error = this.#hidesEntries ?? this.#assumed?.error;
    // Within a term, entries are only appended. So an entry that continues the term leaves no room for others.
    if (error !== undefined && !this.#continuesTerm(index, term)) {
      // This entry replaces all from its index on, so the checkpoint has every earlier one that counts.
      const manifest = this.#manifest;
      if (manifest === undefined || index > manifest.appliedIndex + 1) throw error;
      table.reset(manifest.appliedIndex, manifest.appliedTerm);
      this.#startsAtCheckpoint = error;
    }
    this.#hidesEntries = this.#assumed = undefined;
    this.#lastIndex = index;
    if (this.#startsAtCheckpoint !== undefined && index <= table.startIndex)
      table.truncateFrom(table.startIndex + 1);
  }

  /** Call for each sound hard state. No earlier entry has a higher term than it. */
  hardState(term: number): void {
    this.#hidesHardState = undefined;
    if (term === this.#assumed?.term) this.#assumed = undefined;
  }

  /** Call at the end of the log, with its newest term. Throws the error of a gap whose content is still unknown. */
  end(term: number | undefined): void {
    const unconfirmed = term === this.#assumed?.term ? undefined : this.#assumed?.error;
    // If the records end before the checkpoint, what looks like a torn write has values that are in use.
    const short = this.#lastIndex < this.#table.startIndex ? this.#startsAtCheckpoint : undefined;
    const error = this.#hidesEntries ?? this.#hidesHardState ?? unconfirmed ?? short;
    if (error !== undefined) throw error;
  }

  #mayAssume(index: number, term: number): boolean {
    const isTolerated = this.#tolerates === "all entries" || index <= (this.#manifest?.appliedIndex ?? 0);
    return isTolerated && this.#hidesEntries === undefined && this.#continuesTerm(index, term);
  }

  #continuesTerm(index: number, term: number): boolean {
    const { lastIndex } = this.#table;
    return index === lastIndex + 1 && term === this.#table.termOf(lastIndex);
  }
}
