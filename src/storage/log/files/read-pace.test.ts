// Goal: a slow disk makes the store cold, and a throttled CPU does not. Method: reads whose waits for each are given.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReadPace } from "./read-pace.ts";

function setUp() {
  const state = { now: 0, waitedMillis: 0, samples: 0 };
  const times = () => {
    state.samples++;
    return { ranMillis: 0, waitedMillis: state.waitedMillis };
  };
  const pace = new ReadPace({ now: () => state.now }, { times });
  /** Returns the time before the wait. */
  const wait = (diskMillis: number, cpuMillis: number): number => {
    const began = pace.now();
    state.now += diskMillis + cpuMillis;
    state.waitedMillis += cpuMillis;
    return began;
  };
  const isColdAfterRead = (diskMillis: number, cpuMillis: number): boolean => {
    pace.noteRead(wait(diskMillis, cpuMillis), 4096);
    return pace.isCold;
  };
  return { pace, state, wait, isColdAfterRead };
}

test("reads that wait for a CPU leave the store warm", () => {
  const { isColdAfterRead } = setUp();
  for (let n = 0; n < 2000; n++) assert.equal(isColdAfterRead(0.01, 95), false);
});

test("waits for a CPU between reads hide one slow read at most, and no very slow one", () => {
  for (const diskMillis of [20, 200]) {
    const { wait, isColdAfterRead } = setUp();
    wait(0, 5000);
    assert.equal(isColdAfterRead(diskMillis, 0), diskMillis === 200);
    wait(0, 5000);
    assert.equal(isColdAfterRead(diskMillis, 80), true);
  }
});

test("asynchronous reads keep the store cold only if they wait for the disk", () => {
  for (const diskMillis of [1, 80]) {
    const { pace, wait, isColdAfterRead } = setUp();
    assert.equal(isColdAfterRead(20, 0), true);
    for (let n = 0; n < 100; n++) pace.noteFetch(wait(diskMillis, 80));
    assert.equal(pace.isCold, diskMillis === 80);
  }
});

test("waits for a CPU are measured only for a while after a slow read", () => {
  const { state, wait, isColdAfterRead } = setUp();
  const samplesInAMinute = (): number => {
    state.samples = 0;
    for (let n = 0; n < 61; n++) {
      wait(1000, 0);
      isColdAfterRead(0.01, 0);
    }
    return state.samples;
  };
  assert.equal(samplesInAMinute(), 0);
  isColdAfterRead(0, 80);
  assert.ok(samplesInAMinute() > 0);
  assert.equal(samplesInAMinute(), 0);
});
