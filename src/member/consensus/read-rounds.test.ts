// Goal: waiting reads share a read index, are released only when that index is applied, and get etcd's errors if raft
// does not respond. Method: the class alone, on a simulated clock; the test responds in place of raft.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemberId, memberId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { NONE } from "../../core/raft/message.ts";
import { SimClock } from "../../sim/clock.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { ReadRounds } from "./read-rounds.ts";
import { RecordingLogger } from "./testing/fixtures.ts";

const A: MemberId = memberId(1n);
const B: MemberId = memberId(2n);

function rounds(appliedIndex = Number.POSITIVE_INFINITY): {
  clock: SimClock;
  reads: ReadRounds;
  asked: Uint8Array[];
  results: string[];
  add: (name: string) => void;
  counts: { slow: number; failed: number };
  logger: RecordingLogger;
} {
  const clock = new SimClock();
  const asked: Uint8Array[] = [];
  const results: string[] = [];
  const counts = { slow: 0, failed: 0 };
  const logger = new RecordingLogger();
  let id = 0x0102_0304_0506_0700n;
  const reads = new ReadRounds({
    clock,
    logger,
    onLimit: (limit) => results.push(`limit ${limit}`),
    nextId: () => ++id,
    timeoutMillis: 7000,
    ask: (context) => asked.push(context),
    appliedIndex: () => appliedIndex,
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
  return { clock, reads, asked, results, add, counts, logger };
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

test("an engine that would release a read before it has applied its index fails an assertion", () => {
  const { reads, asked, results, add } = rounds(4);
  add("a");
  reads.begin(A);
  assert.throws(
    () => reads.received({ index: 5, requestContext: asked[0]! }, 5),
    /until its index is applied/,
  );
  assert.deepEqual(results, []);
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

test("a round is repeated when a leader is new or back, and counted as failed unless that is the first leader", () => {
  const { reads, asked, results, add, counts } = rounds();
  add("a");
  reads.begin(NONE);
  reads.leaderKnown(A);
  assert.equal(asked.length, 2);
  assert.equal(counts.failed, 0);
  reads.leaderKnown(NONE);
  reads.leaderKnown(A);
  assert.deepEqual([results, counts.failed], [[], 1]);
  reads.leaderKnown(B);
  assert.deepEqual([results, asked.length], [[], 4]);
  reads.received({ index: 1, requestContext: asked[3]! }, 1);
  assert.equal(results.length, 1);
  assert.equal(counts.failed, 2);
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
  assert.deepEqual(results, ["limit pending-reads", "late: etcdserver: too many requests"]);
  reads.releaseAll();
  add("next");
  assert.equal(results.length, 2);
});

test("failed reads no longer count towards that limit", () => {
  const { reads, results, add } = rounds();
  const ignore = (): void => {};
  for (let i = 0; i < 200_000; i++) reads.add(ignore, ignore);
  reads.failAll(errors.stopped);
  add("next");
  assert.deepEqual(results, []);
});

/** One read in each stage: "confirmed" began at 0 and has index 5, "asked" began at 100, and "waiting" at 200. */
function inEachStage(): ReturnType<typeof rounds> {
  const all = rounds();
  const { clock, reads, asked, add } = all;
  add("confirmed");
  reads.begin(A);
  pass(clock, 100);
  reads.received({ index: 5, requestContext: asked[0]! }, 4);
  add("asked");
  reads.begin(A);
  pass(clock, 100);
  add("waiting");
  return all;
}

test("releasing and failing reach the reads of every stage, once", () => {
  const names = ["confirmed", "asked", "waiting"];
  const [released, failed] = [inEachStage(), inEachStage()];
  for (let count = 0; count < 2; count++) {
    released.reads.releaseAll();
    failed.reads.failAll(errors.stopped);
  }
  assert.deepEqual(released.results, names);
  assert.deepEqual(
    failed.results,
    names.map((name) => `${name}: etcdserver: server stopped`),
  );
});

test("a read fails at its deadline in every stage, and is then forgotten", () => {
  const { clock, reads, asked, results, add, counts, logger } = inEachStage();
  pass(clock, 1);
  add("younger");
  const failuresAt = (time: number): string[] => {
    pass(clock, time - clock.now());
    reads.tick();
    return results.splice(0).map((result) => result.replace(": etcdserver: request timed out", " failed"));
  };
  assert.deepEqual([6999, 7000, 7100, 7200].map(failuresAt), [
    [],
    ["confirmed failed"],
    ["asked failed"],
    ["waiting failed"],
  ]);
  assert.deepEqual([reads.lagMillis, counts.slow], [0, 1]);
  assert.deepEqual(logger.fields, [
    { "sent-request-id": 0x0102_0304_0506_0702n, "retry-timeout": "500ms" },
    ...new Array(3).fill({ timeout: "7s" }),
  ]);
  assert.deepEqual(logger.lines.slice(0, 2), [
    "warn: waiting for ReadIndex response took too long, retrying",
    "warn: timed out waiting for read index response (local node might have slow network)",
  ]);
  reads.begin(A);
  reads.received({ index: 5, requestContext: asked.at(-1)! }, 5);
  assert.deepEqual(results, ["younger"]);
});

test("a round goes on for its younger reads when the oldest one times out, and is not counted as slow", () => {
  const { clock, reads, asked, results, add, counts } = rounds();
  add("old");
  pass(clock, 1);
  add("young");
  reads.begin(A);
  pass(clock, 6999);
  reads.tick();
  reads.received({ index: 1, requestContext: asked[0]! }, 1);
  assert.deepEqual(results, ["old: etcdserver: request timed out", "young"]);
  assert.equal(counts.slow, 0);
});

test("the lag is the time since the oldest unapplied read index arrived", () => {
  const { reads } = inEachStage();
  assert.equal(reads.lagMillis, 100);
  reads.applied(5);
  assert.equal(reads.lagMillis, 0);
});

test("in a new term, a read begins again if its index is not committed, and keeps its deadline", () => {
  const { clock, reads, results } = inEachStage();
  assert.equal(reads.repeatInNewTerm(2, 5), false);
  assert.equal(reads.repeatInNewTerm(2, 4), false, "the term is not new");
  assert.equal(reads.lagMillis, 100);
  assert.equal(reads.repeatInNewTerm(3, 4), true);
  reads.applied(5);
  assert.deepEqual(results, []);
  pass(clock, 6800);
  reads.tick();
  assert.deepEqual(results, ["confirmed: etcdserver: request timed out"]);
});

test("a repeated read times out before younger reads that were confirmed ahead of it", () => {
  const { clock, reads, asked, results } = inEachStage();
  reads.repeatInNewTerm(2, 4);
  reads.received({ index: 6, requestContext: asked[1]! }, 4);
  reads.repeatInNewTerm(3, 4);
  pass(clock, 6800);
  reads.tick();
  assert.deepEqual(results, ["confirmed: etcdserver: request timed out"]);
});

test("nothing is requested without reads, and a response without a round is logged as in etcd", () => {
  const { reads, asked, logger } = rounds();
  reads.begin(A);
  reads.leaderKnown(B);
  assert.equal(asked.length, 0);
  reads.received({ index: 1, requestContext: Uint8Array.of(9, 0, 0, 0, 0, 0, 0, 0, 7).subarray(1) }, 1);
  assert.match(logger.lines.join(), /^warn: ignored out-of-date read index response; /);
  assert.deepEqual(logger.fields, [{ "received-request-id": 7n }]);
});

for (const outcome of ["ready", "timed out", "refused", "stopped"])
  test(`many reads that are ${outcome} together are answered once each, in order and in slices`, () => {
    const clock = new ManualClock();
    const unused = () => {};
    const options = {
      logger: new RecordingLogger(),
      nextId: () => 1n,
      ask: unused,
      appliedIndex: () => Number.POSITIVE_INFINITY,
      onSlow: unused,
      onFailed: unused,
    };
    const reads = new ReadRounds({ ...options, clock, timeoutMillis: 7000 });
    const answers: [number, string][] = [];
    const answer = (n: number, text: string): void => {
      answers.push([n, text]);
      clock.time++;
    };
    for (let n = 0; n < 100; n++)
      reads.add(
        () => answer(n, "ready"),
        ({ message }) => answer(n, message),
      );
    if (outcome === "timed out") {
      clock.time += 7000;
      reads.tick();
    } else reads.releaseAll();
    const first = answers.length;
    assert.equal(first, 10);
    if (outcome === "refused") reads.failAll(errors.corrupt);
    if (outcome === "stopped") reads.stop();
    else
      for (let before = first; clock.turn(); before = answers.length)
        assert.ok(answers.length - before <= 11);
    const error = { "timed out": errors.timeout, refused: errors.corrupt, stopped: errors.stopped }[outcome];
    const expected = (n: number) =>
      (n < first && error !== errors.timeout ? undefined : error)?.message ?? "ready";
    assert.deepEqual(
      answers,
      Array.from({ length: 100 }, (_, n) => [n, expected(n)]),
    );
  });
