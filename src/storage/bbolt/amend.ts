// Changes a few rows of a bbolt file by copy on write, as bbolt does: the changed pages are added at the end, and all
// others stay in place. The result has no free list, so the replaced pages count as free. It only builds bytes.
import { ByteBuffer } from "../../base/byte-buffer.ts";
import { compareBytes, concatBytes, copyBytes, latin1ToBytes } from "../../base/bytes.ts";
import { malformed } from "../../base/format-error.ts";
import { encodeMetaPages } from "./meta.ts";
import {
  BUCKET_ELEMENT,
  ELEMENT_BYTES,
  PAGE_HEADER_BYTES,
  PageFlag,
  readU64,
  roundUp,
  writePageHeader,
  writeU64,
} from "./page.ts";
import { type BoltFile, type Bucket, BucketCursor, bucketName, copyRows, type Page } from "./reader.ts";
import { cursorOfRows, type Row } from "./rows.ts";
import { bucketEntry, writeRow } from "./writer.ts";

/** A page counts its elements in 16 bits. */
const PAGE_ROWS_MAX = 0xffff;

export type Changes = {
  /** Maps a small bucket's old rows to its new ones. The old rows are empty if the bucket does not exist. */
  readonly edit?: ReadonlyMap<string, (rows: readonly Row[]) => readonly Row[]>;
  /** Adds a row at the end of a bucket. Its key must be greater than all others. */
  readonly append?: ReadonlyMap<string, Row>;
};

export type Amendment = {
  /** Replaces the start of the file. */
  readonly head: Uint8Array;
  /** Follows the file's last page. */
  readonly tail: Uint8Array;
};

/** The file's trees must have been checked. */
export function amend(file: BoltFile, { edit = new Map(), append = new Map() }: Changes): Amendment {
  const pages = new NewPages(file);
  const buckets = new Map(file.buckets().map((bucket) => [bucketName(bucket), bucket]));
  const entries = new Map<string, Uint8Array>();
  const rowsOf = (bucket: Bucket | undefined): Row[] => (bucket ? copyRows(file.rows(bucket)) : []);
  for (const [name, { root, inline }] of buckets) entries.set(name, bucketEntry(root, inline?.bytes));
  for (const [name, change] of edit)
    entries.set(name, bucketEntry(pages.leaf(change(rowsOf(buckets.get(name))))));
  for (const [name, row] of append) {
    const bucket = buckets.get(name);
    const root = bucket?.root
      ? pages.extended(file.page(bucket.root), row)
      : pages.leaf([...rowsOf(bucket), row]);
    entries.set(name, bucketEntry(root));
  }
  const rows = [...entries].map(([name, value]) => ({ key: latin1ToBytes(name), value }));
  const root = pages.leaf(rows, BUCKET_ELEMENT);
  return {
    head: concatBytes(encodeMetaPages(file.meta.pageSize, root, pages.nextId)),
    tail: concatBytes(pages.added),
  };
}

/** Each method adds a page, and returns its id. */
class NewPages {
  readonly added: Uint8Array[] = [];
  nextId: number;
  readonly #file: BoltFile;

  constructor(file: BoltFile) {
    this.#file = file;
    this.nextId = file.meta.pageCount;
  }

  /** The page overflows as far as its rows need. bbolt splits it at the next change. */
  leaf(rows: readonly Row[], flags = 0): number {
    if (rows.length > PAGE_ROWS_MAX) malformed(0, `a page would need ${rows.length} rows`);
    const { pageSize } = this.#file.meta;
    let at = PAGE_HEADER_BYTES + rows.length * ELEMENT_BYTES;
    const bytes = rows.reduce((sum, { key, value }) => sum + key.length + value.length, at);
    const page = new ByteBuffer(new Uint8Array(roundUp(bytes, pageSize)));
    writePageHeader(page.bytes, 0, 0, PageFlag.Leaf, rows.length, page.bytes.length / pageSize - 1);
    const cursor = cursorOfRows(rows.toSorted((a, b) => compareBytes(a.key, b.key)));
    for (let index = 0; cursor.next(); index++) at = writeRow(page, 0, index, at, cursor, flags);
    return this.#add(page.bytes);
  }

  /** Copies the path from `page` to its last leaf, which gets one more row. */
  extended(page: Page, row: Row): number {
    if (page.leaf) return this.leaf([...copyRows(new BucketCursor(this.#file, page, undefined)), row]);
    const branch = copyBytes(page.bytes);
    const lastChildAt = PAGE_HEADER_BYTES + page.count * ELEMENT_BYTES - 8;
    writeU64(branch, lastChildAt, this.extended(this.#file.page(readU64(branch, lastChildAt)), row));
    return this.#add(branch);
  }

  #add(page: Uint8Array): number {
    const id = this.nextId;
    writeU64(page, 0, id);
    this.added.push(page);
    this.nextId += page.length / this.#file.meta.pageSize;
    return id;
  }
}
