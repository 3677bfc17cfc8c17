// bbolt's whole-file check: every row is readable and in order, and every page is either free or used exactly once.
import { FormatError, malformed } from "../../base/format-error.ts";
import {
  FIRST_DATA_PAGE,
  FREELIST_COUNT_LARGE,
  PAGE_HEADER_BYTES,
  PageFlag,
  readU16,
  readU32,
  readU64,
} from "./page.ts";
import { type BoltFile, type Bucket, type BucketCursor, type ByteSource, PageSet } from "./reader.ts";

/** Maximum number of problems reported. */
const FINDINGS_MAX = 1000;

/**
 * Returns the problems found, with bbolt's messages where they exist, or an empty list if the file is valid. `visit` may read
 * the rows of each bucket, which saves its caller a second pass. A row is valid until the next.
 */
export function checkFile(
  file: BoltFile,
  source: ByteSource,
  visit?: (bucket: Bucket, rows: BucketCursor) => void,
): string[] {
  try {
    return freelistFindings(file, source, checkTrees(file, visit));
  } catch (error) {
    if (error instanceof FormatError) return [`${error.message} (offset ${error.offset})`];
    throw error;
  }
}

/** The check without the free list. Returns the pages in use, or throws a FormatError. */
export function checkTrees(file: BoltFile, visit?: (bucket: Bucket, rows: BucketCursor) => void): PageSet {
  const reachable = new PageSet(file.meta.pageCount);
  const scanned = file.forScan();
  for (const bucket of scanned.buckets(reachable)) {
    const rows = scanned.rows(bucket, reachable);
    visit?.(bucket, rows);
    while (rows.next());
    // etcd has no nested buckets, and panics on one.
    if (rows.bucketOffset !== undefined) malformed(rows.bucketOffset, "a row is marked as a bucket");
  }
  return reachable;
}

function freelistFindings(file: BoltFile, source: ByteSource, reachable: PageSet): string[] {
  const { freelist, pageCount, pageSize } = file.meta;
  // Without a free list in the file, every page that no tree reaches is free by definition.
  if (freelist === undefined) return [];
  const findings: string[] = [];
  const freed = new PageSet(pageCount);
  if (freelist < FIRST_DATA_PAGE || freelist >= pageCount)
    return [`freelist page ${freelist} does not exist`];
  const at = freelist * pageSize;
  let bytes = source.read(at, pageSize);
  if (readU16(bytes, 8) !== PageFlag.Freelist) return [`page ${freelist}: invalid type for a freelist`];
  const overflow = readU32(bytes, 12);
  if (freelist + overflow >= pageCount)
    return [`page ${freelist}: the freelist extends beyond the last page`];
  bytes = source.read(at, (overflow + 1) * pageSize);
  for (let id = freelist; id <= freelist + overflow; id++) reachable.add(id);
  const small = readU16(bytes, 10);
  const large = small === FREELIST_COUNT_LARGE;
  const count = large ? readU64(bytes, PAGE_HEADER_BYTES) : small;
  const first = PAGE_HEADER_BYTES + (large ? 8 : 0);
  if (first + 8 * count > bytes.length)
    return [`page ${freelist}: the freelist count ${count} exceeds the size of the page`];
  for (let i = 0; i < count && findings.length < FINDINGS_MAX; i++) {
    const id = readU64(bytes, first + 8 * i);
    if (id >= pageCount) findings.push(`page ${id}: out of bounds: ${pageCount}`);
    else if (freed.has(id)) findings.push(`page ${id}: already freed`);
    else {
      freed.add(id);
      if (reachable.has(id)) findings.push(`page ${id}: reachable freed`);
    }
  }
  for (let id = FIRST_DATA_PAGE; id < pageCount && findings.length < FINDINGS_MAX; id++) {
    if (!reachable.has(id) && !freed.has(id)) findings.push(`page ${id}: unreachable unfreed`);
  }
  return findings;
}
