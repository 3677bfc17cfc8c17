// Goal: a long response never keeps the chunks that it has sent. Method: a queue that always has one chunk left, as when
// frames and chunks do not end together.
import assert from "node:assert/strict";
import { test } from "node:test";
import { QueuedSource } from "./stream.ts";

test("a source forgets each chunk as soon as it is sent", () => {
  const queued = new QueuedSource({ totalBytes: 1010, next: () => undefined, release() {} }, () => {});
  queued.give(new Uint8Array(10));
  for (let sent = 0; sent < 100; sent++) {
    queued.give(new Uint8Array(10));
    queued.shift();
  }
  assert.deepEqual([queued.chunks.length, queued.readyBytes, queued.remaining], [1, 10, 0]);
});
