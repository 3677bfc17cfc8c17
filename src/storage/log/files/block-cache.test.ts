// Goal: the cache holds memory only while that memory saves many disk reads, and returns the right bytes at every size.
// Method: read a file in several access patterns, on a simulated clock. Each block is filled with its own number.
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c } from "../../../base/crc32c.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import { nodeDigest } from "../../../node/digest.ts";
import type { DiskFile } from "../../../ports/disk.ts";
import { SimClock } from "../../../sim/clock.ts";
import { BlockCache } from "./block-cache.ts";
import { PAGE_BYTES } from "./format.ts";
import { BLOCK_BYTES, LogFile } from "./log-file.ts";

const MIB = 1 << 20;

function setUp(bytesMax = 32 * MIB) {
  const clock = new SimClock();
  const reads: number[] = [];
  const readSync = (into: Uint8Array, at: number): number => {
    reads.push(into.length);
    return into.fill(at / BLOCK_BYTES).length;
  };
  const disk = { readSync } as DiskFile;
  const file = new LogFile(1 as FileNumber, "run", disk, 0, 256 * MIB);
  file.dataEnd = 256 * MIB;
  const cache = new BlockCache({
    digest: { ...nodeDigest(), crc32: () => 0 },
    clock,
    limits: { cacheBytesMax: bytesMax, coldBytesMax: 0 },
    disk: {},
  });
  cache.addFile(file);
  const read = (blocks: number, rounds: number): void => {
    for (let i = 0; i < blocks * rounds; i++)
      assert.equal(cache.readValue(file.number, (i % blocks) * BLOCK_BYTES, 1)[0], (i % blocks) & 0xff);
  };
  const wait = (millis: number): void => {
    let isOver = false;
    clock.after(millis, () => {
      isOver = true;
    });
    while (!isOver) clock.step();
  };
  return { cache, file, read, wait, reads };
}

test("writes, scans and infrequent reads leave the cache small", () => {
  const { cache, file, read, wait } = setUp();
  for (let block = 2000; block < 4000; block++) cache.unpin(cache.takeBlock(file, block));
  read(2000, 3);
  assert.equal(cache.bytes, 4 * MIB);
  for (let second = 0; second < 20; second++) {
    read(200, 1);
    wait(1000);
  }
  assert.equal(cache.bytes, MIB / 4);
});

test("the cache grows to what is read often, and shrinks afterwards", () => {
  const { cache, read, wait } = setUp();
  for (let round = 0; round < 2; round++) {
    read(200, 150);
    const { misses } = cache;
    wait(11_000);
    read(200, 1);
    assert.equal(cache.misses, misses);
    wait(11_000);
    assert.equal(cache.bytes, MIB / 4);
  }
});

test("scattered values cost only their pages, and a scan about one read for each block", () => {
  const { cache, file, reads } = setUp();
  for (const page of [5, 9, 2, 20, 25, 5, 9]) cache.readValue(file.number, page * PAGE_BYTES + 100, 1000);
  assert.deepEqual(reads.splice(0), Array(5).fill(PAGE_BYTES));
  for (let at = MIB; at < 2 * MIB - 1000; at += 1000) cache.readValue(file.number, at, 1000);
  assert.equal(reads.length, MIB / BLOCK_BYTES + 2);
});

/** The checksum of 1,000 bytes that begin at a block. */
const checksumAt = (block: number): number => crc32c(new Uint8Array(1000).fill(block)) | 0;

test("in a large log a scattered value is read alone, and its neighbour with its page", () => {
  const { cache, file, reads } = setUp();
  const into = new Uint8Array(1003);
  for (const block of [7, 200, 31, 32]) {
    cache.copyValue(file.number, block * BLOCK_BYTES, 1000, into, 3, checksumAt(block));
    assert.deepEqual(into.subarray(3), new Uint8Array(1000).fill(block));
  }
  assert.deepEqual(reads, [1000, 1000, 1000, PAGE_BYTES]);
});

test("a log that the cache can hold is read in pages", () => {
  const { cache, file, reads } = setUp(256 * MIB);
  cache.copyValue(file.number, 7 * BLOCK_BYTES, 1000, new Uint8Array(1000), 0, checksumAt(7));
  assert.deepEqual(reads, [PAGE_BYTES]);
});

test("a value that differs from its own checksum is judged by its page", () => {
  const { cache, file } = setUp();
  const copy = (block: number) =>
    cache.copyValue(file.number, block * BLOCK_BYTES, 1000, new Uint8Array(1000), 0, checksumAt(block + 1));
  copy(7);
  assert.equal(file.damage, undefined);
  file.pageCrcs.fill(1);
  assert.throws(() => copy(100), { name: "CorruptionError", message: /checksum mismatch/ });
  assert.notEqual(file.damage, undefined);
});

test("the cache does not grow beyond its limit", () => {
  const { cache, read } = setUp(6 * MIB);
  read(110, 100);
  assert.equal(cache.bytes, 6 * MIB);
});

test("a burst of writes keeps its blocks until they are flushed, and no longer", () => {
  const { cache, file, read, wait } = setUp();
  const slots = Array.from({ length: 160 }, (_, block) => cache.takeBlock(file, block));
  for (const [block, slot] of slots.entries()) cache.buffer(slot).fill(block);
  wait(30_000);
  read(160, 1);
  assert.equal(cache.misses, 0);
  for (const slot of slots) cache.unpin(slot);
  wait(11_000);
  assert.equal(cache.bytes, MIB / 4);
  read(160, 2);
});

test("the cache grows at once with the rate of writes, and shrinks while slow writes continue", () => {
  const { cache, file, wait } = setUp();
  let block = 0;
  const write = (blocksPerSecond: number, seconds: number): number => {
    for (let i = 0; i < blocksPerSecond * seconds; i++) {
      cache.unpin(cache.takeBlock(file, block++));
      wait(1000 / blocksPerSecond);
    }
    return cache.bytes / BLOCK_BYTES;
  };
  assert.deepEqual([write(1, 100), write(100, 1), write(100, 20), write(1, 21)], [4, 25, 25, 4]);
});

test("the copy of a large value is freed", () => {
  const { cache, file, wait } = setUp();
  cache.readValue(file.number, 0, MIB);
  assert.equal(cache.bytes, MIB + MIB / 4);
  wait(11_000);
  assert.equal(cache.bytes, MIB / 4);
});
