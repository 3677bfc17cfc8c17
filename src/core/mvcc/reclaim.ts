// Supports reclaiming log files in two steps: finding the revisions whose values are in given files, in key order, and
// recording that a value was copied to another file. The store may change between the steps, so a revision is
// identified by (main, sub) and its old location, never by a Slot. A revision that was removed or moved in the meantime
// is skipped.
import type { FileNumber, Slot, SlotList } from "./contract.ts";
import type { KeyId } from "./key-entry.ts";
import { NO_LEAF } from "./key-tree.ts";
import { FILE, PREVIOUS, SUB, SUB_MASK } from "./row-table.ts";
import { pushSlot } from "./slot-list.ts";
import type { Tables } from "./tables.ts";

/** A continuation token holds the last row read (main 0 means all rows of the key), followed by the key. */
const TOKEN_HEAD_BYTES = 12;

/**
 * Appends the rows whose values are in `files`: keys ascending, the newest row of each key first. Reads about `rowsMax`
 * rows. Returns the `from` of the next call, or undefined at the end. Writes and compactions between calls are allowed.
 */
export function rowsInFiles(
  tables: Tables,
  files: ReadonlySet<FileNumber>,
  from: Uint8Array | undefined,
  rowsMax: number,
  out: SlotList,
): Uint8Array | undefined {
  const { arena, tree } = tables;
  const wanted = new Uint8Array(tables.files.numbers.length);
  for (const file of files) {
    const index = tables.files.find(file);
    if (index !== undefined && index !== 0) wanted[index] = 1;
  }
  if (from === undefined) tree.seekFirst();
  else {
    arena.probe(from.subarray(TOKEN_HEAD_BYTES));
    tree.seek();
  }
  let { leaf, index } = tree;
  let resumes = from !== undefined;
  let left = Math.max(1, rowsMax);
  while (leaf !== NO_LEAF) {
    const words = tree.leafWords(leaf);
    const start = tree.leafStart(leaf);
    const count = tree.leafCount(leaf);
    for (; index < count; index++) {
      const id = words[start + index]!;
      const first = resumes && arena.equalsProbe(id) ? olderThan(tables, id, from!) : arena.newestOf(id);
      resumes = false;
      const stopped = takeRows(tables, wanted, first, left, out);
      left -= stopped.looked;
      if (left <= 0) return token(tables, id, stopped.last);
    }
    leaf = tree.nextLeaf(leaf);
    index = 0;
  }
  return undefined;
}

/** Reads up to `max` rows of a key. `last` is the last row read if older rows remain, otherwise −1. */
function takeRows(
  tables: Tables,
  wanted: Uint8Array,
  first: number,
  max: number,
  out: SlotList,
): { looked: number; last: number } {
  const { rows } = tables;
  let looked = 0;
  for (let slot = first; slot !== -1; slot = rows.word(slot as Slot, PREVIOUS)) {
    if (wanted[rows.word(slot as Slot, FILE) & 0xffff] === 1) pushSlot(out, slot as Slot);
    looked++;
    if (looked < max) continue;
    return { looked, last: rows.word(slot as Slot, PREVIOUS) === -1 ? -1 : slot };
  }
  return { looked, last: -1 };
}

function token(tables: Tables, id: KeyId, last: number): Uint8Array {
  const { arena, rows } = tables;
  const bytes = new Uint8Array(TOKEN_HEAD_BYTES + arena.lengthOf(id));
  const head = new DataView(bytes.buffer);
  if (last !== -1) {
    head.setFloat64(0, rows.mainOf(last as Slot));
    head.setUint32(8, rows.word(last as Slot, SUB) & SUB_MASK);
  }
  arena.copyBytes(id, bytes, TOKEN_HEAD_BYTES);
  return bytes;
}

/** Returns the key's newest row that is older than the row in the continuation token. */
function olderThan(tables: Tables, id: KeyId, from: Uint8Array): number {
  const { arena, rows } = tables;
  const head = new DataView(from.buffer, from.byteOffset, TOKEN_HEAD_BYTES);
  const main = head.getFloat64(0);
  const sub = head.getUint32(8);
  if (main === 0) return -1;
  const there = rows.slotAt(main, sub) as Slot;
  if (there !== -1) return rows.word(there, PREVIOUS);
  let slot = arena.newestOf(id) as Slot;
  while (slot !== -1) {
    const rowMain = rows.mainOf(slot);
    if (rowMain < main || (rowMain === main && (rows.word(slot, SUB) & SUB_MASK) < sub)) break;
    slot = rows.word(slot, PREVIOUS) as Slot;
  }
  return slot;
}

/** The old and new locations of a value. */
export type Relocation = {
  readonly main: number;
  readonly sub: number;
  readonly fromFile: FileNumber;
  readonly fromOffset: number;
  readonly toFile: FileNumber;
  readonly toOffset: number;
};

/**
 * Records a value's new location. Returns false if the revision was removed or its value has already moved; the new
 * copy of the value is then unused.
 */
export function relocate(tables: Tables, relocation: Relocation): boolean {
  const { rows, files } = tables;
  const slot = rows.slotAt(relocation.main, relocation.sub) as Slot;
  if (slot === -1) return false;
  const file = rows.word(slot, FILE) & 0xffff;
  if (file === 0 || files.numbers[file] !== relocation.fromFile) return false;
  if (rows.offsetOf(slot) !== relocation.fromOffset) return false;
  const length = rows.lengthOf(slot);
  const to = files.retain(relocation.toFile, length);
  files.release(file, length);
  rows.setLocation(slot, to, relocation.toOffset, length);
  return true;
}
