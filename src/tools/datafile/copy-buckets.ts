// Copies the buckets of an existing database into a new one. Rows are copied byte for byte, except in the
// small buckets that a command changes.
import type { ByteBuffer } from "../../base/byte-buffer.ts";
import { latin1ToBytes } from "../../base/bytes.ts";
import type { Changes } from "../../storage/bbolt/amend.ts";
import { type BoltFile, type BucketCursor, bucketName, copyRows } from "../../storage/bbolt/reader.ts";
import { type BucketSource, bucketOfRows, type RowCursor } from "../../storage/bbolt/rows.ts";

/** Reads the rows of a bucket and provides them for writing. */
class CopyCursor implements RowCursor {
  keyLength = 0;
  valueLength = 0;
  readonly #source: BucketCursor;

  constructor(source: BucketCursor) {
    this.#source = source;
  }

  next(): boolean {
    if (!this.#source.next()) return false;
    this.keyLength = this.#source.keyLength;
    this.valueLength = this.#source.valueLength;
    return true;
  }

  copyKey({ bytes }: ByteBuffer, at: number): void {
    bytes.set(this.#source.key(), at);
  }

  copyValue({ bytes }: ByteBuffer, at: number): void {
    bytes.set(this.#source.value(), at);
  }
}

export function copyBuckets(file: BoltFile, changes: Pick<Changes, "edit"> = {}): BucketSource[] {
  const buckets = file.buckets();
  const sources = buckets.map((bucket): BucketSource => {
    const edit = changes.edit?.get(bucketName(bucket));
    if (edit !== undefined) return bucketOfRows(bucket.name, edit(copyRows(file.rows(bucket))));
    return { name: bucket.name, rows: () => new CopyCursor(file.forScan().rows(bucket)) };
  });
  const present = new Set(buckets.map(bucketName));
  for (const [name, edit] of changes.edit ?? []) {
    if (!present.has(name)) sources.push(bucketOfRows(latin1ToBytes(name), edit([])));
  }
  return sources;
}
