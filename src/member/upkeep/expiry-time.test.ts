// Goal: a stall delays the expiry of leases by about a second of service, at any heartbeat interval. Method: ticks at
// chosen times on a manual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ExpiryTime } from "./expiry-time.ts";

/** Stalls once, then ticks every `gapMillis`. Returns how long the time stayed at the start of that stall. */
function heldMillis(heartbeatMillis: number, gapMillis: number): number {
  let now = 0;
  const time = new ExpiryTime({ now: () => now }, heartbeatMillis);
  const stallEnd = heartbeatMillis + 300;
  for (now = stallEnd; now < 1_000_000; now += gapMillis) {
    time.tick(Number.POSITIVE_INFINITY);
    if (time.now() > 0) break;
  }
  return now - stallEnd;
}

for (const heartbeatMillis of [1, 10, 100]) {
  test(`with heartbeats of ${heartbeatMillis} ms, missed ticks do not prolong the grace period`, () => {
    assert.equal(heldMillis(heartbeatMillis, heartbeatMillis), 1000);
    assert.equal(heldMillis(heartbeatMillis, 100), 1000);
  });

  test(`with heartbeats of ${heartbeatMillis} ms, further stalls hold the time back for three seconds, or three stalls`, () => {
    assert.equal(heldMillis(heartbeatMillis, 500), 3000);
    assert.equal(heldMillis(heartbeatMillis, 5000), 3 * 5000);
  });
}
