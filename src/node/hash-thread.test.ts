// Goal: streams hashed on the other thread get the right digests, also concurrently. A thread that does not
// start or that dies reports an error to each stream. Method: real threads, with failing programs given as
// data URLs.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { closeSync, openSync, writeSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { Digest, StreamDigest } from "../ports/digest.ts";
import { checksumsInBackground, hashThread } from "./hash-thread.ts";
import { moduleUrl } from "./process/module-url.ts";
import { temporaryDirectory } from "./testing/temporary-directory.ts";

function program(source: string): URL {
  return new URL(`data:text/javascript,${encodeURIComponent(source)}`);
}

function feed(stream: StreamDigest, seed: number, chunks: number): string {
  const expected = createHash("sha256");
  const memories = [new SharedArrayBuffer(20_000), new SharedArrayBuffer(20_000)];
  for (let i = 0; i < chunks; i++) {
    const chunk = new Uint8Array(memories[i >>> 2]!, 2000 * i, 1000 + i).fill(seed + i);
    expected.update(chunk);
    stream.update(chunk);
  }
  return expected.digest("hex");
}

const digestOf = (stream: StreamDigest): Promise<string> =>
  new Promise((resolve) => stream.finish((digest) => resolve(Buffer.from(digest).toString("hex"))));

const failureOf = (open: Digest["sha256Stream"]): Promise<Error> =>
  new Promise((resolve) => {
    const stream = open(resolve);
    feed(stream, 1, 3);
    stream.finish(() => assert.fail("a failed stream has no digest"));
  });

test("a large file is hashed on a thread, and here if that thread fails", async (t) => {
  const bytes = 64 << 20;
  const fd = openSync(join(temporaryDirectory(), "sparse"), "w+");
  t.after(() => closeSync(fd));
  const size = bytes + writeSync(fd, Buffer.alloc(32, 7), 0, 32, bytes);
  const actual = createHash("sha256").update(new Uint8Array(bytes)).digest();
  // Only a result that was cloned from another thread is no Buffer.
  const sums = { expected: new Uint8Array(32).fill(7), actual: new Uint8Array(actual) };
  assert.deepEqual(await checksumsInBackground({ fd, size }), sums);
  assert.deepEqual((await checksumsInBackground({ fd, size }, program("throw 1")))?.actual, actual);
});

test("a short stream needs no thread", async () => {
  const stream = hashThread(program("throw 1"))((error) => assert.fail(error), 1 << 20);
  const expected = feed(stream, 1, 3);
  assert.equal(await digestOf(stream), expected);
});

test("concurrent streams get their own digests and count their chunks", async () => {
  const open = hashThread();
  const streams = [1, 2, 3].map(() => open((error) => assert.fail(error)));
  const expected = streams.map((stream, i) => feed(stream, i, 5 + i));
  assert.deepEqual(await Promise.all(streams.map(digestOf)), expected);
  assert.deepEqual(
    streams.map((stream) => stream.updatesDone),
    [5, 6, 7],
  );
  // The thread exited with its last stream, so the next stream starts another.
  const later = open((error) => assert.fail(error));
  const again = feed(later, 9, 2);
  assert.equal(await digestOf(later), again);
});

test("a canceled stream gets no callback, and other streams continue", async () => {
  const open = hashThread();
  const canceled = open(() => assert.fail("canceled"));
  const other = open((error) => assert.fail(error));
  feed(canceled, 1, 2);
  canceled.finish(() => assert.fail("canceled"));
  const expected = feed(other, 2, 2);
  canceled.cancel();
  assert.equal(await digestOf(other), expected);
  canceled.cancel();
});

test("a thread that cannot start fails its stream", async () => {
  const error = await failureOf(hashThread(moduleUrl("./no-such-program.ts", import.meta.url)));
  assert.match(error.message, /no-such-program/);
});

test("a thread that throws or exits fails all its streams, and the next stream gets a new one", async () => {
  const dies = 'import { parentPort } from "node:worker_threads"; parentPort.on("message", ';
  assert.match(
    (await failureOf(hashThread(program(`${dies}() => { throw new Error("broken") });`)))).message,
    /broken/,
  );
  const open = hashThread(program(`${dies}() => process.exit(3));`));
  const failures = await Promise.all([failureOf(open), failureOf(open)]);
  for (const { message } of failures) assert.equal(message, "the hashing thread exited with code 3");
  assert.equal((await failureOf(open)).message, "the hashing thread exited with code 3");
});
