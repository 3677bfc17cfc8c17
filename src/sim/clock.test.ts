// Goal: virtual time is ordered, and a dead process runs no more callbacks.
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimClock } from "./clock.ts";

test("events run in order of time, then of scheduling, and time jumps from one to the next", () => {
  const clock = new SimClock();
  const seen: string[] = [];
  clock.after(20, () => seen.push(`c${clock.now()}`));
  clock.after(10, () => {
    seen.push(`a${clock.now()}`);
    clock.endOfTurn(() => seen.push(`b${clock.now()}`));
  });
  clock.after(15, () => seen.push("never")).cancel();
  while (clock.step());
  assert.deepEqual(seen, ["a10", "b10", "c20"]);
});

test("timers and turns of a killed process never run", async () => {
  const clock = new SimClock();
  const process = clock.attach();
  let ran = 0;
  process.after(5, () => ran++);
  process.endOfTurn(() => ran++);
  void process.yield().then(() => ran++);
  process.kill();
  assert.equal(clock.step(), false);
  await Promise.resolve();
  assert.equal(ran, 0);
});

test("a busy process runs its events late and does not delay other processes", () => {
  const clock = new SimClock();
  const process = clock.attach();
  const seen: string[] = [];
  process.after(1, () => {
    process.spend(50);
    seen.push(`busy until ${process.now()}`);
  });
  process.after(10, () => seen.push(`late at ${clock.now()}`));
  process.after(20, () => seen.push("never")).cancel();
  clock.after(10, () => seen.push(`in time at ${clock.now()}`));
  while (clock.step());
  assert.deepEqual(seen, ["busy until 51", "in time at 10", "late at 51"]);
});

test("a paused process runs nothing until it resumes, and then everything that was due", () => {
  const clock = new SimClock();
  const process = clock.attach();
  const seen: number[] = [];
  process.after(5, () => seen.push(clock.now()));
  process.after(6, () => seen.push(clock.now()));
  process.pause();
  clock.after(30, () => process.resume());
  while (clock.step());
  assert.deepEqual(seen, [30, 30]);
});
