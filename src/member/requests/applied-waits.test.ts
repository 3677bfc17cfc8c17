// Goal: each wait ends exactly once: right after its entry, at its deadline, or when the member stops. Method: random
// waits beside a list, and the waits for announced entries on a manual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cancellation } from "../../base/cancellation.ts";
import { errors } from "../../base/errors.ts";
import { assertLinear } from "../../base/testing/linear-work.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { SeededRandom } from "../../sim/random.ts";
import { type AnnouncedParts, afterAnnounced, trailsAnnounced } from "./announced.ts";
import { AppliedWaits } from "./applied-waits.ts";

test("a wait ends once, with its own entry or at its own deadline", () => {
  const random = new SeededRandom(1);
  const waits = new AppliedWaits();
  const all: { index: number; deadline: number; expected: unknown[]; ended: unknown[] }[] = [];
  const expect = (outcome: unknown, isDue: (wait: (typeof all)[number]) => boolean): void => {
    for (const wait of all) if (wait.expected.length === 0 && isDue(wait)) wait.expected.push(outcome);
  };
  for (let now = 0, applied = 0; now < 300; now++) {
    const [index, deadline, ended] = [
      applied + random.between(1, 6),
      now + random.below(12),
      [] as unknown[],
    ];
    all.push({ index, deadline, expected: [], ended });
    waits.add(index, deadline, {
      ready: () => ended.push(waits.index),
      failed: (error) => ended.push(error),
    });
    if (random.once(2)) {
      // A snapshot skips entries.
      applied += random.once(5) ? 3 : 1;
      if (waits.reached(applied)) waits.release();
      expect(applied, (wait) => wait.index <= applied);
    }
    waits.expire(now);
    expect(errors.timeoutWaitAppliedIndex, (wait) => wait.deadline <= now);
  }
  waits.failAll(errors.stopped);
  waits.expire(Number.POSITIVE_INFINITY);
  expect(errors.stopped, () => true);
  for (const { ended, expected } of all) assert.deepEqual(ended, expected);
});

test("releasing the waits for many different entries takes work in proportion to their number", () => {
  assertLinear((count) => {
    const waits = new AppliedWaits();
    let released = 0;
    for (let index = count; index > 0; index--)
      waits.add(index, 1, { ready: () => released++, failed: () => assert.fail() });
    for (let index = 1; index <= count; index++) if (waits.reached(index)) waits.release();
    assert.equal(released, count);
  });
});

test("a withdrawn wait is never called, and the others still are", () => {
  const waits = new AppliedWaits();
  const ended: number[] = [];
  for (let index = 1; index <= 9; index++) {
    const end = (): void => void ended.push(index);
    const cancellation = new Cancellation();
    waits.add(index, index, { ready: end, failed: end }, cancellation);
    if (index % 3 !== 0) cancellation.cancel(errors.canceled);
  }
  waits.expire(3);
  if (waits.reached(9)) waits.release();
  assert.deepEqual(ended, [3, 6, 9]);
});

function announcing(announced: number) {
  const [clock, appliedWaits] = [new ManualClock(), new AppliedWaits()];
  const engine = { term: 2, appliedIndex: 5, raft: { earlyCommit: { announced } } };
  const parts = {
    engine,
    appliedWaits,
    clock,
    options: { electionMillis: 1000 },
  } as unknown as AnnouncedParts;
  const calls: number[] = [];
  afterAnnounced(parts, () => calls.push(engine.appliedIndex));
  return { clock, appliedWaits, engine, parts, calls };
}

test("a request waits for what the leader has announced, and for the end of that batch", () => {
  assert.deepEqual(announcing(5).calls, [5]);
  const { clock, appliedWaits, engine, calls } = announcing(7);
  for (const index of [6, 7]) {
    if (appliedWaits.reached(index)) appliedWaits.release();
    engine.appliedIndex = index;
    clock.settle();
  }
  assert.deepEqual(calls, [7]);
});

test("announced entries that do not commit delay requests only once, until the log or the term advances", () => {
  const { clock, appliedWaits, engine, parts, calls } = announcing(6);
  for (const now of [499, 500]) {
    appliedWaits.expire(now);
    clock.settle();
    assert.deepEqual([calls.length, trailsAnnounced(parts)], now < 500 ? [0, true] : [1, false]);
  }
  engine.term++;
  assert.equal(trailsAnnounced(parts), true);
  Object.assign(engine, { term: 2, appliedIndex: 6, raft: { earlyCommit: { announced: 7 } } });
  assert.equal(trailsAnnounced(parts), true);
});
