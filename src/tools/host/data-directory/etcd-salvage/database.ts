// Collects the rows and tables of a damaged database of etcd. bbolt copies a page to change it, and etcd never changes a
// row, so free pages often hold the rows of a lost one. They also hold compacted rows, which must never pass for current.

import type { LeaseId } from "../../../../base/brand.ts";
import { compareBytes, EMPTY, equalBytes, latin1FromBytes } from "../../../../base/bytes.ts";
import { malformed } from "../../../../base/format-error.ts";
import type { ImportRow } from "../../../../core/mvcc/importer.ts";
import { decodeMeta, META_BYTES, type Meta, newestMeta } from "../../../../storage/bbolt/meta.ts";
import {
  BUCKET_ELEMENT,
  ELEMENT_BYTES,
  FIRST_DATA_PAGE,
  PAGE_HEADER_BYTES,
  PAGE_SIZE,
  readU32,
  readU64,
  roundUp,
} from "../../../../storage/bbolt/page.ts";
import { BoltFile, BucketCursor, bucketName, type Page, PageSet } from "../../../../storage/bbolt/reader.ts";
import { type BackendTables, BucketName, readTables } from "../../../../storage/etcdfile/backend.ts";
import { decodeRevision, KeyValueFields, type RowRevision } from "../../../../storage/etcdfile/key-row.ts";
import { sumOf } from "../../../../storage/etcdfile/logged-writes.ts";
import { isZero } from "../../../../storage/etcdfile/wal-reader.ts";
import { placeAt } from "../etcd-contents.ts";
import { type DamagedFile, unlessMalformed } from "./files.ts";

export type Row = Omit<ImportRow, "key"> & {
  /** In latin1. */
  readonly key: string;
  /** See `sumOf`. */
  readonly sum: number;
  /** True if the value reaches into an overflow page, whose staleness only the WAL can show. */
  readonly overflows?: boolean;
  /** True if it shows a sign of damage that proves nothing, such as zeros that begin exactly where an overflow page does. */
  isOdd?: boolean;
  /** "damaged": its value is wrong. "doubtful": its key may have been changed or deleted later. */
  trust: "stored" | "replayed" | "doubtful" | "damaged";
};

/** The rows from `from` to before `to` are in no readable page of the tree. */
export type Hole = { readonly page: number; readonly from: RowRevision; readonly to: RowRevision };

/** The state of the database after one bbolt transaction. */
export type Version = {
  readonly tables: BackendTables;
  readonly lostBuckets: readonly string[];
  /** Undefined if the end of its key bucket is unreadable. */
  readonly revision: number | undefined;
};

export type ReadableDatabase = {
  /** Newest first. */
  readonly versions: readonly Version[];
  /** In the order of revisions. */
  readonly rows: readonly Row[];
  readonly holes: readonly Hole[];
  readonly compacted: number;
  readonly damage: readonly string[];
};

/** Many values end in a few zeros, such as those of Kubernetes. */
const ZEROS_MIN = 16;
const START: RowRevision = { main: 0, sub: 0, tombstone: false };
const END: RowRevision = { ...START, main: Number.POSITIVE_INFINITY };

export function byRevision(a: RowRevision, b: RowRevision): number {
  return a.main === b.main ? a.sub - b.sub : a.main - b.main;
}

