// Goal: a member counts as slow, and as much slower than another, exactly from the documented figures on, and a late event
// loop is not blamed on the disk. Method: tables of figures, and a meter that is fed by hand.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Slowness } from "../network/transport.ts";
import { FAST, SLOW_DISK, STARVED } from "../testing/reports.ts";
import { type Resource, SlownessMeter, slowResources, worseResources } from "./slowness.ts";

const SLOW: readonly (readonly [string, Partial<Slowness>, Resource[]])[] = [
  ["fsyncs of 50 ms are slow", { diskMillis: 50 }, ["disk"]],
  ["shorter ones are not", { diskMillis: 49.9 }, []],
  [
    "waiting for a CPU for a tenth of the time, and as long as it runs, is slow",
    { waitShare: 0.1, cpuWait: 1 },
    ["cpu"],
  ],
  ["a member that rarely waits is not starved", { waitShare: 0.099, cpuWait: 5 }, []],
  ["a member that runs longer than it waits is only busy", { waitShare: 0.4, cpuWait: 0.99 }, []],
  ["a member can lack both", { ...STARVED, diskMillis: 50 }, ["disk", "cpu"]],
];

for (const [rule, figures, resources] of SLOW)
  test(rule, () => assert.deepEqual(slowResources({ ...FAST, ...figures }), resources));

const WORSE: readonly (readonly [string, Slowness, Partial<Slowness>, Resource[]])[] = [
  ["a disk that takes four times as long is worse", SLOW_DISK, { diskMillis: 50 }, ["disk"]],
  ["a smaller difference between disks does not count", SLOW_DISK, { diskMillis: 50.1 }, []],
  ["a disk that is not slow is never worse", { ...FAST, diskMillis: 40 }, { diskMillis: 1 }, []],
  ["waiting four times as long for a CPU is worse", STARVED, { cpuWait: 1.25 }, ["cpu"]],
  ["a smaller difference between waits does not count", STARVED, { cpuWait: 1.26 }, []],
  ["the other needs a CPU limit of twice what this member gets", STARVED, { cores: 0.2 }, ["cpu"]],
  ["with a lower limit, it only has less to do", STARVED, { cores: 0.19 }, []],
  ["a whole core is always enough", { ...STARVED, usedCores: 0.9 }, { cores: 1 }, ["cpu"]],
  [
    "less than a core is not enough beside a busy member",
    { ...STARVED, usedCores: 0.9 },
    { cores: 0.99 },
    [],
  ],
];

for (const [rule, own, other, resources] of WORSE)
  test(rule, () => assert.deepEqual(worseResources(own, { ...FAST, ...other }), resources));

/** One second of measurement. `ran` and `waited` are the scheduler's figures for it. */
type Second = { flushes?: number[]; lateTicks?: number[]; ran?: number; waited?: number };

function measure(...seconds: Second[]) {
  let [now, times] = [5000, { ranMillis: 0, waitedMillis: 0 }];
  const meter = new SlownessMeter({ times: () => times, cores: () => 0.5 }, now);
  const haveFlushed = seconds.map(({ flushes = [], lateTicks = [], ran = 0, waited = 0 }) => {
    for (const millis of flushes) meter.flushed(millis);
    for (const millis of lateTicks) meter.ticked(millis);
    times = { ranMillis: times.ranMillis + ran, waitedMillis: times.waitedMillis + waited };
    now += 1000;
    return meter.sample(now);
  });
  return { meter, haveFlushed };
}

const idle = (seconds: number): Second[] => Array.from({ length: seconds }, () => ({}));

const FIGURES: readonly (readonly [string, Second[], Partial<Slowness>])[] = [
  ["before the first period, all figures are zero", [], {}],
  [
    "the disk's figure is the mean of the last period's flushes",
    [{ flushes: [900] }, { flushes: [10, 30] }],
    { diskMillis: 20 },
  ],
  [
    "six mean delays of a tick are the event loop's share of a flush",
    [{ flushes: [100], lateTicks: [4, 6], ran: 10 }],
    { diskMillis: 70, usedCores: 0.01 },
  ],
  [
    "that never makes the figure negative",
    [{ flushes: [10], lateTicks: [10], ran: 10 }],
    { usedCores: 0.01 },
  ],
  ["an early tick does not offset a late one", [{ lateTicks: [-100, 100] }], { cpuWait: 5, waitShare: 0.1 }],
  [
    "an idle disk keeps its figure for less than 30 seconds",
    [{ flushes: [80] }, ...idle(29)],
    { diskMillis: 80 },
  ],
  ["then it is forgotten", [{ flushes: [80] }, ...idle(30)], {}],
  [
    "waits are related to the CPU time and to the last period",
    [
      { ran: 700, waited: 50, lateTicks: [900] },
      { ran: 200, waited: 500 },
    ],
    { cpuWait: 2.5, waitShare: 0.5, usedCores: 0.2 },
  ],
  [
    "an idle member counts as using a fiftieth of a core",
    [{ ran: 1, waited: 10 }],
    { cpuWait: 0.5, waitShare: 0.01, usedCores: 0.001 },
  ],
  [
    "late ticks count as waiting, apart from the time in which the member ran",
    [{ lateTicks: [300, 200], ran: 100, waited: 50 }],
    { cpuWait: 4, waitShare: 0.4, usedCores: 0.1 },
  ],
];

const ZERO = { diskMillis: 0, cpuWait: 0, waitShare: 0, usedCores: 0 };

for (const [rule, seconds, figures] of FIGURES)
  test(rule, () => assert.deepEqual(measure(...seconds).meter.figures(0), { ...ZERO, ...figures }));

test("a running flush counts once it is longer than the mean", () => {
  const { meter } = measure({ flushes: [80] });
  assert.deepEqual([meter.figures(79).diskMillis, meter.figures(81).diskMillis], [80, 81]);
});

test("a sample says whether a flush has ended in its period", () => {
  assert.deepEqual(measure({}, { flushes: [1] }, {}).haveFlushed, [false, true, false]);
});

test("without the system's figures, a member has one core, and only late ticks show its waits", () => {
  const meter = new SlownessMeter(undefined, 0);
  meter.ticked(200);
  meter.sample(1000);
  assert.deepEqual(meter.figures(0), { ...ZERO, cpuWait: 10, waitShare: 0.2 });
  assert.deepEqual([meter.cores, measure().meter.cores], [1, 0.5]);
});
