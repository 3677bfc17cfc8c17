// Writes a new bbolt file from front to back, one chunk at a time, so that it can be sent while it is being
// created. plan() determines the size of the file. next() then returns its bytes: meta pages, the leaves and
// branches of each bucket, and last the bucket of buckets. The file is always compact and has no free list,
// because etcd finds free pages itself when it opens the file. Memory use: one chunk, one page per tree
// level, and the small buckets.
import { assert } from "../../base/assert.ts";
import { ByteBuffer } from "../../base/byte-buffer.ts";
import { compareBytes } from "../../base/bytes.ts";
import { encodeMetaPages } from "./meta.ts";
import {
  BUCKET_ELEMENT,
  BUCKET_HEADER_BYTES,
  ELEMENT_BYTES,
  FIRST_DATA_PAGE,
  PAGE_HEADER_BYTES,
  PAGE_SIZE,
  PageFlag,
  writePageHeader,
  writeU64,
} from "./page.ts";
import { type BucketPlan, BucketPlanner, entryValueLength, runCapacity } from "./plan.ts";
import { type BucketSource, bucketOfRows, type RowCursor } from "./rows.ts";
import { branchPage, TreeBuilder } from "./tree-builder.ts";

export type BoltWriterOptions = {
  /**
   * Size of a chunk in bytes, a multiple of the page size. A chunk is larger only if a single row needs more.
   */
  readonly chunkBytes?: number;
};

const CHUNK_BYTES = 256 * 1024;
const NO_KEY = new Uint8Array(0);
/** Up to this length, a loop clears the rest of a page faster than a native call. */
const LOOP_BYTES_MAX = 64;

export class BoltWriter {
  readonly #chunkBytes: number;
  readonly #sources: readonly BucketSource[];
  readonly #plans: BucketPlan[] = [];
  #planner: BucketPlanner | undefined;
  #nextPage = FIRST_DATA_PAGE;
  #rootPlan: BucketPlan | undefined;
  /** Complete meta and branch pages that are written next. */
  readonly #ready: Uint8Array[] = [];
  readonly #inline: Uint8Array[] = [];
  #bucketWriter: BucketWriter | undefined;
  #bucketIndex = 0;
  #writtenPages = 0;
  #rootDone = false;