/** Of a sound database, only the current tree is read. */
export function readDatabase({ path, source }: DamagedFile, isSound: boolean): ReadableDatabase {
  const read = (at: number, length: number) => (at + length > source.size ? EMPTY : source.read(at, length));
  const pageSize = unlessMalformed(() => newestMeta(read, source.size))?.pageSize ?? PAGE_SIZE;
  const pageCount = Math.floor(source.size / pageSize);
  const everything = [{ page: 0, from: START, to: END }];
  if (pageCount <= FIRST_DATA_PAGE)
    return {
      versions: [],
      rows: [],
      holes: everything,
      compacted: 0,
      damage: [`${path} is missing or empty`],
    };
  const fileAt = (root: number) =>
    new BoltFile(source, { pageSize, pageCount, root, freelist: undefined, transaction: 0 });
  const file = fileAt(0);
  const metas = [0, pageSize]
    .map((at) => decodeMeta(read(at, META_BYTES)))
    .filter((meta): meta is Meta => typeof meta !== "string")
    .sort((a, b) => b.transaction - a.transaction);
  const rootsAt = (ids: readonly number[]) =>
    ids
      .flatMap((id) => unlessMalformed(() => readRoot(fileAt(id))) ?? [])
      .sort((a, b) => b.tables.consistentIndex - a.tables.consistentIndex);
  let roots = rootsAt(metas.slice(0, isSound ? 1 : 2).map(({ root }) => root));
  const damage = !isSound && roots.length < 2 ? [`${path} has a damaged meta page or root page`] : [];
  if (roots.length === 0) {
    const ids: number[] = [];
    for (const { id, bytes } of allLeaves(file))
      if (readU32(bytes, PAGE_HEADER_BYTES) === BUCKET_ELEMENT) ids.push(id);
    roots = rootsAt(ids).slice(0, 1);
  }
  const versions = roots.map(({ tables, lostBuckets, keys }) => {
    const rows: Row[] = [];
    const leafOf = new Map<string, readonly Row[]>();
    const holes = walk(file, keys.inline ?? keys.root, (page) => {
      const leaf = rowsOf(file, page);
      rows.push(...leaf);
      const old = leaf.filter(({ main }) => main < (tables.finishedCompactRevision ?? 0));
      // A compaction leaves one row of each key, so the leaf with an earlier one is stale.
      for (const { key } of old) {
        for (const row of leafOf.get(key) ?? []) if (row.trust === "stored") row.trust = "doubtful";
        leafOf.set(key, old);
      }
    });
    const compacted = Math.max(tables.finishedCompactRevision ?? 0, tables.scheduledCompactRevision ?? 0);
    // No parent vouches for the root. If it is a stale page from further down, the tree lacks its beginning or its end.
    const [first, last] = [rows[0], rows.at(-1)];
    if (!isSound && first !== undefined && last !== undefined && keys.inline === undefined) {
      const endsEarly = last.main < compacted - 1;
      const beginsLate = first.key !== "" && last.main > compacted && first.main > Math.max(2, compacted);
      if (endsEarly || beginsLate) holes.unshift({ page: keys.root, from: START, to: first });
      if (endsEarly) holes.unshift({ page: keys.root, from: last, to: { ...START, main: compacted + 1 } });
    }
    const revision = holes.at(-1)?.to === END ? undefined : Math.max(1, compacted, rows.at(-1)?.main ?? 0);
    return { tables, lostBuckets, rows, holes, compacted, revision };
  });
  const [newest, older] = versions;
  const { rows = [], holes: torn = everything, compacted = 0 } = newest ?? {};
  for (const { page } of newest?.holes ?? []) damage.push(`${path} has a damaged or stale page ${page}`);
  for (const name of newest?.lostBuckets ?? []) damage.push(`${path} has a damaged bucket ${name}`);
  // A tree that ends before the compaction may have a stale root, which hides all later rows.
  const last = (rows.at(-1)?.main ?? 0) < compacted - 1 ? END : (rows.at(-1) ?? START);
  let holes = torn;
  // Without a compaction in between, the previous transaction has the same old rows.
  if (older !== undefined && (older.tables.finishedCompactRevision ?? 0) === compacted) {
    for (const row of older.rows) if (isIn(torn, row)) rows.push(row);
    const unknown = [...older.holes, { from: { ...START, main: (older.revision ?? END.main) + 1 }, to: END }];
    holes = torn.flatMap((hole) => unknown.flatMap((other) => overlap(hole, other)));
  }
  for (const page of isSound ? [] : allLeaves(file))
    for (const row of unlessMalformed(() => rowsOf(file, page)) ?? []) {
      if (row.main <= compacted && row.trust === "stored") row.trust = "doubtful";
      if (isIn(holes, row) || (row.main > compacted && row.main < last.main)) rows.push(row);
    }
  // The sort is stable, so the tree's own copy of a row comes first unless it is damaged.
  rows.sort((a, b) => byRevision(a, b) || Number(a.trust === "damaged") - Number(b.trust === "damaged"));
  return {
    versions: versions.map(({ tables, lostBuckets, revision }) => ({ tables, lostBuckets, revision })),
    rows: rows.filter((row, at) => at === 0 || byRevision(rows[at - 1]!, row) !== 0),
    holes,
    compacted,
    damage,
  };
}

function isIn(holes: readonly Hole[], row: RowRevision): boolean {
  return holes.some(({ from, to }) => byRevision(from, row) <= 0 && byRevision(row, to) < 0);
}

function overlap(hole: Hole, other: Omit<Hole, "page">): Hole[] {
  const from = byRevision(hole.from, other.from) < 0 ? other.from : hole.from;
  const to = byRevision(hole.to, other.to) < 0 ? hole.to : other.to;
  return byRevision(from, to) < 0 ? [{ page: hole.page, from, to }] : [];
}

