// Goal: repeated calls never overlap, and stop when they are cancelled or fail. Method: simulated time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimClock } from "../sim/clock.ts";
import { every, nowAndEvery } from "./job.ts";
import { pass } from "./testing/fake-replica.ts";

test("the next interval begins when the call's promise has resolved", async () => {
  const clock = new SimClock();
  const calls: number[] = [];
  const act = (): Promise<void> => {
    calls.push(clock.now());
    return new Promise((resolve) => clock.after(25, resolve));
  };
  const timer = every(clock, 10, act, assert.ifError);
  await pass(clock, 100);
  assert.deepEqual(calls, [10, 45, 80]);
  timer.cancel();
  await pass(clock, 100);
  assert.equal(calls.length, 3, "also when cancelled during a call");
});

test("the first call may be immediate, and may cancel the rest", async () => {
  const clock = new SimClock();
  const calls: number[] = [];
  const timer = nowAndEvery(
    clock,
    10,
    () => {
      calls.push(clock.now());
      if (calls.length === 3) timer.cancel();
    },
    assert.ifError,
  );
  assert.deepEqual(calls, [0]);
  await pass(clock, 100);
  assert.deepEqual(calls, [0, 10, 20]);
});

test("a thrown or rejected error goes to the handler and stops the timer", async () => {
  const clock = new SimClock();
  const errors: unknown[] = [];
  const act = (): never => {
    throw new Error("thrown");
  };
  every(clock, 10, act, (error) => errors.push(error));
  every(
    clock,
    10,
    () => Promise.reject(new Error("rejected")),
    (error) => errors.push(error),
  );
  await pass(clock, 100);
  assert.deepEqual(errors, [new Error("thrown"), new Error("rejected")]);
});
