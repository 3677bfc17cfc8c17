// The log as the raft algorithm sees it: stable entries in Storage, unstable entries in memory, and the
// committed and applied indexes. It makes no decisions about elections or members.
import { assert, lostEntries } from "../../base/assert.ts";
import type { Index } from "../../base/brand.ts";
import { panic, type RaftLogger } from "./errors.ts";
import { type Entry, EntryType, NO_ENTRIES, type Snapshot } from "./message.ts";
import { RecentEntries } from "./recent-entries.ts";
import { entriesSize, entrySize } from "./sizes.ts";
import type { Storage } from "./storage.ts";
import { NO_TERM, Unstable } from "./unstable.ts";

export class RaftLog {
  readonly storage: Storage;
  readonly unstable: Unstable;
  readonly #recent: RecentEntries;
  readonly #logger: RaftLogger;
  /** The highest index known to be stored by a quorum. */
  committed: number;
  /** The highest index handed out for applying. Invariant: applied <= applying <= committed. */
  applying: number;
  /** The highest index that the state machine has acknowledged as applied. */
  applied: number;
  /** Maximum bytes of entries handed out for applying but not yet acknowledged. */
  readonly applyingBytesMax: number;
  #applyingBytes = 0;
  /**
   * The last index of the most recent batch that reached the byte limit. No further batch is handed out for applying
   * until this index is applied.
   */
  #barrier = 0;
  /** True if the next entry to apply is unreadable. It is read again after `retryUnreadable`. */
  #isNextUnreadable = false;
  readonly #aheadBytesMax: () => number;

  constructor(
    storage: Storage,
    logger: RaftLogger,
    applyingBytesMax: number,
    aheadBytesMax = (): number => 0,
    recentBytesMax?: number,
  ) {
    this.#recent = new RecentEntries(recentBytesMax);
    this.#aheadBytesMax = aheadBytesMax;
    this.storage = storage;
    this.#logger = logger;
    this.applyingBytesMax = applyingBytesMax;
    this.unstable = new Unstable(storage.lastIndex() + 1, logger);
    this.committed = storage.firstIndex() - 1;
    this.applying = this.committed;
    this.applied = this.committed;
  }

  firstIndex(): number {
    const snapshot = this.unstable.snapshot;
    return snapshot === undefined ? this.storage.firstIndex() : snapshot.metadata.index + 1;
  }

  lastIndex(): number {
    const index = this.unstable.lastIndex();
    return index >= 0 ? index : this.storage.lastIndex();
  }

  /** The term at `index`, or NO_TERM when the entry is compacted or does not exist yet. */
  term(index: number): number {
    const term = this.unstable.term(index);
    if (term !== NO_TERM) return term;
    if (index + 1 < this.firstIndex() || index > this.lastIndex()) return NO_TERM;
    const stored = this.storage.term(index as Index);
    return typeof stored === "string" ? NO_TERM : stored;
  }

  /** Like term(), but returns 0 for an unknown term. Used for log lines and some comparisons. */
  termOrZero(index: number): number {
    const term = this.term(index);
    return term === NO_TERM ? 0 : term;
  }

