// Copies the buckets of an existing database into a new one. Rows are copied byte for byte, except in the
// small buckets that a command changes.
import type { ByteBuffer } from "../../base/byte-buffer.ts";
import { latin1ToBytes } from "../../base/bytes.ts";
import { type BoltFile, type BucketCursor, bucketName } from "../../storage/bbolt/reader.ts";
import { type BucketSource, bucketOfRows, type Row, type RowCursor } from "../../storage/bbolt/rows.ts";
import { copyRows } from "../../storage/etcdfile/backend.ts";

/** Reads the rows of a bucket and provides them for writing. */
class CopyCursor implements RowCursor {
  keyLength = 0;
  valueLength = 0;
  readonly #source: BucketCursor;
  /** An additional row after all others. */
  #last: Row | undefined;
  #onLast = false;

  constructor(source: BucketCursor, last: Row | undefined) {
    this.#source = source;
    this.#last = last;
  }

  next(): boolean {
    if (this.#source.next()) {
      this.keyLength = this.#source.keyLength;
      this.valueLength = this.#source.valueLength;
      return true;
    }
    if (this.#last === undefined || this.#onLast) return false;
    this.#onLast = true;
    this.keyLength = this.#last.key.length;
    this.valueLength = this.#last.value.length;
    return true;
  }

  copyKey({ bytes }: ByteBuffer, at: number): void {
    bytes.set(this.#onLast ? this.#last!.key : this.#source.key(), at);
  }

  copyValue({ bytes }: ByteBuffer, at: number): void {
    bytes.set(this.#onLast ? this.#last!.value : this.#source.value(), at);
  }
}

export type Changes = {
  /** Maps a bucket's old rows to its new ones. The old rows are empty if the bucket does not exist. */
  readonly edit?: ReadonlyMap<string, (rows: readonly Row[]) => readonly Row[]>;
  /** Adds a row at the end of a bucket. Its key must be greater than all others. */
  readonly append?: ReadonlyMap<string, Row>;
};

export function copyBuckets(file: BoltFile, changes: Changes = {}): BucketSource[] {
  const buckets = file.buckets();
  const sources = buckets.map((bucket): BucketSource => {
    const name = bucketName(bucket);
    const edit = changes.edit?.get(name);
    if (edit !== undefined) return bucketOfRows(bucket.name, edit(copyRows(file, bucket)));
    const last = changes.append?.get(name);
    return { name: bucket.name, rows: () => new CopyCursor(file.rows(bucket), last) };
  });
  const present = new Set(buckets.map(bucketName));
  for (const [name, edit] of changes.edit ?? []) {
    if (!present.has(name)) sources.push(bucketOfRows(latin1ToBytes(name), edit([])));
  }
  for (const [name, row] of changes.append ?? []) {
    if (!present.has(name)) sources.push(bucketOfRows(latin1ToBytes(name), [row]));
  }
  return sources;
}
