// A cursor over the rows of a database file's key bucket, decoded and in revision order.
import { crc32cRange } from "../../base/crc32c.ts";
import { malformed } from "../../base/format-error.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import { type BoltFile, type BucketCursor, bucketName } from "../bbolt/reader.ts";
import { BucketName } from "./backend.ts";
import { decodeRevision, KeyValueFields, type RowRevision } from "./key-row.ts";

const NO_REVISION: RowRevision = { main: 0, sub: 0, tombstone: false };

export class KeyCursor {
  readonly #rows: BucketCursor | undefined;
  revision: RowRevision = NO_REVISION;
  /**
   * Fields of the current row: views that are valid as long as those of the file's source. A put with an empty key is only
   * a marker written by `--bump-revision`.
   */
  readonly fields: KeyValueFields = new KeyValueFields();

  /** Size of the whole file in bytes. */
  readonly fileBytes: number;

  constructor(file: BoltFile) {
    this.fileBytes = file.size;
    const bucket = file.buckets().find((each) => bucketName(each) === BucketName.Key);
    this.#rows = bucket === undefined ? undefined : file.rows(bucket);
  }

  /** Moves to the next row; false at the end. Throws a FormatError for a malformed revision or KeyValue. */
  next(): boolean {
    const rows = this.#rows;
    if (rows === undefined || !rows.next()) return false;
    this.revision = decodeRevision(rows.page, rows.keyAt, rows.keyLength);
    try {
      this.fields.read(rows.page, rows.valueAt, rows.valueAt + rows.valueLength);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      const { main, sub } = this.revision;
      malformed(
        rows.offset,
        `the value of revision ${main}/${sub} is not a valid KeyValue: ${error.message}`,
      );
    }
    return true;
  }

  /** Offset of the row's page in the file. */
  get offset(): number {
    return this.#rows?.offset ?? 0;
  }

  /** Offset of `fields.value` in the file. */
  get valueOffset(): number {
    return this.offset + this.fields.valueAt;
  }

  /** CRC-32C of the row's key and value as stored in the file. HashKV is computed from these. */
  checksum(seed: number): number {
    const rows = this.#rows!;
    return crc32cRange(rows.page, rows.keyAt, rows.valueAt + rows.valueLength, seed);
  }
}