  /** Buckets may be in any order; their names must be unique. */
  constructor(buckets: readonly BucketSource[], options: BoltWriterOptions = {}) {
    this.#chunkBytes = options.chunkBytes ?? CHUNK_BYTES;
    assert(this.#chunkBytes % PAGE_SIZE === 0, "the chunk size is a multiple of the page size");
    this.#sources = [...buckets].sort((a, b) => compareBytes(a.name, b.name));
  }

  /** Runs the first pass for about `rowsMax` further rows. Returns true when the plan is complete. */
  plan(rowsMax: number): boolean {
    while (this.#plans.length < this.#sources.length) {
      this.#planner ??= new BucketPlanner(
        this.#sources[this.#plans.length]!,
        this.#nextPage,
        PAGE_SIZE,
        true,
      );
      if (!this.#planner.step(rowsMax)) return false;
      this.#nextPage = this.#planner.nextPage;
      this.#plans.push(this.#planner.plan);
      this.#planner = undefined;
    }
    if (this.#rootPlan === undefined) this.#planRoot();
    return true;
  }

  /** Size of the file in bytes. Available when the plan is complete. */
  get fileBytes(): number {
    assert(this.#rootPlan !== undefined, "the file is planned");
    return this.#nextPage * PAGE_SIZE;
  }

  /** Returns the next chunk of the file, owned by the caller, or undefined at the end. */
  next(): Uint8Array | undefined {
    const size = this.nextChunkBytes();
    if (size === 0) return undefined;
    const chunk = new Uint8Array(size);
    const used = this.fill(chunk);
    return used === size ? chunk : chunk.subarray(0, used);
  }

  /** The remaining chunks, in one buffer: each is valid until the next. */
  *chunks(): Generator<Uint8Array> {
    let buffer = new Uint8Array(0);
    for (let size = this.nextChunkBytes(); size > 0; size = this.nextChunkBytes()) {
      if (size > buffer.length) buffer = new Uint8Array(size);
      yield buffer.subarray(0, this.fill(buffer));
    }
  }

  /**
   * Size of the buffer that fill() needs next: a chunk, or more for a longer row; 0 at the end of the file.
   */
  nextChunkBytes(): number {
    assert(this.#rootPlan !== undefined, "the file is planned");
    const needed = this.#upcomingBytes();
    assert(needed > 0 || this.#writtenPages === this.#nextPage, "the file is as long as planned");
    return needed === 0 ? 0 : Math.max(needed, this.#chunkBytes);
  }

  /**
   * Writes the next bytes of the file into a buffer of nextChunkBytes() bytes and returns how many it wrote.
   * The buffer does not have to be zeroed.
   */
  fill(chunk: Uint8Array): number {
    const buffer = new ByteBuffer(chunk);
    let used = 0;
    for (;;) {
      const needed = this.#upcomingBytes();
      if (needed === 0 || used + needed > chunk.length) break;
      used += this.#putRun(buffer, used);
    }
    this.#writtenPages += used / PAGE_SIZE;
    return used;
  }

  /** Plans the root bucket, whose row sizes are known now. Its content is built together with the inline buckets. */
  #planRoot(): void {
    const rows = this.#plans.map((plan) => ({
      key: plan.source.name,
      value: new Uint8Array(entryValueLength(plan)),
    }));
    const planner = new BucketPlanner(bucketOfRows(NO_KEY, rows), this.#nextPage, PAGE_SIZE, false);
    planner.step(rows.length + 1);
    this.#nextPage = planner.nextPage;
    this.#rootPlan = planner.plan;
    this.#ready.push(...encodeMetaPages(PAGE_SIZE, planner.plan.root, this.#nextPage));
  }

  /** Returns the length of the next page in the file, including its overflow pages; 0 at the end. */
  #upcomingBytes(): number {
    for (;;) {
      if (this.#ready.length > 0) return this.#ready[0]!.length;
      const needed = this.#bucketWriter?.upcomingBytes() ?? 0;
      if (needed > 0) return needed;
      if (this.#ready.length > 0) continue;
      if (!this.#nextBucket()) return 0;
    }
  }

  #putRun(buffer: ByteBuffer, at: number): number {
    const page = this.#ready.shift();
    if (page === undefined) return this.#bucketWriter!.writeLeaf(buffer, at);
    buffer.bytes.set(page, at);
    return page.length;
  }

  #nextBucket(): boolean {
    this.#bucketWriter = undefined;
    while (this.#bucketIndex < this.#plans.length) {
      const plan = this.#plans[this.#bucketIndex++]!;
      if (plan.root === 0) {
        this.#inline.push(inlinePage(plan));
        continue;
      }
      this.#inline.push(NO_KEY);
      this.#bucketWriter = new BucketWriter(plan, 0, (page) => this.#ready.push(page));
      return true;
    }
    if (this.#rootDone) return false;
    this.#rootDone = true;
    const rows = this.#plans.map((plan, i) => ({
      key: plan.source.name,
      value: bucketEntry(plan.root, this.#inline[i]!),
    }));
    const root = { ...this.#rootPlan!, source: bucketOfRows(NO_KEY, rows) };
    this.#bucketWriter = new BucketWriter(root, BUCKET_ELEMENT, (page) => this.#ready.push(page));
    return true;
  }
}

/** The value of a bucket's row in the root bucket. */
export function bucketEntry(root: number, inline: Uint8Array = NO_KEY): Uint8Array {
  const value = new Uint8Array(BUCKET_HEADER_BYTES + inline.length);
  writeU64(value, 0, root);
  value.set(inline, BUCKET_HEADER_BYTES);
  return value;
}

/** The page of an inline bucket, exactly as long as its rows need. */
function inlinePage(plan: BucketPlan): Uint8Array {
  const page = new Uint8Array(plan.bytes);
  writePageHeader(page, 0, 0, PageFlag.Leaf, plan.rows, 0);
  const buffer = new ByteBuffer(page);
  const cursor = plan.source.rows();
  let at = PAGE_HEADER_BYTES + plan.rows * ELEMENT_BYTES;
  for (let i = 0; i < plan.rows; i++) {
    assert(cursor.next(), "both passes return the same rows");
    at = writeRow(buffer, 0, i, at, cursor, 0);
  }
  assert(at === page.length, "both passes return the same sizes");
  assert(!cursor.next(), "both passes return the same rows");
  return page;
}

/** Writes the row's element, key and value. Returns the offset for the next row's data. */
export function writeRow(
  page: ByteBuffer,
  start: number,
  index: number,
  at: number,
  cursor: RowCursor,
  flags: number,
): number {
  const element = start + PAGE_HEADER_BYTES + index * ELEMENT_BYTES;
  const keyLength = cursor.keyLength;
  const valueLength = cursor.valueLength;
  const { view } = page;
  view.setUint32(element, flags, true);
  view.setUint32(element + 4, at - element, true);
  view.setUint32(element + 8, keyLength, true);
  view.setUint32(element + 12, valueLength, true);
  cursor.copyKey(page, at);
  cursor.copyValue(page, at + keyLength);
  return at + keyLength + valueLength;
}

/** Whether the key at `a` is less than the key at `b`, both in `buffer`. */
function ascending({ view }: ByteBuffer, a: number, aLength: number, b: number, bLength: number): boolean {
  const shared = Math.min(aLength, bLength);
  let i = 0;
  // Big-endian words sort like their bytes. Neighbouring keys usually differ only near the end, so comparing
  // words first is faster.
  for (; i + 4 <= shared; i += 4) {
    const left = view.getUint32(a + i);
    const right = view.getUint32(b + i);
    if (left !== right) return left < right;
  }
  for (; i < shared; i++) {
    const difference = view.getUint8(a + i) - view.getUint8(b + i);
    if (difference !== 0) return difference < 0;
  }
  return aLength < bLength;
}

/**
 * The second pass over one bucket: writes leaf pages into the caller's chunk and emits each branch page when
 * it is full.
 */
class BucketWriter {
  readonly #plan: BucketPlan;
  readonly #cursor: RowCursor;
  readonly #flags: number;
  readonly #tree: TreeBuilder;
  readonly #emit: (page: Uint8Array) => void;
  #nextPage: number;
  #leaf = 0;
  /** True if the cursor is already at the first row of the next leaf. */
  #onRow = false;
  #finished = false;

  constructor(plan: BucketPlan, flags: number, emit: (page: Uint8Array) => void) {
    this.#plan = plan;
    this.#flags = flags;
    this.#emit = emit;
    this.#cursor = plan.source.rows();
    this.#nextPage = plan.firstPage;
    this.#tree = new TreeBuilder(PAGE_SIZE, (keys, pages, bytes) => this.#allocateBranch(keys, pages, bytes));
  }

  /**
   * Returns the length of the next leaf page, including its overflow pages. After the last leaf, it emits the remaining
   * branch pages and returns 0.
   */
  upcomingBytes(): number {
    if (this.#leaf < this.#plan.leaves) {
      if (this.#plan.leafRows[this.#leaf] === 0) return PAGE_SIZE;
      if (!this.#onRow) assert(this.#cursor.next(), "both passes return the same rows");
      this.#onRow = true;
      return runCapacity(this.#cursor.keyLength, this.#cursor.valueLength, PAGE_SIZE);
    }
    if (!this.#finished) {
      this.#finished = true;
      assert(!this.#cursor.next(), "both passes return the same rows");
      assert(this.#tree.finish() === this.#plan.root, "the root is at its planned page");
    }
    return 0;
  }

  /** Writes the next leaf at `start`, where upcomingBytes() bytes must be available. Returns its length. */
  writeLeaf(buffer: ByteBuffer, start: number): number {
    const chunk = buffer.bytes;
    const cursor = this.#cursor;
    const rows = this.#plan.leafRows[this.#leaf++]!;
    const length = rows === 0 ? PAGE_SIZE : runCapacity(cursor.keyLength, cursor.valueLength, PAGE_SIZE);
    const end = start + length;
    writePageHeader(chunk, start, this.#nextPage, PageFlag.Leaf, rows, length / PAGE_SIZE - 1);
    const first = start + PAGE_HEADER_BYTES + rows * ELEMENT_BYTES;
    const firstKey = first + cursor.keyLength;
    let at = first;
    let previous = first;
    let previousLength = 0;
    for (let i = 0; i < rows; i++) {
      if (i > 0) assert(cursor.next(), "both passes return the same rows");
      assert(at + cursor.keyLength + cursor.valueLength <= end, "both passes return the same sizes");
      const keyAt = at;
      at = writeRow(buffer, start, i, at, cursor, this.#flags);
      assert(
        i === 0 || ascending(buffer, previous, previousLength, keyAt, cursor.keyLength),
        "keys are in ascending order",
      );
      previous = keyAt;
      previousLength = cursor.keyLength;
    }
    if (end - at > LOOP_BYTES_MAX) chunk.fill(0, at, end);
    else while (at < end) chunk[at++] = 0;
    this.#onRow = false;
    const key = rows === 0 ? NO_KEY : chunk.slice(first, firstKey);
    this.#nextPage += length / PAGE_SIZE;
    this.#tree.add(key, this.#nextPage - length / PAGE_SIZE);
    return length;
  }

  #allocateBranch(keys: readonly Uint8Array[], pages: readonly number[], bytes: number): number {
    const id = this.#nextPage;
    const run = branchPage(id, keys, pages, bytes, PAGE_SIZE);
    this.#nextPage += run.length / PAGE_SIZE;
    this.#emit(run);
    return id;
  }
}