  lastTerm(): number {
    const index = this.lastIndex();
    const term = this.term(index);
    if (term === NO_TERM) panic(this.#logger, `unexpected error when getting the last term at ${index}`);
    return term;
  }

  matches(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /**
   * Whether a log that ends at (index, term) is at least as up to date as ours: its last term is higher, or
   * the terms are equal and it is at least as long (Raft, section 5.4.1).
   */
  isUpToDate(index: number, term: number): boolean {
    const ours = this.lastTerm();
    return term > ours || (term === ours && index >= this.lastIndex());
  }

  /** Appends one new entry of the leader. */
  push(entry: Entry): void {
    this.unstable.push(entry);
  }

  append(entries: readonly Entry[], from: number): void {
    const first = entries[from];
    if (first === undefined) return;
    if (first.index - 1 < this.committed) {
      panic(this.#logger, `after(${first.index - 1}) is out of range [committed(${this.committed})]`);
    }
    if (first.index < this.unstable.offset) this.#recent.drop();
    if (first.index < this.unstable.offset + this.unstable.entries.length)
      this.unstable.rewindTo(first.index);
    for (let i = from; i < entries.length; i++) this.unstable.push(entries[i]!);
  }

  /** See Unstable.stableTo. */
  stableTo(index: number, term: number): void {
    const stored = this.unstable.stableTo(index, term);
    if (index <= this.applied) return;
    this.#recent.keep(stored);
    this.#recent.dropApplied(this.applied);
  }

  /**
   * Appends the entries that a leader sent after (prevIndex, prevTerm). Returns the last index that now
   * matches the leader's log, or -1 when this log has no such preceding entry: the leader must then probe
   * further back.
   */
  maybeAppend(prevIndex: number, prevTerm: number, entries: readonly Entry[], committed: number): number {
    if (!this.matches(prevIndex, prevTerm)) return -1;
    const last = prevIndex + entries.length;
    const overlap = Math.min(last, this.lastIndex()) - prevIndex;
    let shared = 0;
    while (shared < overlap && this.matches(prevIndex + 1 + shared, entries[shared]!.term)) shared++;
    if (shared < overlap) this.#reportConflict(entries[shared]!);
    this.append(entries, shared);
    this.commitTo(Math.min(committed, last));
    return last;
  }

  #reportConflict({ index, term }: Entry): void {
    this.#logger.info(
      `found conflict at index ${index} [existing term: ${this.termOrZero(index)}, conflicting term: ${term}]`,
    );
    if (index <= this.committed)
      panic(this.#logger, `entry ${index} conflict with committed entry [committed(${this.committed})]`);
  }

  /**
   * Returns the last index up to `index` whose term is at most `term` or unknown. Uses binary search: terms never
   * decrease along a log, and compacted entries have NO_TERM.
   */
  findConflictByTerm(index: number, term: number): number {
    if (this.term(index) <= term) return index;
    let possible = 0;
    let tooNew = index;
    while (tooNew - possible > 1) {
      const middle = possible + Math.floor((tooNew - possible) / 2);
      if (this.term(middle) > term) tooNew = middle;
      else possible = middle;
    }
    return possible;
  }

  commitTo(index: number): void {
    if (this.committed >= index) return;
    if (this.lastIndex() < index) {
      lostEntries(
        `tocommit(${index}) is out of range [lastIndex(${this.lastIndex()})]. Was the raft log corrupted, truncated, or lost?`,
      );
    }
    this.committed = index;
  }

  /**
   * Acknowledges an applied batch. If a snapshot has superseded the batch, this only releases the batch's bytes from
   * the limit.
   */
  appliedTo(index: number, bytes: number): void {
    if (index > this.committed)
      panic(
        this.#logger,
        `applied(${index}) is out of range [prevApplied(${this.applied}), committed(${this.committed})]`,
      );
    this.applied = Math.max(this.applied, index);
    this.applying = Math.max(this.applying, index);
    this.#applyingBytes = Math.max(0, this.#applyingBytes - bytes);
    this.#recent.dropApplied(index);
  }

  /**
   * Whether committed entries can be applied now. Entries that follow a pending snapshot must wait until the snapshot
   * is applied.
   */
  canApply(allowUnstable: boolean): boolean {
    const isFree = this.applied >= this.#barrier && this.unstable.snapshot === undefined;
    return isFree && !this.#isNextUnreadable && this.applying < this.#appliableIndex(allowUnstable);
  }

  /** Returns the next batch for the state machine, which acknowledges it with appliedTo(). */
  takeCommitted(allowUnstable: boolean): readonly Entry[] {
    if (!this.canApply(allowUnstable)) return NO_ENTRIES;
    const end = this.#appliableIndex(allowUnstable);
    const room = Math.max(0, this.applyingBytesMax - this.#applyingBytes);
    const batch = this.slice(this.applying + 1, end + 1, room);
    assert(batch !== "compacted", "only applied entries are compacted");
    if (batch === "unreadable") {
      this.#isNextUnreadable = true;
      return NO_ENTRIES;
    }
    const bytes = entriesSize(batch);
    this.applying += batch.length;
    this.#applyingBytes += bytes;
    if (this.applying < end || bytes >= room) this.#barrier = this.applying;
    return batch;
  }

  /** Frees the stored entries that are cached until they are applied. Call it while the application does not apply. */
  dropRecent(): void {
    this.#recent.drop();
  }

  retryUnreadable(): void {
    this.#isNextUnreadable = false;
  }

  /** Whether the log is ahead of the storage by entries, and whether the member may go on without waiting for it. */
  get ahead(): "no" | "within bound" | "at bound" {
    const { entries, snapshot, bytes } = this.unstable;
    if (entries.length === 0 || snapshot !== undefined) return "no";
    return bytes < this.#aheadBytesMax() ? "within bound" : "at bound";
  }

  /** A membership change always waits for the storage, so that the configuration comes only from stored entries. */
  #appliableIndex(allowUnstable: boolean): number {
    const { committed } = this;
    const { offset, entries } = this.unstable;
    if (allowUnstable || committed < offset) return committed;
    if (this.ahead !== "within bound") return offset - 1;
    let index = Math.max(this.applying, offset - 1);
    while (index < committed && entries[index + 1 - offset]!.type === EntryType.Normal) index++;
    return index;
  }

  /** The snapshot to send to a member that is too far behind. */
  snapshot(): Snapshot | "temporarilyUnavailable" {
    return this.unstable.snapshot ?? this.storage.snapshot();
  }

  restore(snapshot: Snapshot): void {
    const { index, term } = snapshot.metadata;
    this.#logger.info(`log [${this.describe()}] starts to restore snapshot [index: ${index}, term: ${term}]`);
    this.committed = index;
    this.#recent.drop();
    this.unstable.restore(snapshot);
  }

  /** Returns the entries from `index` on that fit into `bytesMax`. The first entry is returned even if it is larger. */
  entriesFrom(index: number, bytesMax: number): readonly Entry[] | "compacted" | "unreadable" {
    const last = this.lastIndex();
    return index > last ? NO_ENTRIES : this.slice(index, last + 1, bytesMax);
  }

  /**
   * Returns the entries of [low, high) that fit into `bytesMax`, but at least one. Reads from Storage and the unstable
   * log.
   */
  slice(low: number, high: number, bytesMax: number): readonly Entry[] | "compacted" | "unreadable" {
    assert(low <= high, "a log slice is not reversed");
    if (low < this.firstIndex()) return "compacted";
    assert(high <= this.lastIndex() + 1, "a log slice ends within the log");
    if (low === high) return NO_ENTRIES;
    const { offset, entries } = this.unstable;
    const stored = low < offset ? this.#stored(low, Math.min(high, offset), bytesMax) : NO_ENTRIES;
    if (typeof stored === "string" || high <= offset || low + stored.length < offset) return stored;
    const result = stored.slice();
    let bytes = entriesSize(stored);
    while (low + result.length < high) {
      const entry = entries[low + result.length - offset]!;
      bytes += entrySize(entry);
      if (bytes > bytesMax && result.length > 0) break;
      result.push(entry);
    }
    return result;
  }

  #stored(low: number, high: number, bytesMax: number): readonly Entry[] | "compacted" | "unreadable" {
    const found =
      this.#recent.slice(low, high, bytesMax) ?? this.storage.entries(low as Index, high as Index, bytesMax);
    if (found === "unavailable") panic(this.#logger, `entries[${low}:${high}) is unavailable from storage`);
    return found;
  }

  /** Whether a committed membership change is not applied yet. Reads the log page by page. */
  hasUnappliedConfChange(): boolean {
    const high = this.committed + 1;
    let low = this.applied + 1;
    while (low < high) {
      const page = this.slice(low, high, this.applyingBytesMax);
      // A damaged entry may be a membership change.
      if (page === "unreadable") return true;
      if (page === "compacted" || page.length === 0) {
        panic(this.#logger, `error scanning unapplied entries [${low}, ${high})`);
      }
      for (const entry of page) if (entry.type !== EntryType.Normal) return true;
      low += page.length;
    }
    return false;
  }

  describe(): string {
    const { offset, offsetInProgress, entries } = this.unstable;
    return (
      `committed=${this.committed}, applied=${this.applied}, applying=${this.applying}, ` +
      `unstable.offset=${offset}, unstable.offsetInProgress=${offsetInProgress}, len(unstable.Entries)=${entries.length}`
    );
  }
}
