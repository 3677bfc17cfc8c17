// Goal: the doctor's own stalls count neither as a server's time nor against a time limit, and real waiting does.
// Method: a simulated process that sleeps, works, or is kept from running.
import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../causes/diagnose.ts";
import { healthy } from "../../testing/observe.ts";
import { WaitClock } from "./own-delay.ts";

function simulated() {
  let [real, idle] = [0, 0];
  const timers = new Set<{ due: number; action: () => void }>();
  const after = (millis: number, action: () => void) => {
    const timer = { due: real + millis, action };
    timers.add(timer);
    return () => void timers.delete(timer);
  };
  const clock = new WaitClock({ real: () => real, idle: () => idle, after });
  const work = (millis: number): void => {
    real += millis;
    for (const timer of [...timers]) if (timer.due <= real && timers.delete(timer)) timer.action();
  };
  // The event loop counts a late wake-up as idle time.
  const throttle = (millis: number): void => {
    idle += millis;
    work(millis);
  };
  const sleep = (millis: number): void => {
    for (let slept = 0; slept < millis; slept++) throttle(1);
  };
  return { clock, stop: clock.watch(), timers, work, throttle, sleep };
}

test("a measured time excludes the doctor's own work and late wake-ups, but includes waiting", () => {
  const { clock, stop, timers, work, throttle, sleep } = simulated();
  const elapsed = clock.stopwatch();
  work(300);
  throttle(290);
  assert.equal(elapsed(), 10);
  sleep(2000);
  assert.deepEqual([elapsed(), stop(), timers.size], [2010, 580, 0]);
});

test("a doctor that is never idle still sees how long a response was pending", () => {
  const { clock, work } = simulated();
  const [elapsed, pending] = [clock.stopwatch(), clock.pendingStopwatch(1)];
  work(600);
  assert.equal(pending(), 0);
  for (let turn = 0; turn < 10; turn++) work(100);
  assert.deepEqual([elapsed(), pending()], [0, 1500]);
});

test("short pieces of work do not make a slow server look faster", () => {
  const { clock, work, sleep } = simulated();
  const elapsed = clock.stopwatch();
  for (let turn = 0; turn < 100; turn++) {
    work(3);
    sleep(7);
  }
  assert.equal(elapsed(), 1000);
});

test("a limit expires on time without stalls, and after five times its length at the latest", () => {
  for (const [activity, expected] of [
    ["sleep", 1000],
    ["work", 5000],
  ] as const) {
    const doctor = simulated();
    let [isExpired, passed] = [false, 0];
    doctor.clock.after(1000, () => {
      isExpired = true;
    });
    for (; !isExpired && passed < 10_000; passed += 100) doctor[activity](100);
    assert.equal(passed, expected);
  }
});

test("only a call whose timeout was used up by stalls is repeated, and only once", async () => {
  for (const [activity, share, expected] of [
    ["throttle", 1, [1000, 4000]],
    ["throttle", 0.5, [1000]],
    ["sleep", 1, [1000]],
  ] as const) {
    const doctor = simulated();
    const limits: number[] = [];
    const result = doctor.clock.retryIfStalled(1000, (millis) => {
      limits.push(millis);
      doctor[activity](share * millis);
      return Promise.reject(new Error("no response"));
    });
    await assert.rejects(result, /no response/);
    assert.deepEqual(limits, expected);
  }
});

test("the report mentions the doctor's own delay only if it is large", () => {
  const note = (seconds: number) =>
    diagnose({ ...healthy(), ownDelay: { seconds, ofSeconds: 20 } }, []).waited;
  assert.match(note(14)!, /short of CPU for 14 of 20 s/);
  assert.equal(note(1), undefined);
});
