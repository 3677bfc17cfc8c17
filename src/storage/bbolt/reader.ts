// Reads a bbolt file: its buckets and their rows in key order. Every page id, flag, size and the order of keys is
// checked while reading. A damaged or hostile file therefore causes a FormatError with page and offset, never a crash,
// an infinite loop or spurious rows.
import { compareBytes, copyBytes } from "../../base/bytes.ts";
import { malformed } from "../../base/format-error.ts";
import { type Meta, newestMeta } from "./meta.ts";
import {
  BUCKET_ELEMENT,
  BUCKET_HEADER_BYTES,
  ELEMENT_BYTES,
  FIRST_DATA_PAGE,
  PAGE_HEADER_BYTES,
  PageFlag,
  readU16,
  readU32,
  readU64,
} from "./page.ts";
import type { Row } from "./rows.ts";

/** A deeper tree must contain a cycle: even a binary tree of 2^40 pages is shallower. */
const DEPTH_MAX = 48;

export interface ByteSource {
  readonly size: number;
  /**
   * Returns the bytes [offset, offset + length), which must be inside the file. They must not change while
   * they are in use. A BoltFile and its cursors keep only the current leaf.
   */
  read(offset: number, length: number): Uint8Array;
  /** The same bytes, in buffers that are reused: a view is valid only until the next read. */
  recycling?(): ByteSource;
}

export function bytesSource(bytes: Uint8Array): ByteSource {
  return { size: bytes.length, read: (offset, length) => bytes.subarray(offset, offset + length) };
}

/** A page with its header and overflow pages. Its id, its type and the size of its element table have been checked. */
export type Page = {
  readonly id: number;
  /** Offset of `bytes` in the file. */
  readonly offset: number;
  readonly bytes: Uint8Array;
  readonly leaf: boolean;
  readonly count: number;
  readonly overflow: number;
};

export type Bucket = {
  readonly name: Uint8Array;
  /** 0 for an inline bucket. */
  readonly root: number;
  /** The page of an inline bucket, otherwise undefined. */
  readonly inline: Page | undefined;
};

/** The pages visited so far. Visiting a page twice would mean a loop or duplicated rows. */
export class PageSet {
  readonly #bits: Uint8Array;
  constructor(pageCount: number) {
    this.#bits = new Uint8Array(Math.ceil(pageCount / 8));
  }
  has(id: number): boolean {
    return (this.#bits[id >>> 3]! & (1 << (id & 7))) !== 0;
  }
  add(id: number): void {
    this.#bits[id >>> 3]! |= 1 << (id & 7);
  }
}

function readPageHeader(
  bytes: Uint8Array,
  at: number,
  offset: number,
  what: string,
): { leaf: boolean; count: number } {
  const flags = readU16(bytes, at + 8);
  if (flags !== PageFlag.Leaf && flags !== PageFlag.Branch) {
    malformed(offset, `${what} is neither branch nor leaf (flags ${flags.toString(16)})`);
  }
  const count = readU16(bytes, at + 10);
  if (PAGE_HEADER_BYTES + count * ELEMENT_BYTES > bytes.length - at) {
    malformed(offset, `${what} has an element count of ${count}, which exceeds its size`);
  }
  if (flags === PageFlag.Branch && count === 0) malformed(offset, `${what} is a branch without children`);
  return { leaf: flags === PageFlag.Leaf, count };
}

export class BoltFile {
  readonly meta: Meta;
  readonly source: ByteSource;

  /** Throws a FormatError when the file is not a bbolt file or both meta pages are invalid. `meta` overrides them. */
  constructor(source: ByteSource, meta?: Meta) {
    this.source = source;
    const read = (offset: number, length: number): Uint8Array =>
      source.read(Math.min(offset, source.size), Math.max(0, Math.min(length, source.size - offset)));
    this.meta = meta ?? newestMeta(read, source.size);
    const { pageSize, pageCount } = this.meta;
    if (pageCount < FIRST_DATA_PAGE || pageCount * pageSize > source.size) {
      malformed(
        source.size,
        `the file has ${source.size} bytes, but its meta page specifies ${pageCount} pages of ${pageSize} bytes`,
      );
    }
  }

  /** Size of all pages in use, in bytes. The file may be longer. */
  get size(): number {
    return this.meta.pageCount * this.meta.pageSize;
  }

  /**
   * The same file for a fast pass, by one cursor at a time, whose rows are valid only until the next. Allocating a block
   * costs more than reading it from the page cache.
   */
  forScan(): BoltFile {
    return this.source.recycling === undefined ? this : new BoltFile(this.source.recycling(), this.meta);
  }

