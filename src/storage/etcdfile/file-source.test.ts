// Goal: a source returns the file's bytes, reads no more than its reader uses, and can be scanned without new buffers. Method:
// a file in memory that counts its reads.
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { concatBytes, utf8ToBytes } from "../../base/bytes.ts";
import { PAGE_SIZE } from "../bbolt/page.ts";
import { BoltFile } from "../bbolt/reader.ts";
import { bucketOfRows } from "../bbolt/rows.ts";
import { BoltWriter } from "../bbolt/writer.ts";
import { BLOCK_BYTES, FileSource, SUM_BYTES } from "./file-source.ts";

function fileOf(bytes: Uint8Array) {
  const reads: Uint8Array[] = [];
  const readSync = (into: Uint8Array, at: number): number => {
    reads.push(into);
    into.set(bytes.subarray(at, at + into.length));
    return into.length;
  };
  return { reads, sizeSync: () => bytes.length, readSync };
}

test("neighbouring pages are read in blocks, and scattered ones alone", () => {
  const pages = (20 * BLOCK_BYTES) / PAGE_SIZE;
  for (const step of [1, 331]) {
    const file = fileOf(Uint8Array.from({ length: pages * PAGE_SIZE }, (_, at) => at >>> 12));
    const source = new FileSource(file);
    for (let n = 0; n < pages; n++) {
      const page = (n * step) % pages;
      assert.equal(source.read(page * PAGE_SIZE, PAGE_SIZE)[0], page & 0xff);
    }
    assert.ok(file.reads.reduce((sum, { length }) => sum + length, 0) < 2 * source.size);
    if (step === 1) assert.equal(file.reads.length, 20);
  }
});

test("a file with checksums reads little more than a scattered page, and returns no changed byte", () => {
  const bytes = new Uint8Array(20 * BLOCK_BYTES + 100).fill(7);
  const sums: number[] = [];
  for (let at = 0; at < bytes.length; at += SUM_BYTES) sums.push(crc32(bytes.subarray(at, at + SUM_BYTES)));
  const file = fileOf(bytes);
  const source = new FileSource(file, { sums, crc32 });
  for (let n = 1; n <= 100; n++) source.read(((n * 331) % 1280) * PAGE_SIZE, PAGE_SIZE);
  assert.ok(file.reads.reduce((sum, { length }) => sum + length, 0) <= 100 * SUM_BYTES);
  // In a block, alone, across two blocks, and at the end.
  for (const at of [0, 9 * BLOCK_BYTES + 5, BLOCK_BYTES - 20, bytes.length - 50]) {
    const read = (): Uint8Array => new FileSource(file, { sums, crc32 }).recycling().read(at, 50);
    assert.deepEqual(read(), bytes.subarray(at, at + 50));
    bytes[at + 49]! ^= 1;
    assert.throws(read, /differs from the data written/);
    bytes[at + 49]! ^= 1;
  }
});

test("a recycling source gives all buckets and rows of a database with a few buffers", () => {
  const rows = Array.from({ length: 6000 }, (_, at) => ({
    key: utf8ToBytes(`${at}`.padStart(8, "0")),
    value: new Uint8Array(900).fill(at),
  }));
  const buckets = { a: rows, b: rows.slice(0, 1), c: rows };
  const writer = new BoltWriter(
    Object.entries(buckets).map(([name, all]) => bucketOfRows(utf8ToBytes(name), all)),
  );
  while (!writer.plan(rows.length));
  const chunks: Uint8Array[] = [];
  for (let chunk = writer.next(); chunk !== undefined; chunk = writer.next()) chunks.push(chunk);
  const stored = fileOf(concatBytes(chunks));
  const file = new BoltFile(new FileSource(stored).recycling());
  for (const bucket of file.buckets()) {
    const cursor = file.rows(bucket);
    for (const { key, value } of buckets[String.fromCharCode(...bucket.name) as "a"])
      assert.ok(
        cursor.next() && !Buffer.compare(cursor.key(), key) && !Buffer.compare(cursor.value(), value),
      );
    assert.ok(!cursor.next());
  }
  assert.ok(new Set(stored.reads.filter(({ length }) => length === BLOCK_BYTES)).size <= 10);
});
