// Goal: late heartbeats are reported. Method: stalls of a simulated process.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../ports/logger.ts";
import { Metronome } from "../../ports/metronome.ts";
import { SimClock } from "../../sim/clock.ts";
import { Ticker } from "./ticker.ts";

test("heartbeats that a stall has delayed are counted once, and only at the leader", () => {
  const time = new SimClock();
  const clock = time.attach();
  let isLeader = true;
  let late = 0;
  const nothing = (): void => {};
  const ticker = new Ticker({
    clock,
    logger: silentLogger,
    heartbeatMillis: 100,
    electionTicks: 10,
    isLeader: () => isLeader,
    isSoleVoter: () => false,
    onTick: nothing,
    confirmedAt: () => 0,
    onPaused: nothing,
    onHeartbeatLate: () => {
      late++;
    },
    extendElectionTimeout: nothing,
  });
  const run = (millis: number): void => {
    for (const end = time.now() + millis; time.now() < end; ) time.step();
  };
  ticker.start(new Metronome(clock));
  run(1000);
  clock.spend(150);
  run(1000);
  assert.equal(late, 0);
  clock.spend(700);
  run(2000);
  assert.equal(late, 1);
  isLeader = false;
  run(200);
  clock.spend(700);
  run(2000);
  assert.equal(late, 1);
});
