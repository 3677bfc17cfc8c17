// Goal: the clients of an unused lab pause, and a command never sees the lab without its load.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Activity, IDLE_MILLIS, nextActivity } from "./idle.ts";

test("clients pause in an unused lab, and warm up before the next command", () => {
  const now = 10 * IDLE_MILLIS;
  const rows: [from: Activity, forMillis: number, unusedMillis: number, to: Activity][] = [
    ["running", now, IDLE_MILLIS - 1, "running"],
    ["running", now, IDLE_MILLIS, "paused"],
    ["paused", IDLE_MILLIS, 2 * IDLE_MILLIS, "paused"],
    ["paused", IDLE_MILLIS, 0, "warming up"],
    ["warming up", 1000, 1000, "warming up"],
    ["warming up", 5000, 5000, "running"],
  ];
  for (const [activity, forMillis, unusedMillis, to] of rows)
    assert.equal(nextActivity({ activity, since: now - forMillis }, now - unusedMillis, now), to, activity);
});
