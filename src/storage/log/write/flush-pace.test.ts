// Goal: flushes run on the main thread only while batches are small and flushes are fast. One slow flush moves them to
// the thread pool only briefly. Method: feed in fixed durations, without a clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FlushPace, INLINE_MILLIS_MAX, TINY_BYTES_MAX } from "./flush-pace.ts";

const bytesMax = 64 << 10;

test("small batches are flushed inline on a fast disk, large ones never", () => {
  const pace = new FlushPace(bytesMax);
  for (let i = 0; i < 100; i++) {
    assert.ok(pace.prefersInline(bytesMax));
    assert.ok(!pace.prefersInline(bytesMax + 1));
    pace.noteInline(0.12);
  }
});

test("slow flushes of large batches in the thread pool do not disable inline flushes", () => {
  const pace = new FlushPace(bytesMax);
  pace.noteInline(0.1);
  for (let i = 0; i < 100; i++) pace.notePooled(8, 1 << 20);
  assert.ok(pace.prefersInline(1000));
});

test("a slow disk disables inline flushes until it is quick again", () => {
  const pace = new FlushPace(bytesMax);
  for (let i = 0; i < 20; i++) pace.noteInline(5);
  assert.ok(!pace.prefersInline(100));
  for (let i = 0; i < 100; i++) pace.notePooled(5, 100);
  assert.ok(!pace.prefersInline(100), "it is still slow");
  for (let i = 0; i < 100; i++) pace.notePooled(0.01, 1 << 20);
  assert.ok(!pace.prefersInline(100), "large batches say nothing about small ones");
  for (let i = 0; i < 20; i++) pace.notePooled(INLINE_MILLIS_MAX / 2, 100);
  assert.ok(pace.prefersInline(100), "it is quick again");
});

test("very small batches stay inline on a disk that is too slow for larger ones", () => {
  const pace = new FlushPace(bytesMax);
  for (let i = 0; i < 20; i++) pace.noteInline(1);
  assert.ok(pace.prefersInline(TINY_BYTES_MAX));
  assert.ok(!pace.prefersInline(TINY_BYTES_MAX + 1));
  pace.noteInline(1000);
  assert.ok(pace.prefersInline(TINY_BYTES_MAX), "one slow flush changes little");
});
