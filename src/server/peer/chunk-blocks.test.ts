// Goal: a block is reused, but never while it holds a message that was not taken. Method: write, take and rewind.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ChunkBlocks } from "./chunk-blocks.ts";

function write(blocks: ChunkBlocks, text: string): void {
  blocks.reserve(text.length);
  blocks.at += blocks.bytes.write(text, blocks.at);
}

test("a stream whose socket keeps up needs one block, and keeps no oversized one", () => {
  const blocks = new ChunkBlocks();
  const used = new Set<ArrayBufferLike>();
  for (const length of [40_000, 40_000, 40_000, 1 << 20]) {
    write(blocks, "x".repeat(length));
    used.add(blocks.take()[0]!.buffer);
    blocks.rewind();
  }
  assert.deepEqual([used.size, blocks.bytes.length], [2, 0]);
});

test("a message that was not taken survives a rewind", () => {
  const blocks = new ChunkBlocks();
  write(blocks, "one");
  blocks.rewind();
  write(blocks, "two");
  assert.equal(blocks.take().join(""), "00000006\r\nonetwo\r\n");
});

test("chunks are framed completely, wherever a message ends near the end of its block", () => {
  for (const isTakenBetween of [false, true])
    for (let length = 65_490; length <= 65_540; length++) {
      const blocks = new ChunkBlocks();
      write(blocks, "first");
      const chunks = isTakenBetween ? blocks.take() : [];
      write(blocks, "x".repeat(length));
      let total = 0;
      for (const chunk of [...chunks, ...blocks.take()]) {
        const size = Number.parseInt(chunk.toString("latin1", 0, 8), 16);
        assert.equal(chunk.toString("latin1", 10 + size), "\r\n");
        total += size;
      }
      assert.equal(total, "first".length + length);
    }
});
