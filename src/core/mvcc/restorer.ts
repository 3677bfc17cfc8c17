// Rebuilds a store from the blocks of a checkpoint. Rows are copied chunk by chunk, and keys arrive in order, so the
// key tree and the hash table are built without searching or comparing keys. The blocks come from a disk: invalid data
// must give an error message, never a failed assertion. The caller checks the file's checksum.
import type { LeaseId } from "../../base/brand.ts";
import {
  BLOCK_BYTES_MAX,
  BLOCK_HEAD_BYTES,
  BlockKind,
  float64s,
  HEAD_NUMBERS,
  IMAGE_FILE,
  IMAGE_LENGTH,
  IMAGE_OFFSET,
  IMAGE_ROW_WORDS,
  MAGIC,
  VERSION,
  WIDE_WORDS,
} from "./checkpoint-format.ts";
import type { FileNumber, Slot } from "./contract.ts";
import { KeyBatch } from "./key-batch.ts";
import type { HashLoad } from "./key-hash.ts";
import type { TreeBuild } from "./key-tree.ts";
import {
  CHUNK_BITS,
  CHUNK_MASK,
  CHUNK_ROWS,
  FILE,
  fitsRow,
  KEY,
  LEASE,
  LENGTH,
  MAIN,
  NEXT,
  OFFSET,
  PREVIOUS,
  ROW_WORDS,
  SUB,
} from "./row-table.ts";
import { Store, type StoreOptions } from "./store.ts";
import { Tables } from "./tables.ts";

export type Restored =
  | { readonly ok: true; readonly store: Store }
  /** `problem` describes what is wrong with the image, for the operator. */
  | { readonly ok: false; readonly problem: string };

const HEAD_WORDS = BLOCK_HEAD_BYTES / 4;
/** The number of keys added per batch, small enough to stay in the CPU cache. */
const KEYS_TOGETHER = 1024;

type Head = {
  readonly current: number;
  readonly finished: number;
  readonly scheduled: number;
  readonly rows: number;
  readonly keys: number;
  readonly chunks: number;
};

export class Restorer {
  readonly #options: StoreOptions;
  #tables: Tables;
  #head: Head | undefined = undefined;
  readonly #files: FileNumber[] = [];
  readonly #leases: LeaseId[] = [];
  readonly #build: TreeBuild = { nodes: [], firsts: [], alive: [] };
  #previousKey = 0;
  #needsSums = false;
  readonly #batch = new KeyBatch(KEYS_TOGETHER);
  #hashLoad: HashLoad;
  #assignedRows = 0;
  #ended = false;
  #problem: string | undefined = undefined;
  /** The bytes of an incomplete block. */
  #partial = new Uint8Array(0);
  #partialBytes = 0;

  constructor(options: StoreOptions) {
    this.#options = options;
    this.#tables = new Tables(options.seed);
    this.#hashLoad = this.#tables.hash.load();
  }

  /** Whether the last block has arrived. */
  get ended(): boolean {
    return this.#ended;
  }

  /**
   * Adds the next bytes, which may be split anywhere; whole blocks are fastest. Returns false after an error, and the
   * caller must then stop.
   */
  push(bytes: Uint8Array): boolean {
    let at = 0;
    while (this.#problem === undefined && at < bytes.length) {
      if (this.#partialBytes > 0) {
        at += this.#complete(bytes, at);
        continue;
      }
      const size = blockSize(bytes, at);
      if (size > 0 && at + size <= bytes.length && ((bytes.byteOffset + at) & 7) === 0) {
        this.#take(new Int32Array(bytes.buffer, bytes.byteOffset + at, size >>> 2));
        at += size;
      } else at += this.#complete(bytes, at);
    }
    return this.#problem === undefined;
  }

