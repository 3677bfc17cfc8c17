// Replaces the time of `systemClock` for one test. Whenever the event loop has turned, the next timer fires at once.
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { sleep, systemClock } from "../../../client/clock.ts";
import { SimClock } from "../../../sim/clock.ts";

/** After this many timers the test fails and its time stops, so that code which waits forever does not hang. */
const TIMERS_MAX = 5000;
const POLL_MILLIS = 250;
const WAIT_MILLIS_MAX = 120_000;

/** `finish` runs at the end of the test, while time is still virtual. */
export function useVirtualTime(t: TestContext, finish?: () => Promise<unknown>): void {
  const real = { ...systemClock };
  const clock = new SimClock();
  let [isTurning, fired] = [false, 0];
  const turn = (): void => {
    if (fired++ === TIMERS_MAX) assert.fail("the test waits forever");
    isTurning = fired <= TIMERS_MAX && clock.step();
    if (isTurning) setImmediate(turn);
  };
  // As on a real clock, no two readings are equal.
  let readings = 0;
  systemClock.now = () => clock.now() + readings++ / 1e6;
  systemClock.after = (millis, callback) => {
    if (!isTurning) setImmediate(turn);
    isTurning = true;
    return clock.after(millis, callback);
  };
  t.after(async () => {
    try {
      await finish?.();
    } finally {
      Object.assign(systemClock, real);
    }
  });
}

/** Lets virtual time pass until the condition holds. */
export async function eventually(holds: () => boolean | Promise<boolean>, explain = () => ""): Promise<void> {
  for (let waited = 0; !(await holds()); waited += POLL_MILLIS) {
    if (waited > WAIT_MILLIS_MAX) assert.fail(`never true: ${holds}\n${explain()}`);
    await sleep(POLL_MILLIS);
  }
}
