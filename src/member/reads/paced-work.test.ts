// Goal: long calculations together use a bounded part of each turn, short calculations do not wait for long ones, and
// only a few calculations collect rows at a time. Method: calculations that only count, on a simulated clock.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Cancellation } from "../../base/cancellation.ts";
import { errors } from "../../base/errors.ts";
import type { Steps } from "../../base/pace.ts";
import { TimeBudget } from "../../ports/time-budget.ts";
import { SimClock } from "../../sim/clock.ts";
import { OwnDamage } from "./own-damage.ts";
import { type PacedOptions, PacedWork } from "./paced-work.ts";

class Work {
  readonly clock = new SimClock();
  readonly paced = new PacedWork(
    this.clock,
    new TimeBudget(this.clock),
    new OwnDamage(
      this.clock,
      () => [],
      () => 0,
    ),
  );
  readonly ended: string[] = [];
  readonly begun = new Set<string>();
  stepsMade = 0;
  /** The calculations that have begun and not ended, and so hold their memory. */
  holding = 0;

  /** Starts a calculation with the given number of steps. */
  begin(name: string, steps: number, options: PacedOptions = {}): Cancellation {
    const cancellation = new Cancellation();
    const waiter = {
      done: () => void this.ended.push(name),
      failed: ({ message }: { message: string }) => void this.ended.push(`${name}: ${message}`),
    };
    this.paced.run(() => this.#count(name, steps), waiter, { ...options, cancellation });
    return cancellation;
  }

  *#count(name: string, steps: number): Steps<void> {
    this.holding++;
    using _ = { [Symbol.dispose]: () => this.holding-- };
    for (let i = 0; i < steps; i++) {
      this.stepsMade++;
      if (i > 5000) this.begun.add(name);
      if (--this.paced.pace.left <= 0) yield;
    }
  }
}

test("the steps of a turn are shared by all calculations, and each makes progress", () => {
  const work = new Work();
  for (let i = 0; i < 20; i++) work.begin(`long ${i}`, 100_000);
  const before = work.stepsMade;
  assert.ok(work.clock.step());
  const ofOneTurn = work.stepsMade - before;
  assert.ok(ofOneTurn > 0 && ofOneTurn <= 10_000, `${ofOneTurn} steps`);
  work.begin("short", 1000);
  assert.deepEqual(work.ended, ["short"], "a short calculation ends at once");
  for (let turn = 0; turn < 20; turn++) work.clock.step();
  assert.equal(work.begun.size, 20, "they take turns");
  while (work.clock.step());
  assert.equal(work.ended.length, 21);
});

test("only a few large calculations collect rows at a time, and one whose caller has disconnected frees its slot for the next", () => {
  const work = new Work();
  const callers = Array.from({ length: 6 }, (_, i) => work.begin(`${i}`, 50_000, { size: 1 << 17 }));
  for (let turn = 0; turn < 12; turn++) work.clock.step();
  assert.deepEqual([...work.begun], ["0", "1", "2", "3"]);
  callers[2]!.cancel(errors.canceled);
  while (work.clock.step());
  assert.deepEqual(work.ended.sort(), ["0", "1", `2: ${errors.canceled.message}`, "3", "4", "5"]);
});

test("a stopping member fails all calculations", () => {
  const work = new Work();
  for (let i = 0; i < 6; i++) work.begin(`${i}`, 50_000, { size: 1 << 18 });
  work.paced.stop();
  assert.equal(work.ended.length, 6);
  assert.ok(work.ended.every((each) => each.endsWith(errors.stopped.message)));
  while (work.clock.step());
  assert.equal(work.ended.length, 6);
});

test("a calculation does not wait for larger ones, nor for the many of another client", () => {
  const work = new Work();
  const callOf = (owner: string, port: number) => ({
    peer: { remoteAddress: `${owner}:${port}`, commonName: undefined, owner },
  });
  const other = callOf("b", 1);
  for (let i = 0; i < 50; i++) work.begin("large", 1e9, { call: other, size: 1e9 });
  for (let i = 0; i < 500; i++) work.begin("many", 1e9, { call: callOf("a", i) });
  work.begin("medium", 30_000, { call: other, size: 30_000 });
  for (let turn = 0; turn < 20; turn++) work.clock.step();
  assert.deepEqual(work.ended, ["medium"]);
});

test("a calculation never waits in a lane for one of four times its size, even of the same owner", () => {
  for (let size = 5000; size < 1 << 19; size *= 1.5) {
    const work = new Work();
    for (let i = 0; i < 64; i++) work.begin("larger", 1e9, { size: 4 * size });
    work.begin("smaller", 3000, { size });
    for (let turn = 0; turn < 100; turn++) work.clock.step();
    assert.deepEqual(work.ended, ["smaller"], `size ${size}`);
  }
});

test("a waiting calculation fails as soon as its caller has left", () => {
  const work = new Work();
  work.begin("running", 1e9, { size: 1e9 });
  const cancellation = new Cancellation();
  const ended: unknown[] = [];
  function* pinning(): Steps<void> {
    try {
      yield;
    } finally {
      ended.push("released");
    }
  }
  work.paced.run(
    () => pinning(),
    { done: () => assert.fail(), failed: (error) => ended.push(error) },
    { size: 1e9, cancellation },
  );
  cancellation.cancel(errors.canceled);
  assert.deepEqual(ended, ["released", errors.canceled]);
});

test("a calculation that waits for its lane holds no memory", () => {
  const work = new Work();
  for (let i = 0; i < 20; i++) work.begin(`sort ${i}`, 10_000, { size: 1 << 20 });
  assert.equal(work.holding, 1);
  while (work.clock.step());
  assert.deepEqual([work.ended.length, work.holding], [20, 0]);
});