  finish(): Restored {
    const problem = this.#problem ?? this.#incomplete();
    if (problem !== undefined) return { ok: false, problem: `checkpoint: ${problem}` };
    const tables = this.#tables;
    const head = this.#head!;
    this.#hashLoad.finish();
    tables.tree.seal(this.#build);
    tables.files.seal();
    tables.leases.seal();
    tables.current = head.current;
    tables.tip = head.current;
    return { ok: true, store: new Store(this.#options, tables, head) };
  }

  #incomplete(): string | undefined {
    const head = this.#head;
    if (head === undefined) return "it is empty";
    if (!this.#ended || this.#partialBytes > 0) return "it is truncated";
    if (this.#tables.tree.size !== head.keys)
      return `found ${this.#tables.tree.size} keys, expected ${head.keys}`;
    if (this.#tables.rows.rows !== head.rows)
      return `found ${this.#tables.rows.rows} rows, expected ${head.rows}`;
    return this.#assignedRows === head.rows ? undefined : "a row does not belong to any key";
  }

  /**
   * Adds bytes to the incomplete block, and processes it when it is complete. Returns the number of bytes
   * used.
   */
  #complete(bytes: Uint8Array, from: number): number {
    const need = this.#partialBytes < BLOCK_HEAD_BYTES ? BLOCK_HEAD_BYTES : blockSize(this.#partial, 0);
    if (need === 0) return this.#fail("invalid block header");
    if (need > this.#partial.length) {
      const grown = new Uint8Array(need);
      grown.set(this.#partial.subarray(0, this.#partialBytes));
      this.#partial = grown;
    }
    const count = Math.min(need - this.#partialBytes, bytes.length - from);
    this.#partial.set(bytes.subarray(from, from + count), this.#partialBytes);
    this.#partialBytes += count;
    if (this.#partialBytes >= BLOCK_HEAD_BYTES) {
      const size = blockSize(this.#partial, 0);
      if (size === 0) return this.#fail("invalid block header");
      if (this.#partialBytes === size) {
        this.#partialBytes = 0;
        this.#take(new Int32Array(this.#partial.buffer, 0, size >>> 2));
        this.#partial = new Uint8Array(0);
      }
    }
    return count;
  }

  #fail(problem: string): number {
    this.#problem ??= problem;
    return Number.POSITIVE_INFINITY;
  }

  #take(block: Int32Array): void {
    const kind = block[0]! & 0xff;
    const needsSums = this.#needsSums;
    this.#needsSums = kind === BlockKind.Rows;
    if (this.#ended) this.#fail("unexpected data after the END block");
    else if (needsSums !== (kind === BlockKind.Sums)) this.#fail("each ROWS block needs one SUMS block");
    else if (kind === BlockKind.Head) this.#takeHead(block);
    else if (this.#head === undefined) this.#fail("the first block is not a HEAD block");
    else if (kind === BlockKind.Files) this.#takeFiles(block);
    else if (kind === BlockKind.Leases) this.#takeLeases(block);
    else if (kind === BlockKind.Rows) this.#takeRows(block);
    else if (kind === BlockKind.Sums) this.#takeSums(block);
    else if (kind === BlockKind.Keys) this.#takeKeys(block);
    else if (kind === BlockKind.End) this.#ended = true;
    else this.#fail(`unknown block kind ${kind}`);
  }

  #takeHead(block: Int32Array): void {
    if (this.#head !== undefined || block.length !== HEAD_WORDS + HEAD_NUMBERS * 2)
      return void this.#fail("invalid HEAD block");
    if (block[2] !== VERSION) return void this.#fail(`unsupported version ${block[2]}, expected ${VERSION}`);
    const [current, finished, scheduled, rows, keys, chunks] = float64s(block, HEAD_WORDS, HEAD_NUMBERS);
    const head: Head = {
      current: current!,
      finished: finished!,
      scheduled: scheduled!,
      rows: rows!,
      keys: keys!,
      chunks: chunks!,
    };
    const sound =
      Object.values(head).every(Number.isSafeInteger) &&
      head.current >= 1 &&
      head.finished >= -1 &&
      Math.max(head.finished, head.scheduled) <= head.current &&
      head.keys <= head.rows &&
      head.rows <= head.chunks * CHUNK_ROWS &&
      head.chunks < 1 << (31 - CHUNK_BITS);
    if (!sound) return void this.#fail("invalid values in the HEAD block");
    this.#head = head;
    this.#tables = new Tables(this.#options.seed, head.keys);
    this.#hashLoad = this.#tables.hash.load();
  }

  #takeFiles(block: Int32Array): void {
    const count = this.#tableCount(block, this.#files.length);
    if (count === -1) return;
    for (const number of float64s(block, HEAD_WORDS, count)) {
      if (!Number.isSafeInteger(number) || number < 0) return void this.#fail("invalid file number");
      this.#files.push(number as FileNumber);
    }
  }

  #takeLeases(block: Int32Array): void {
    const count = this.#tableCount(block, this.#leases.length);
    if (count === -1) return;
    const ids = new BigInt64Array(block.buffer, block.byteOffset + BLOCK_HEAD_BYTES, count);
    for (const id of ids) this.#leases.push(id as LeaseId);
  }

  #tableCount(block: Int32Array, have: number): number {
    const count = block[3]!;
    const sound = block[2] === have && count >= 0 && block.length === HEAD_WORDS + count * 2;
    if (!sound || this.#tables.rows.order.length > 0) this.#fail("invalid FILES or LEASES block");
    return sound ? count : -1;
  }

  #takeRows(block: Int32Array): void {
    const { rows, leases, files } = this.#tables;
    const count = block[2]!;
    const wide = block[3]!;
    const end = HEAD_WORDS + 2 + count * IMAGE_ROW_WORDS;
    const wideStart = end + (end & 1);
    const length = wideStart + wide * WIDE_WORDS;
    const sized = count >= 0 && count <= CHUNK_ROWS && wide >= 0 && wide <= count;
    if (!sized || block.length !== length + (length & 1) || rows.order.length >= this.#head!.chunks) {
      return void this.#fail("invalid ROWS block");
    }
    if (rows.order.length === 0) {
      leases.restore(this.#leases);
      files.restore(this.#files);
    }
    const base = float64s(block, HEAD_WORDS, 1)[0]!;
    if (!(Number.isSafeInteger(base) && base >= 0)) return void this.#fail("invalid ROWS block");
    const chunk = rows.addChunk(base);
    if (!this.#copyRows(block, chunk, count))
      return void this.#fail("a row is out of order or has an invalid reference");
    rows.adoptRows(chunk, count);
    const numbers = float64s(block, 0, block.length / 2);
    for (let at = wideStart; at < length; at += WIDE_WORDS) {
      const slot = block[at]! as Slot;
      const create = numbers[at / 2 + 1]!;
      const version = numbers[at / 2 + 2]!;
      if (slot >>> CHUNK_BITS !== chunk || (slot & CHUNK_MASK) >= count || !fitsRow(create, version))
        return void this.#fail("invalid wide row");
      rows.setCreateAndVersion(slot, create, version);
    }
  }

  #takeSums(block: Int32Array): void {
    const { rows, checksums } = this.#tables;
    const [chunk, count] = [rows.order.at(-1), block[2]!];
    if (
      chunk === undefined ||
      count !== rows.used[chunk] ||
      block.length !== HEAD_WORDS + count + (count & 1)
    )
      return void this.#fail("invalid SUMS block");
    for (let row = 0; row < count; row++)
      checksums.set(((chunk << CHUNK_BITS) | row) as Slot, block[HEAD_WORDS + row]!);
  }

  #copyRows(block: Int32Array, chunk: number, count: number): boolean {
    const { rows, leases, files } = this.#tables;
    const words = rows.words[chunk]!;
    const base = rows.bases[chunk]!;
    const fileCount = files.numbers.length;
    const leaseCount = this.#leases.length;
    let from = HEAD_WORDS + 2;
    let before = -1;
    for (let row = 0, at = 0; row < count; row++, at += ROW_WORDS, from += IMAGE_ROW_WORDS) {
      const main = block[from]! >>> 0;
      const lease = block[from + 4]!;
      const file = block[from + IMAGE_FILE]! & 0xffff;
      const previous = block[from + 8]!;
      const slot = (chunk << CHUNK_BITS) | row;
      if (main < before || base + main > this.#head!.current) return false;
      if (lease < 0 || lease >= leaseCount || file >= fileCount || previous < -1 || previous >= slot)
        return false;
      before = main;
      words[at + MAIN] = main;
      words[at + SUB] = block[from + 1]!;
      // The caller overwrites the numbers of wide rows.
      rows.setCreateAndVersion(slot as Slot, base + main - (block[from + 2]! >>> 0), block[from + 3]! >>> 0);
      words[at + LEASE] = lease;
      words[at + KEY] = 0;
      words[at + PREVIOUS] = previous;
      words[at + NEXT] = -1;
      words[at + FILE] = block[from + IMAGE_FILE]!;
      words[at + OFFSET] = block[from + IMAGE_OFFSET]!;
      words[at + LENGTH] = block[from + IMAGE_LENGTH]!;
      leases.adopt(lease);
      files.adopt(file, block[from + IMAGE_LENGTH]! >>> 0);
      if (previous === -1) continue;
      const there = previous & CHUNK_MASK;
      const place = there * ROW_WORDS + NEXT;
      const older = rows.words[previous >>> CHUNK_BITS]!;
      const used = previous >>> CHUNK_BITS === chunk ? row : rows.used[previous >>> CHUNK_BITS]!;
      if (there >= used || older[place] !== -1) return false;
      older[place] = slot;
    }
    return true;
  }

  #takeKeys(block: Int32Array): void {
    if (this.#tables.rows.order.length !== this.#head!.chunks)
      return void this.#fail("a KEYS block precedes the last ROWS block");
    let at = HEAD_WORDS;
    for (let left = block[2]!; left > 0; left -= this.#batch.count) {
      at = this.#batch.find(block, at, Math.min(left, KEYS_TOGETHER));
      if (at === -1) return void this.#fail("invalid KEYS block");
      const problem = this.#addKeys(block);
      if (problem !== undefined) return void this.#fail(problem);
    }
    if (at + (at & 1) !== block.length) this.#fail("invalid KEYS block");
  }

  /** Adds the batch to all tables. Returns an error message if the batch is invalid. */
  #addKeys(block: Int32Array): string | undefined {
    const { arena, rows, tree } = this.#tables;
    const { places, ids, hashes, count } = this.#batch;
    arena.addBatch(block, this.#batch);
    if (!arena.areInOrder(this.#previousKey, ids, count)) return "keys are out of order";
    this.#previousKey = ids[count - 1]!;
    this.#hashLoad.add(hashes, ids, count);
    for (let i = 0; i < count; i++) {
      const id = ids[i]!;
      const newest = block[places[i]!]!;
      if (!this.#assignRows(id, newest, block[places[i]! + 1]!)) return "a key refers to invalid rows";
      const alive = !rows.isTombstone(newest as Slot);
      if (!alive) arena.setAlive(id, false);
      tree.append(this.#build, id, alive);
    }
    return undefined;
  }

  /**
   * Assigns the chain of rows that starts at `newest` to the key `id`. Returns false if the rows are invalid or belong
   * to another key.
   */
  #assignRows(id: number, newest: number, keyLength: number): boolean {
    const { rows } = this.#tables;
    const chunks = rows.order.length;
    const chunkOfNewest = newest >>> CHUNK_BITS;
    if (newest < 0 || chunkOfNewest >= chunks || (newest & CHUNK_MASK) >= rows.used[chunkOfNewest]!)
      return false;
    if (rows.word(newest as Slot, NEXT) !== -1) return false;
    let count = 0;
    for (let slot = newest; slot !== -1; count++) {
      const words = rows.words[slot >>> CHUNK_BITS]!;
      const at = (slot & CHUNK_MASK) * ROW_WORDS;
      if (words[at + KEY] !== 0) return false;
      words[at + KEY] = id;
      this.#tables.liveBytes += keyLength + (words[at + LENGTH]! >>> 0);
      slot = words[at + PREVIOUS]!;
    }
    this.#assignedRows += count;
    return true;
  }
}

/** Size of the block at `at`, or 0 when its header is incomplete or invalid. */
function blockSize(bytes: Uint8Array, at: number): number {
  if (at + BLOCK_HEAD_BYTES > bytes.length) return 0;
  const magic = bytes[at + 1]! | (bytes[at + 2]! << 8) | (bytes[at + 3]! << 16);
  if (magic !== MAGIC >>> 8) return 0;
  const size =
    (bytes[at + 4]! | (bytes[at + 5]! << 8) | (bytes[at + 6]! << 16)) + bytes[at + 7]! * 0x100_0000;
  return size <= BLOCK_BYTES_MAX && (size & 7) === 0 ? BLOCK_HEAD_BYTES + size : 0;
}