  /** Reads and checks a branch or leaf page. */
  page(id: number): Page {
    const { pageSize, pageCount } = this.meta;
    const offset = id * pageSize;
    if (!(id >= FIRST_DATA_PAGE && id < pageCount)) {
      malformed(0, `reference to page ${id} is out of range (${FIRST_DATA_PAGE} to ${pageCount - 1})`);
    }
    let bytes = this.source.read(offset, pageSize);
    const self = readU64(bytes, 0);
    if (self !== id) malformed(offset, `page ${id} identifies itself as page ${self}`);
    const overflow = readU32(bytes, 12);
    if (id + overflow >= pageCount)
      malformed(offset, `page ${id} has ${overflow} overflow pages, which extend beyond the last page`);
    if (overflow > 0) bytes = this.source.read(offset, (overflow + 1) * pageSize);
    const { leaf, count } = readPageHeader(bytes, 0, offset, `page ${id}`);
    return { id, offset, bytes: leaf ? bytes : copyBytes(bytes), leaf, count, overflow };
  }

  /** All top-level buckets, sorted by name. */
  buckets(visited: PageSet = new PageSet(this.meta.pageCount)): Bucket[] {
    const rows = new BucketCursor(this, this.page(this.meta.root), visited);
    const found: Bucket[] = [];
    while (rows.next()) {
      if (!rows.isBucket) malformed(rows.offset, `page ${rows.pageId} contains a row outside of any bucket`);
      found.push(this.#bucketOf(rows));
    }
    return found;
  }

  #bucketOf(rows: BucketCursor): Bucket {
    const [name, value] = [copyBytes(rows.key()), copyBytes(rows.value())];
    const offset = rows.offset;
    if (value.length < BUCKET_HEADER_BYTES)
      malformed(offset, `page ${rows.pageId} contains a bucket without a header`);
    const root = readU64(value, 0);
    if (root !== 0) return { name, root, inline: undefined };
    if (value.length < BUCKET_HEADER_BYTES + PAGE_HEADER_BYTES) {
      malformed(offset, `page ${rows.pageId} contains an inline bucket without a page`);
    }
    const bytes = value.subarray(BUCKET_HEADER_BYTES);
    const { leaf, count } = readPageHeader(bytes, 0, offset, `an inline bucket in page ${rows.pageId}`);
    if (!leaf) malformed(offset, `an inline bucket in page ${rows.pageId} is a branch`);
    return {
      name,
      root,
      inline: {
        id: rows.pageId,
        offset: offset + rows.valueAt + rows.valueLength - bytes.length,
        bytes,
        leaf,
        count,
        overflow: 0,
      },
    };
  }

  /** Returns a cursor over the rows of a bucket, in key order. */
  rows(bucket: Bucket, visited: PageSet = new PageSet(this.meta.pageCount)): BucketCursor {
    return new BucketCursor(
      this,
      bucket.inline ?? this.page(bucket.root),
      bucket.inline === undefined ? visited : undefined,
    );
  }
}

export function bucketName(bucket: Bucket): string {
  let text = "";
  for (const byte of bucket.name) text += String.fromCharCode(byte);
  return text;
}

export function copyRows(cursor: BucketCursor): Row[] {
  const rows: Row[] = [];
  while (cursor.next()) rows.push({ key: copyBytes(cursor.key()), value: copyBytes(cursor.value()) });
  return rows;
}

type Frame = { readonly page: Page; index: number };

const NO_BYTES = new Uint8Array(0);
/** Longer keys are compared by a native call. */
const LOOP_BYTES_MAX = 64;

/**
 * A cursor over the rows of one tree. After next() returns true, read the row with `page` and keyAt,
 * keyLength, valueAt and valueLength, or with key() and value(). Both return views into the source's bytes.
 */
export class BucketCursor {
  page: Uint8Array = NO_BYTES;
  keyAt = 0;
  keyLength = 0;
  valueAt = 0;
  valueLength = 0;
  /** True if the row is a bucket. Its value is then a bucket header, followed by a page if the bucket is inline. */
  isBucket = false;
  /** The offset of the last page so far that had such a row. */
  bucketOffset: number | undefined = undefined;
  pageId = 0;
  readonly #file: BoltFile;
  readonly #visited: PageSet | undefined;
  readonly #frames: Frame[] = [];
  #leaf: Page;
  #index: number;
  /**
   * Lower bound of the next key: either the previous row's key (exclusive), or the parent branch's key for this page
   * (inclusive). `#lowerBoundInclusive` tells which.
   */
  #lowerBound: Uint8Array = NO_BYTES;
  #lowerBoundAt = 0;
  #lowerBoundLength = 0;
  #lowerBoundInclusive = true;

  constructor(file: BoltFile, root: Page, visited: PageSet | undefined) {
    this.#file = file;
    this.#visited = visited;
    this.#leaf = root;
    this.#index = 0;
    this.#mark(root);
    if (!root.leaf) this.#frames.push({ page: root, index: 0 });
  }

