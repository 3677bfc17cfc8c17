// The revision table: one row of twelve words per revision of a key, ascending by (main, sub), in chunks of
// typed arrays. A Slot is a chunk number and a position in the chunk. Compaction leaves holes, and sparse
// neighbouring chunks are merged, so that memory shrinks with the number of rows.
import { assert } from "../../base/assert.ts";
import type { Slot } from "./contract.ts";
import type { DeletedKeys } from "./key-arena.ts";
import type { KeyId } from "./key-entry.ts";
import type { ValueChecksums } from "./value-checksums.ts";

export const CHUNK_BITS = 12;
export const CHUNK_ROWS = 1 << CHUNK_BITS;
export const CHUNK_MASK = CHUNK_ROWS - 1;

/** The words of a row. */
export const MAIN = 0; // minus the chunk's base
export const SUB = 1; // bit 31: tombstone
export const CREATE = 2; // the low 32 bits
export const VERSION = 3; // the low 32 bits
export const LEASE = 4; // index in the lease table
export const KEY = 5; // 0 = a hole
export const PREVIOUS = 6; // the key's next older row, or −1
export const NEXT = 7; // the key's next newer row, or −1
export const FILE = 8; // low half: index in the file table; high half: bits 32 to 47 of the offset
export const OFFSET = 9;
export const LENGTH = 10;
const HIGH = 11; // bits 0 to 20: the high bits of the create revision; above them, those of the version
export const ROW_WORDS = 12;

export const TOMBSTONE = 0x8000_0000 | 0;
export const SUB_MASK = 0x7fff_ffff;
const CREATE_HIGH_BITS = 21;
const CREATE_HIGH_MASK = (1 << CREATE_HIGH_BITS) - 1;
/** A key reaches this version after 27 years of 10,000 writes a second. */
const VERSION_MAX = 2 ** (64 - CREATE_HIGH_BITS) - 1;
const DELTA_MAX = 0xffff_fffe;
const TWO_32 = 2 ** 32;
const NO_ROWS = new Int32Array(0);
/** Two neighboring chunks are merged if together they have at most this many rows. */
const MERGED_ROWS_MAX = CHUNK_ROWS * 0.75;
/** Fuller chunks are merged too while more than this share of the table is unused, because holes are never reused. */
const UNUSED_SHARE_MAX = 1 / 32;
/** The number of rows between two shortcuts in a key's history. A search visits a few times this many rows. */
const SHORTCUT_ROWS = 32;
/** Shortcuts are on V8's heap, so they are discarded when this many keys have them. */
const SHORTCUT_KEYS_MAX = 1 << 16;

/** Whether a row can hold this create revision and version. Numbers from a file must be checked with it. */
export function fitsRow(create: number, version: number): boolean {
  return Number.isSafeInteger(create) && create >= 0 && version >= 0 && version <= VERSION_MAX;
}

function writeCreateAndVersion(words: Int32Array, at: number, create: number, version: number): void {
  words[at + CREATE] = create;
  words[at + VERSION] = version;
  words[at + HIGH] = (create / TWO_32) | ((version / TWO_32) << CREATE_HIGH_BITS);
}

export class RowTable {
  /** Indexed by chunk number. Public for the hot loops in this directory. */
  readonly words: Int32Array[] = [];
  readonly bases: number[] = [];
  /** The number of appended rows, and of rows that are not holes, by chunk number. */
  readonly used: number[] = [];
  readonly live: number[] = [];
  /** Chunk numbers in revision order. */
  readonly order: number[] = [];
  /** The number of times that existing slots have been renumbered. */
  renumberings = 0;
  readonly #freeNumbers: number[] = [];
  /**
   * Shortcuts into the history of each key that was read at a much older revision, newest first. Searches build these
   * lists, so writes do no extra work. The lists are discarded when any row is removed or moved.
   */
  readonly #shortcuts = new Map<KeyId, Slot[]>();
  readonly #checksums: ValueChecksums;
  #rows = 0;

  /** The table updates `checksums` when rows or values move. */
  constructor(checksums: ValueChecksums) {
    this.#checksums = checksums;
  }

  get rows(): number {
    return this.#rows;
  }

  /** Includes a checksum for each row before it is cached, so that a hash cannot exhaust the memory quota. */
  get memoryBytes(): number {
    return this.order.length * CHUNK_ROWS * (ROW_WORDS + 1) * 4;
  }

