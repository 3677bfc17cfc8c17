// Iterates over all rows up to a revision, in revision order, and encodes each as etcd's backend stores it. Backups
// read every row twice, so this iterator reads the revision table directly, which is faster than SlotView. The bytes
// equal those of key-value.ts. Use it only while the store is held (Store.hold).

import type { ByteBuffer } from "../../base/byte-buffer.ts";
import type { ColdDataError } from "../../base/cold-data.ts";
import {
  sizeBigint,
  sizeUint64Number,
  sizeVarint32,
  writeBigint,
  writeUint64Number,
} from "../../wire/writer.ts";
import type { Slot, ValueReader } from "./contract.ts";
import type { KeyArena } from "./key-arena.ts";
import {
  CREATE_REVISION_TAG,
  KEY_TAG,
  LEASE_TAG,
  MOD_REVISION_TAG,
  VALUE_TAG,
  VERSION_TAG,
} from "./key-value.ts";
import { CHUNK_BITS, FILE, KEY, LEASE, LENGTH, MAIN, OFFSET, ROW_WORDS, SUB, SUB_MASK } from "./row-table.ts";
import type { Tables } from "./tables.ts";

const TWO_32 = 2 ** 32;
/** Looking at more rows would take too long for one turn. */
const ROWS_AHEAD_MAX = 65_536;
const NO_WORDS = new Int32Array(0);

export class StoredRows {
  /** Columns of the current row; see next(). */
  main = 0;
  sub = 0;
  tombstone = false;
  /** Size of the row's KeyValue in bytes. */
  size = 0;
  readonly #tables: Tables;
  readonly #arena: KeyArena;
  readonly #until: number;
  /**
   * The current chunk: its index in the row table's `order`, its number, its words, and the current position in those
   * words.
   */
  #index = -1;
  #chunk = 0;
  #base = 0;
  #words: Int32Array = NO_WORDS;
  #at = 0;
  #end = 0;
  #keyLength = 0;
  #create = 0;
  #version = 0;

  constructor(tables: Tables, until: number) {
    this.#tables = tables;
    this.#arena = tables.arena;
    this.#until = until;
  }

  next(): boolean {
    this.#at += ROW_WORDS;
    for (;;) {
      while (this.#at >= this.#end) if (!this.#nextChunk()) return false;
      if (this.#words[this.#at + KEY] !== 0) break;
      this.#at += ROW_WORDS;
    }
    const words = this.#words;
    const at = this.#at;
    const main = this.#base + (words[at + MAIN]! >>> 0);
    if (main > this.#until) return false;
    const sub = words[at + SUB]!;
    this.main = main;
    this.sub = sub & SUB_MASK;
    this.tombstone = sub < 0;
    this.#keyLength = this.#arena.lengthOf(words[at + KEY]!);
    this.size = this.#sizeOf(words, at);
    return true;
  }

  /** Writes the row's KeyValue, which is `size` bytes long. */
  write(values: ValueReader, buffer: ByteBuffer, start: number): void {
    const keyLength = this.#keyLength;
    if (keyLength === 0) return;
    const words = this.#words;
    const row = this.#at;
    let at = writeField(KEY_TAG, keyLength, buffer, start);
    at += this.#arena.copyInto(words[row + KEY]!, buffer, at);
    if (this.tombstone) return;
    if (this.#create > 0) at = writeField(CREATE_REVISION_TAG, this.#create, buffer, at);
    at = writeField(MOD_REVISION_TAG, this.main, buffer, at);
    if (this.#version > 0) at = writeField(VERSION_TAG, this.#version, buffer, at);
    const length = words[row + LENGTH]! >>> 0;
    if (length > 0) {
      at = writeField(VALUE_TAG, length, buffer, at);
      const file = words[row + FILE]!;
      const offset = (file >>> 16) * TWO_32 + (words[row + OFFSET]! >>> 0);
      values.copyValue(this.#tables.files.numbers[file & 0xffff]!, offset, length, buffer.bytes, at);
      at += length;
    }
    const lease = words[row + LEASE]!;
    if (lease === 0) return;
    buffer.bytes[at] = LEASE_TAG;
    writeBigint(this.#tables.leases.ids[lease]!, buffer.bytes, at + 1);
  }

  /** Adds the values of the current row and of those after it to a cold read. */
  addFollowing(cold: ColdDataError): void {
    const { rows, files } = this.#tables;
    let row = this.#at / ROW_WORDS;
    for (
      let index = Math.max(0, this.#index), left = ROWS_AHEAD_MAX;
      index < rows.order.length;
      index++, row = 0
    ) {
      const chunk = rows.order[index]!;
      for (; row < rows.used[chunk]!; row++) {
        const slot = ((chunk << CHUNK_BITS) | row) as Slot;
        if (left-- === 0 || rows.mainOf(slot) > this.#until) return;
        if (rows.word(slot, KEY) === 0) continue;
        const file = files.numbers[rows.word(slot, FILE) & 0xffff]!;
        if (!cold.add(file, rows.offsetOf(slot), rows.lengthOf(slot))) return;
      }
    }
  }

  #sizeOf(words: Int32Array, at: number): number {
    const keyLength = this.#keyLength;
    // `etcdutl snapshot restore --bump-revision` leaves a marker row, which is stored as zero bytes.
    if (keyLength === 0) return 0;
    let size = 1 + sizeVarint32(keyLength) + keyLength;
    if (this.tombstone) return size;
    const main = this.main;
    const mainSize = 1 + sizeUint64Number(main);
    const slot = ((this.#chunk << CHUNK_BITS) | (at / ROW_WORDS)) as Slot;
    const create = this.#tables.rows.createOf(slot);
    const version = this.#tables.rows.versionOf(slot);
    this.#create = create;
    this.#version = version;
    if (create > 0) size += create === main ? mainSize : 1 + sizeUint64Number(create);
    size += mainSize;
    if (version > 0) size += 1 + sizeUint64Number(version);
    const length = words[at + LENGTH]! >>> 0;
    if (length > 0) size += 1 + sizeVarint32(length) + length;
    const lease = words[at + LEASE]!;
    return lease === 0 ? size : size + 1 + sizeBigint(this.#tables.leases.ids[lease]!);
  }

  #nextChunk(): boolean {
    const { rows } = this.#tables;
    if (++this.#index >= rows.order.length) return false;
    this.#chunk = rows.order[this.#index]!;
    this.#base = rows.bases[this.#chunk]!;
    this.#words = rows.words[this.#chunk]!;
    this.#at = 0;
    this.#end = rows.used[this.#chunk]! * ROW_WORDS;
    return true;
  }
}

/** Writes a tag and a varint. Values of typical size take a single memory write. */
function writeField(tag: number, value: number, { bytes, view }: ByteBuffer, at: number): number {
  if (value < 0x80) {
    view.setUint16(at, tag | (value << 8), true);
    return at + 2;
  }
  if (value >= 0x4000 && value < 0x200000) {
    const low = ((value & 0x7f) << 8) | ((value & 0x3f80) << 9);
    view.setUint32(at, tag | 0x808000 | low | ((value >>> 14) << 24), true);
    return at + 4;
  }
  bytes[at] = tag;
  return writeUint64Number(value, bytes, at + 1);
}