  key(): Uint8Array {
    return this.page.subarray(this.keyAt, this.keyAt + this.keyLength);
  }

  value(): Uint8Array {
    return this.page.subarray(this.valueAt, this.valueAt + this.valueLength);
  }

  /** Offset of the row's page in the file. */
  get offset(): number {
    return this.#leaf.offset;
  }

  /** Whether the next row's key follows this row's value in the same page. */
  get isFollowed(): boolean {
    const element = PAGE_HEADER_BYTES + this.#index * ELEMENT_BYTES;
    if (this.#index >= this.#leaf.count) return false;
    return element + readU32(this.page, element + 4) === this.valueAt + this.valueLength;
  }

  next(): boolean {
    while (!this.#leaf.leaf || this.#index >= this.#leaf.count) {
      if (!this.#nextLeaf()) return false;
    }
    this.#readElement(this.#leaf, this.#index++);
    return true;
  }

  #readElement(leaf: Page, index: number): void {
    const bytes = leaf.bytes;
    const element = PAGE_HEADER_BYTES + index * ELEMENT_BYTES;
    const keyLength = readU32(bytes, element + 8);
    const valueLength = readU32(bytes, element + 12);
    const keyAt = element + readU32(bytes, element + 4);
    const dataStart = PAGE_HEADER_BYTES + leaf.count * ELEMENT_BYTES;
    if (keyAt < dataStart || keyAt + keyLength + valueLength > bytes.length) {
      malformed(leaf.offset, `page ${leaf.id}, element ${index}: key and value are outside the page`);
    }
    if (!this.#passBound(bytes, keyAt, keyLength, false)) {
      malformed(leaf.offset, `page ${leaf.id}, element ${index}: keys are out of order`);
    }
    this.page = bytes;
    this.pageId = leaf.id;
    this.keyAt = keyAt;
    this.keyLength = keyLength;
    this.valueAt = keyAt + keyLength;
    this.valueLength = valueLength;
    this.isBucket = (readU32(bytes, element) & BUCKET_ELEMENT) !== 0;
    if (this.isBucket) this.bucketOffset = leaf.offset;
  }

  /** Makes this key the lower bound. Returns false if it is out of order. */
  #passBound(bytes: Uint8Array, at: number, length: number, isInclusive: boolean): boolean {
    const bound = this.#lowerBound;
    const boundAt = this.#lowerBoundAt;
    const boundLength = this.#lowerBoundLength;
    const shared = Math.min(length, boundLength);
    let order = 0;
    if (shared > LOOP_BYTES_MAX)
      order = compareBytes(bytes.subarray(at, at + shared), bound.subarray(boundAt, boundAt + shared));
    else for (let i = 0; i < shared && order === 0; i++) order = bytes[at + i]! - bound[boundAt + i]!;
    order ||= length - boundLength;
    if (order < 0 || (order === 0 && !this.#lowerBoundInclusive)) return false;
    this.#lowerBound = bytes;
    this.#lowerBoundAt = at;
    this.#lowerBoundLength = length;
    this.#lowerBoundInclusive = isInclusive;
    return true;
  }

  /** Moves to the next leaf page through the branches. Returns false at the end of the tree. */
  #nextLeaf(): boolean {
    for (;;) {
      const frame = this.#frames.at(-1);
      if (frame === undefined) return false;
      if (frame.index >= frame.page.count) {
        this.#frames.pop();
        continue;
      }
      const child = this.#child(frame.page, frame.index++);
      if (!child.leaf) {
        if (this.#frames.length >= DEPTH_MAX)
          malformed(child.offset, `page ${child.id}: the tree is too deep`);
        this.#frames.push({ page: child, index: 0 });
        continue;
      }
      this.#leaf = child;
      this.#index = 0;
      return true;
    }
  }

  #child(branch: Page, index: number): Page {
    const bytes = branch.bytes;
    const element = PAGE_HEADER_BYTES + index * ELEMENT_BYTES;
    const keyAt = element + readU32(bytes, element);
    const keyLength = readU32(bytes, element + 4);
    if (keyAt + keyLength > bytes.length) {
      malformed(branch.offset, `page ${branch.id}, element ${index}: the key is outside the page`);
    }
    if (!this.#passBound(bytes, keyAt, keyLength, true)) {
      malformed(branch.offset, `page ${branch.id}, element ${index}: keys are out of order`);
    }
    const child = this.#file.page(readU64(bytes, element + 8));
    this.#mark(child);
    return child;
  }

  #mark(page: Page): void {
    const visited = this.#visited;
    if (visited === undefined) return;
    for (let id = page.id; id <= page.id + page.overflow; id++) {
      if (visited.has(id)) malformed(page.offset, `page ${id} is referenced twice`);
      visited.add(id);
    }
  }
}