  /** Appends a row. The caller sets create revision, version, lease and value. */
  append(main: number, sub: number, key: KeyId, previous: number): Slot {
    const { order, used } = this;
    let chunk = order.length === 0 ? -1 : order[order.length - 1]!;
    if (chunk === -1 || used[chunk] === CHUNK_ROWS || main - this.bases[chunk]! > DELTA_MAX)
      chunk = this.addChunk(main);
    const row = used[chunk]!;
    used[chunk] = row + 1;
    this.live[chunk]!++;
    this.#rows++;
    const words = this.words[chunk]!;
    const at = row * ROW_WORDS;
    words[at + MAIN] = main - this.bases[chunk]!;
    words[at + SUB] = sub;
    words[at + KEY] = key;
    words[at + PREVIOUS] = previous;
    words[at + NEXT] = -1;
    return ((chunk << CHUNK_BITS) | row) as Slot;
  }

  /**
   * Appends a tombstone for each key in `deletedKeys` and links it to the key's newest row. Stores each tombstone's
   * slot in `deletedKeys` as the new newest row. Sub revisions ascend from `sub`.
   */
  appendTombstones(main: number, sub: number, deletedKeys: DeletedKeys): void {
    const { keys, rows, count } = deletedKeys;
    for (let i = 0; i < count; i++) {
      const previous = rows[i]!;
      const slot = this.append(main, (sub + i) | TOMBSTONE, keys[i]!, previous);
      const words = this.words[slot >>> CHUNK_BITS]!;
      const at = (slot & CHUNK_MASK) * ROW_WORDS;
      writeCreateAndVersion(words, at, main, 0);
      words[at + LEASE] = 0;
      words[at + FILE] = 0;
      words[at + OFFSET] = 0;
      words[at + LENGTH] = 0;
      this.words[previous >>> CHUNK_BITS]![(previous & CHUNK_MASK) * ROW_WORDS + NEXT] = slot;
      rows[i] = slot;
    }
  }

  /** Appends a chunk and returns its number. */
  addChunk(base: number): number {
    const words = new Int32Array(CHUNK_ROWS * ROW_WORDS);
    let chunk = this.#freeNumbers.pop();
    if (chunk === undefined) {
      chunk = this.words.length;
      assert(chunk < 1 << (31 - CHUNK_BITS), "rows fit into 2^31 slots");
      this.words.push(words);
      this.bases.push(base);
      this.used.push(0);
      this.live.push(0);
      this.#checksums.clearChunk(chunk);
    } else {
      this.words[chunk] = words;
      this.bases[chunk] = base;
      this.used[chunk] = 0;
      this.live[chunk] = 0;
    }
    this.order.push(chunk);
    return chunk;
  }

  /** Counts rows that a restore has written directly into a chunk's words. */
  adoptRows(chunk: number, count: number): void {
    this.used[chunk] = count;
    this.live[chunk] = count;
    this.#rows += count;
  }

  setCreateAndVersion(slot: Slot, create: number, version: number): void {
    writeCreateAndVersion(this.words[slot >>> CHUNK_BITS]!, (slot & CHUNK_MASK) * ROW_WORDS, create, version);
  }

  setLocation(slot: Slot, file: number, offset: number, length: number): void {
    const words = this.words[slot >>> CHUNK_BITS]!;
    const at = (slot & CHUNK_MASK) * ROW_WORDS;
    words[at + FILE] = file | (Math.floor(offset / TWO_32) << 16);
    words[at + OFFSET] = offset | 0;
    words[at + LENGTH] = length;
  }

  word(slot: Slot, word: number): number {
    return this.words[slot >>> CHUNK_BITS]![(slot & CHUNK_MASK) * ROW_WORDS + word]!;
  }

  setWord(slot: Slot, word: number, value: number): void {
    this.words[slot >>> CHUNK_BITS]![(slot & CHUNK_MASK) * ROW_WORDS + word] = value;
  }

  mainOf(slot: Slot): number {
    const chunk = slot >>> CHUNK_BITS;
    return this.bases[chunk]! + (this.words[chunk]![(slot & CHUNK_MASK) * ROW_WORDS + MAIN]! >>> 0);
  }

  createOf(slot: Slot): number {
    return joinWords(this.word(slot, HIGH) & CREATE_HIGH_MASK, this.word(slot, CREATE));
  }

  versionOf(slot: Slot): number {
    return joinWords(this.word(slot, HIGH) >>> CREATE_HIGH_BITS, this.word(slot, VERSION));
  }

  isTombstone(slot: Slot): boolean {
    return this.word(slot, SUB) < 0;
  }

  offsetOf(slot: Slot): number {
    return (this.word(slot, FILE) >>> 16) * TWO_32 + (this.word(slot, OFFSET) >>> 0);
  }

  lengthOf(slot: Slot): number {
    return this.word(slot, LENGTH) >>> 0;
  }

