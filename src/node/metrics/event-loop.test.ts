// Goal: long turns and pauses are reported with their length, and many short turns are no block. Method: a manual
// clock, and a counter in place of the event loop's idle time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Metronome } from "../../ports/metronome.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { registerEventLoop } from "./event-loop.ts";
import { MetricsRegistry } from "./registry.ts";

test("a block between two samples and a pause while idle are reported, each until the next scrape", () => {
  const clock = new ManualClock();
  const metrics = new MetricsRegistry();
  let busy = 0;
  const time = { now: () => clock.time, idle: () => clock.time - busy };
  const loop = registerEventLoop(metrics, new Metronome(clock), time);
  const work = (millis: number): void => {
    clock.time += millis;
    busy += millis;
  };
  const scrape = (): number[] => {
    const text = metrics.text();
    return ["block_seconds_max", "longest_block_seconds", "delay_p99_seconds"].map((name) =>
      Number(Number(new RegExp(`^cairn_event_loop_${name} (.*)`, "m").exec(text)?.[1]).toFixed(2)),
    );
  };
  assert.deepEqual(scrape(), [0, 0, 0]);
  work(60);
  clock.advance(40);
  assert.deepEqual(scrape(), [0.06, 0.06, 0]);
  for (let turn = 0; turn < 9; turn++) {
    work(10);
    loop.turnEnded();
  }
  clock.advance(10);
  assert.deepEqual(scrape(), [0.01, 0.06, 0]);
  clock.time += 400;
  clock.fireTimer();
  assert.deepEqual(scrape(), [0.3, 0.3, 0.3]);
  loop.stop();
  assert.equal(clock.pendingTimers, 0);
});
