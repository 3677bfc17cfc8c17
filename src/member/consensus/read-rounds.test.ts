// Goal: waiting reads share a read index, are released only when that index is applied, and get etcd's errors if raft
// does not respond. Method: the class alone, on a simulated clock; the test responds in place of raft.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemberId, memberId } from "../../base/brand.ts";
import { NONE } from "../../core/raft/message.ts";
import { silentLogger } from "../../ports/logger.ts";
import { SimClock } from "../../sim/clock.ts";
import { ReadRounds } from "./read-rounds.ts";

const A: MemberId = memberId(1n);
const B: MemberId = memberId(2n);

function rounds(): {
  clock: SimClock;
  reads: ReadRounds;
  asked: Uint8Array[];
  results: string[];
  add: (name: string) => void;
  counts: { slow: number; failed: number };
} {
  const clock = new SimClock();
  const asked: Uint8Array[] = [];
  const results: string[] = [];
  const counts = { slow: 0, failed: 0 };
  let id = 0x0102_0304_0506_0700n;
  const reads = new ReadRounds({
    clock,
    logger: silentLogger,
    nextId: () => ++id,
    timeoutMillis: 7000,
    ask: (context) => asked.push(context),
    onSlow: () => {
      counts.slow++;
    },
    onFailed: () => {
      counts.failed++;
    },
  });
  const add = (name: string): void =>
    reads.add(
      () => results.push(name),
      (error) => results.push(`${name}: ${error.message}`),
    );
  return { clock, reads, asked, results, add, counts };
}

function pass(clock: SimClock, millis: number): void {
  clock.after(millis, () => {});
  clock.step();
}

test("all reads that wait when a round starts share its index; later reads wait for the next round", () => {
  const { reads, asked, results, add } = rounds();
  add("a");
  add("b");
  reads.begin(A);
  add("c");
  reads.begin(A);
  assert.equal(asked.length, 1);
  assert.deepEqual([...asked[0]!], [1, 2, 3, 4, 5, 6, 7, 1], "eight bytes, big endian, as etcd's");
  reads.received({ index: 5, requestContext: asked[0]! }, 5);
  assert.deepEqual(results, ["a", "b"]);
  reads.begin(A);
  assert.equal(asked.length, 2);
});

test("reads are released only when the index is applied", () => {
  const { reads, asked, results, add } = rounds();
  add("a");
  reads.begin(A);
  reads.received({ index: 5, requestContext: asked[0]! }, 4);
  assert.deepEqual(results, []);
  reads.applied(4);
  assert.deepEqual(results, []);
  reads.applied(5);
  assert.deepEqual(results, ["a"]);
});

test("a read index is requested again after half a second, and either response counts; those of older rounds are ignored", () => {
  const { clock, reads, asked, results, add, counts } = rounds();
  add("a");
  reads.begin(A);
  pass(clock, 499);
  reads.tick();
  assert.equal(asked.length, 1);
  pass(clock, 1);
  reads.tick();
  assert.equal(asked.length, 2);
  reads.received({ index: 3, requestContext: asked[0]! }, 3);
  assert.deepEqual(results, ["a"]);
  add("b");
  reads.begin(A);
  reads.received({ index: 9, requestContext: asked[1]! }, 9);
  reads.received({ index: 9, requestContext: new Uint8Array(3) }, 9);
  assert.deepEqual(results, ["a"]);
  assert.equal(counts.slow, 2);
});

test("a round is repeated when the leader changes, and counted as failed unless that is the first leader", () => {
  const { reads, asked, results, add, counts } = rounds();
  add("a");
  reads.begin(NONE);
  reads.leaderKnown(A);
  assert.equal(asked.length, 2);
  reads.leaderKnown(NONE);
  reads.leaderKnown(A);
  assert.deepEqual(results, []);
  reads.leaderKnown(B);
  assert.deepEqual([results, asked.length], [[], 4]);
  reads.received({ index: 1, requestContext: asked[3]! }, 1);
  assert.equal(results.length, 1);
  assert.equal(counts.failed, 1);
});

test("a read without a read index fails after the request timeout", () => {
  const { clock, reads, asked, results, add, counts } = rounds();
  add("a");
  reads.begin(A);
  pass(clock, 5000);
  add("b");
  pass(clock, 2000);
  reads.tick();
  assert.deepEqual(results, ["a: etcdserver: request timed out"]);
  assert.equal(counts.slow, 1);
  reads.begin(A);
  reads.received({ index: 1, requestContext: asked.at(-1)! }, 1);
  assert.deepEqual(results.slice(1), ["b"]);
});

test("two hundred thousand reads may wait, and the next one fails with etcd's error", () => {
  const { reads, results, add } = rounds();
  for (let i = 0; i < 200_000; i++)
    reads.add(
      () => {},
      (error) => assert.fail(error.message),
    );
  add("late");
  assert.deepEqual(results, ["late: etcdserver: too many requests"]);
  reads.releaseAll();
  add("next");
  assert.equal(results.length, 1);
});