  /**
   * Finds the row that is visible at `at`, starting at the key's newest row. Returns −1 if the key does not exist at
   * `at`. With `changes`, only that many changes of revision `at` are visible.
   */
  visible(newest: number, at: number, changes?: number): number {
    let slot = this.#newestUpTo(newest, at) as Slot;
    if (changes !== undefined) {
      while (slot !== -1 && this.mainOf(slot) === at && (this.word(slot, SUB) & SUB_MASK) >= changes)
        slot = this.word(slot, PREVIOUS) as Slot;
    }
    return slot === -1 || this.isTombstone(slot) ? -1 : slot;
  }

  /** The key's newest row or tombstone that is not newer than `at`, or −1. */
  #newestUpTo(newest: number, at: number): number {
    let slot = newest;
    for (let passed = 0; slot !== -1; passed++) {
      const chunk = slot >>> CHUNK_BITS;
      const words = this.words[chunk]!;
      const place = (slot & CHUNK_MASK) * ROW_WORDS;
      if (this.bases[chunk]! + (words[place + MAIN]! >>> 0) <= at) return slot;
      if (passed === SHORTCUT_ROWS) return this.#searchShortcuts(slot as Slot, at);
      slot = words[place + PREVIOUS]!;
    }
    return -1;
  }

  /**
   * Returns the shortcuts of the key that row `start` belongs to, extending the list up to `start`. `start` must not be
   * older than the first shortcut.
   */
  #shortcutsFrom(start: Slot): Slot[] {
    const key = this.word(start, KEY);
    let shortcuts = this.#shortcuts.get(key);
    if (shortcuts === undefined) shortcuts = [start];
    else {
      const newer: Slot[] = [];
      for (let slot = start, passed = 0; slot !== shortcuts[0]; slot = this.word(slot, PREVIOUS) as Slot)
        if (passed++ % SHORTCUT_ROWS === 0) newer.push(slot);
      if (newer.length <= 1) return shortcuts;
      shortcuts = newer.concat(shortcuts);
    }
    if (this.#shortcuts.size === SHORTCUT_KEYS_MAX) this.#shortcuts.clear();
    this.#shortcuts.set(key, shortcuts);
    return shortcuts;
  }

  /**
   * Searches for the row at revision `at`, starting from the oldest shortcut that is newer than `at`, or from `start`
   * if there is none. Adds shortcuts when the search passes the end of the list.
   */
  #searchShortcuts(start: Slot, at: number): number {
    const shortcuts = this.#shortcutsFrom(start);
    let low = 0;
    let high = shortcuts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.mainOf(shortcuts[middle]!) > at) low = middle + 1;
      else high = middle;
    }
    const isBeyondLast = low === shortcuts.length;
    let slot = low === 0 ? start : shortcuts[low - 1]!;
    for (let passed = 0; slot !== -1 && this.mainOf(slot) > at; passed++) {
      if (isBeyondLast && passed > 0 && passed % SHORTCUT_ROWS === 0) shortcuts.push(slot);
      slot = this.word(slot, PREVIOUS) as Slot;
    }
    return slot;
  }

  /**
   * Returns the position of the first row or hole at or after (main, sub), as (index in `order`) × CHUNK_ROWS + row.
   * Returns order.length × CHUNK_ROWS if there is none.
   */
  seek(main: number, sub: number): number {
    const { order } = this;
    let low = 0;
    let high = order.length;
    // Search in the last chunk that starts at or before (main, sub).
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#isBefore(order[middle]!, 0, main, sub + 1)) low = middle + 1;
      else high = middle;
    }
    if (low === 0) return 0;
    const chunk = order[low - 1]!;
    let first = 0;
    let end = this.used[chunk]!;
    while (first < end) {
      const middle = (first + end) >>> 1;
      if (this.#isBefore(chunk, middle, main, sub)) first = middle + 1;
      else end = middle;
    }
    return first < this.used[chunk]! ? (low - 1) * CHUNK_ROWS + first : low * CHUNK_ROWS;
  }

  /** The slot of the row (main, sub), or −1 when it does not exist. */
  slotAt(main: number, sub: number): number {
    const position = this.seek(main, sub);
    const chunk = this.order[position >>> CHUNK_BITS];
    if (chunk === undefined) return -1;
    const slot = ((chunk << CHUNK_BITS) | (position & CHUNK_MASK)) as Slot;
    if (this.word(slot, KEY) === 0 || this.mainOf(slot) !== main) return -1;
    return (this.word(slot, SUB) & SUB_MASK) === sub ? slot : -1;
  }

  /** The number of a key's rows, counted from its newest row up to `max`. */
  historyLength(newest: number, max: number): number {
    let length = 0;
    for (let slot = newest; slot !== -1 && length < max; slot = this.word(slot as Slot, PREVIOUS)) length++;
    return length;
  }

  /** Stores a key's new id in all its rows. */
  setKey(newest: number, key: KeyId): void {
    if (this.#shortcuts.size > 0) this.#shortcuts.clear();
    for (let slot = newest as Slot; slot !== -1; slot = this.word(slot, PREVIOUS) as Slot)
      this.setWord(slot, KEY, key);
  }

  /** Turns a row into a hole. The caller must have unlinked it. */
  drop(slot: Slot): void {
    if (this.#shortcuts.size > 0) this.#shortcuts.clear();
    this.setWord(slot, KEY, 0);
    this.live[slot >>> CHUNK_BITS]!--;
    this.#rows--;
  }

  /**
   * Whether the chunk `order[index]` can be merged into the previous chunk. The last chunk is never merged, because it
   * still grows.
   */
  canMerge(index: number): boolean {
    const { order } = this;
    if (index < 1 || index >= order.length - 1) return false;
    const into = order[index - 1]!;
    const from = order[index]!;
    const isSparse = this.live[into]! + this.live[from]! <= MERGED_ROWS_MAX;
    const isWasteful =
      this.live[into]! < (1 - UNUSED_SHARE_MAX) * CHUNK_ROWS &&
      this.#rows < (1 - UNUSED_SHARE_MAX) * CHUNK_ROWS * (order.length - 2);
    if (!isSparse && !isWasteful) return false;
    return this.#lastMain(from) - this.bases[into]! <= DELTA_MAX;
  }

  /**
   * Appends the rows of the chunk `order[index]` to the previous chunk, as far as they fit. Returns true if that has
   * freed the chunk. `moved` is called for each moved row that is the newest of its key.
   */
  merge(index: number, moved: (key: KeyId, to: Slot) => void): boolean {
    const into = this.order[index - 1]!;
    const from = this.order[index]!;
    const end = this.#moveRows(into, into, 0, moved);
    this.used[into] = this.#moveRows(from, into, end, moved);
    this.live[into] = this.used[into]!;
    this.used[from] = this.#moveRows(from, from, 0, moved);
    this.live[from] = this.used[from]!;
    if (this.live[from] === 0) {
      this.remove(index);
      return true;
    }
    this.renumberings++;
    this.#shortcuts.clear();
    return false;
  }

  /** Frees the chunk `order[index]`. No key or row may still refer to it. */
  remove(index: number): void {
    const chunk = this.order[index]!;
    this.renumberings++;
    this.#shortcuts.clear();
    this.order.splice(index, 1);
    this.words[chunk] = NO_ROWS;
    this.#checksums.clearChunk(chunk);
    this.used[chunk] = 0;
    this.live[chunk] = 0;
    this.#freeNumbers.push(chunk);
  }

  /**
   * Moves the rows of chunk `from` to chunk `into`, from row `end` on until that is full, and updates the links between
   * each key's rows. Returns the new end.
   */
  #moveRows(from: number, into: number, end: number, moved: (key: KeyId, to: Slot) => void): number {
    const source = this.words[from]!;
    const target = this.words[into]!;
    const shift = this.bases[from]! - this.bases[into]!;
    const count = this.used[from]! * ROW_WORDS;
    let to = end;
    for (let at = 0; at < count && to < CHUNK_ROWS; at += ROW_WORDS) {
      const key = source[at + KEY]!;
      if (key === 0) continue;
      const place = to * ROW_WORDS;
      if (from !== into || place !== at) {
        for (let i = 0; i < ROW_WORDS; i++) target[place + i] = source[at + i]!;
        target[place + MAIN] = (source[at + MAIN]! >>> 0) + shift;
        const slot = ((into << CHUNK_BITS) | to) as Slot;
        this.#checksums.set(slot, this.#checksums.get(((from << CHUNK_BITS) | (at / ROW_WORDS)) as Slot));
        source[at + KEY] = 0;
        const previous = target[place + PREVIOUS]!;
        const next = target[place + NEXT]!;
        if (previous !== -1) this.setWord(previous as Slot, NEXT, slot);
        if (next !== -1) this.setWord(next as Slot, PREVIOUS, slot);
        else moved(key, slot);
      }
      to++;
    }
    return to;
  }

  #lastMain(chunk: number): number {
    return this.bases[chunk]! + (this.words[chunk]![(this.used[chunk]! - 1) * ROW_WORDS + MAIN]! >>> 0);
  }

  #isBefore(chunk: number, row: number, main: number, sub: number): boolean {
    const words = this.words[chunk]!;
    const at = row * ROW_WORDS;
    const rowMain = this.bases[chunk]! + (words[at + MAIN]! >>> 0);
    return rowMain < main || (rowMain === main && (words[at + SUB]! & SUB_MASK) < sub);
  }
}

/** The test keeps small numbers out of floating-point arithmetic, whose results V8 may have to allocate. */
function joinWords(high: number, low: number): number {
  return high === 0 ? low >>> 0 : high * TWO_32 + (low >>> 0);
}