function readRoot(file: BoltFile) {
  const buckets = file.buckets();
  const lost = buckets.filter((bucket) => unlessMalformed(() => readTables(file, [bucket])) === undefined);
  const sound = buckets.filter((bucket) => !lost.includes(bucket));
  const named = (name: string) =>
    sound.find((one) => bucketName(one) === name) ?? malformed(0, `no bucket ${name}`);
  named(BucketName.Meta);
  return { tables: readTables(file, sound), lostBuckets: lost.map(bucketName), keys: named(BucketName.Key) };
}

function* allLeaves(file: BoltFile): Generator<Page> {
  for (let id = FIRST_DATA_PAGE; id < file.meta.pageCount; id++) {
    const page = unlessMalformed(() => file.page(id));
    if (page?.leaf) yield page;
  }
}

/**
 * Visits the leaves of the key bucket in order, and returns the parts that are unreadable or that `visit` finds malformed.
 * bbolt stores the first key of each page in its parent, so a page that begins with another key is stale.
 */
export function walk(file: BoltFile, root: Page | number, visit?: (leaf: Page) => void): Hole[] {
  const holes: Hole[] = [];
  const seen = new PageSet(file.meta.pageCount);
  const descend = (at: Page | number, first?: Uint8Array, next?: Uint8Array): void => {
    const isRead = unlessMalformed(() => {
      const page = typeof at === "number" ? file.page(at) : at;
      const keys = Array.from({ length: page.count }, (_, index) => keyAt(page, index));
      const isInOrder = keys.every((key, index) => {
        const bound = keys[index + 1] ?? next;
        return decodeRevision(key) && (bound === undefined || compareBytes(key, bound) < 0);
      });
      if (seen.has(page.id) || !isInOrder || (first && !equalBytes(first, keys[0] ?? EMPTY))) return false;
      seen.add(page.id);
      if (page.leaf) visit?.(page);
      else
        for (const [index, key] of keys.entries())
          descend(
            readU64(page.bytes, PAGE_HEADER_BYTES + index * ELEMENT_BYTES + 8),
            key,
            keys[index + 1] ?? next,
          );
      return true;
    });
    if (isRead) return;
    const page = typeof at === "number" ? at : at.id;
    holes.push({ page, from: first ? decodeRevision(first) : START, to: next ? decodeRevision(next) : END });
  };
  descend(root);
  return holes;
}

function keyAt({ bytes, leaf }: Page, index: number): Uint8Array {
  const element = PAGE_HEADER_BYTES + index * ELEMENT_BYTES;
  const fields = element + (leaf ? 4 : 0);
  const start = element + readU32(bytes, fields);
  return bytes.subarray(start, start + readU32(bytes, fields + 4));
}

/** Throws a FormatError or a DecodeError. */
export function rowsOf(file: BoltFile, page: Page): Row[] {
  const [cursor, fields] = [new BucketCursor(file, page, undefined), new KeyValueFields()];
  const rows: Row[] = [];
  const { pageSize } = file.meta;
  const ends: number[] = [];
  while (cursor.next()) {
    const { main, sub, tombstone } = decodeRevision(cursor.key());
    const end = cursor.valueAt + cursor.valueLength;
    fields.read(page.bytes, cursor.valueAt, end);
    const { key, value, createRevision: create, modRevision, version } = fields;
    const isPut = !tombstone && key.length > 0;
    if (isPut && (modRevision !== main || create > main || create < 1 || version < 1))
      malformed(page.offset, "a row contradicts its revision");
    const start = value.length === 0 ? end : value.byteOffset - page.bytes.byteOffset;
    const stored = { key: latin1FromBytes(key), lease: fields.lease as LeaseId, length: value.length };
    rows.push({
      main,
      sub,
      tombstone,
      create,
      version,
      trust: "stored",
      isOdd: hasZeroedPage(page.bytes, start, start + value.length),
      sum: sumOf(fields),
      overflows: end > pageSize,
      ...stored,
      ...placeAt(page.offset + start),
    });
    ends.push(end);
  }
  // bbolt pads a leaf with zeros, so a last page with other bytes behind the last row is stale.
  const used = ends.at(-1) ?? 0;
  const padded = roundUp(used, pageSize);
  if (used > pageSize && !isZero(page.bytes, used, padded))
    for (const [at, end] of ends.entries()) if (end > padded - pageSize) rows[at]!.trust = "damaged";
  return rows;
}

function hasZeroedPage(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = roundUp(start + 2, PAGE_SIZE); at + ZEROS_MIN <= end; at += PAGE_SIZE)
    if (!isZero(bytes, at - 2, at) && isZero(bytes, at, at + PAGE_SIZE)) return true;
  return false;
}
