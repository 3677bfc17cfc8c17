// Goal: the offset of another clock is determined from timestamps in whole seconds. Method: a simulated clock
// with a known offset.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClockBounds } from "./clock-bounds.ts";

for (const offset of [0, 130, -4250, 3_600_000])
  test(`a clock that is ${offset} ms ahead`, () => {
    const bounds = new ClockBounds();
    let now = 1_700_000_000_321;
    for (let i = 0; i < 7; i++) {
      now += bounds.pauseUntilTurn(now);
      const there = now + 1 + offset;
      bounds.add({ date: Math.floor(there / 1000) * 1000, sentAt: now, receivedAt: now + 2 });
      now += 2;
    }
    const { clock } = bounds.view();
    assert.ok(clock !== undefined && clock.withinMillis <= 20, JSON.stringify(clock));
    assert.ok(Math.abs(clock.aheadMillis - offset) <= clock.withinMillis + 1, JSON.stringify(clock));
  });

test("a response without a Date header does not narrow the clock's bounds", () => {
  const bounds = new ClockBounds();
  bounds.add({ date: undefined, sentAt: 0, receivedAt: 1 });
  assert.deepEqual(bounds.view(), {});
});
