// Computes the size of the database file in which etcd would keep some rows. etcd's quota counts the pages of that file,
// and the unused end of each page can nearly double it. Only the lengths of the rows are read.
import { latin1FromBytes } from "../../base/bytes.ts";
import { ELEMENT_BYTES, FIRST_DATA_PAGE, PAGE_HEADER_BYTES, PAGE_SIZE, roundUp } from "../bbolt/page.ts";
import type { BucketSource } from "../bbolt/rows.ts";
import { TreeBuilder } from "../bbolt/tree-builder.ts";
import { BoltWriter } from "../bbolt/writer.ts";
import { BucketName } from "./backend.ts";

/** etcd 3.7 fills the pages of the key bucket to 90 % (backend/batch_tx.go). The others have bbolt's default. */
const KEY_FILL = 0.9;
const DEFAULT_FILL = 0.5;
/** bbolt's MinKeysPerPage. */
const ROWS_MIN = 2;

/**
 * etcd starts with our writer's pages if it gets a snapshot. It lays out its own if it catches up from the log, and as
 * keys are overwritten. Either layout can be half as large again as the other, so the larger one counts.
 */
export function etcdFileBytes(buckets: readonly BucketSource[]): number {
  const writer = new BoltWriter(buckets);
  while (!writer.plan(Number.MAX_SAFE_INTEGER));
  const appended = buckets.reduce((sum, bucket) => sum + appendedBytes(bucket), FIRST_DATA_PAGE * PAGE_SIZE);
  return Math.max(writer.fileBytes, appended);
}

/** The pages that bbolt's splits (node.go) leave behind when the rows are inserted in order. */
function appendedBytes(bucket: BucketSource): number {
  const filledBytes = PAGE_SIZE * (latin1FromBytes(bucket.name) === BucketName.Key ? KEY_FILL : DEFAULT_FILL);
  let total = 0;
  const allocate = (bytes: number): number => {
    total += roundUp(bytes, PAGE_SIZE);
    return total / PAGE_SIZE;
  };
  const branches = new TreeBuilder(filledBytes, (_keys, _pages, bytes) => allocate(bytes));
  let [used, rows] = [PAGE_HEADER_BYTES, 0];
  for (const cursor = bucket.rows(); cursor.next(); rows++) {
    const size = ELEMENT_BYTES + cursor.keyLength + cursor.valueLength;
    if (rows >= ROWS_MIN && used + size > filledBytes) {
      branches.add(new Uint8Array(cursor.keyLength), allocate(used));
      [used, rows] = [PAGE_HEADER_BYTES, 0];
    }
    used += size;
  }
  // The last leaf is still open, and a small bucket is stored inside its parent's page.
  if (total === 0) return used;
  branches.add(new Uint8Array(0), allocate(used));
  branches.finish();
  return total;
}
