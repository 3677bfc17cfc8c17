// Goal: a replica stops its side of two primaries only when a rival keeps committing rows that its database lacks.
// Method: the detector hears rows on a manual clock, and a stub says whether the database has them.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { JournalPage } from "../../ports/journal.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import { type Chain, DivergenceError } from "./chain.ts";
import type { Position } from "./local-log.ts";
import type { Row } from "./row.ts";
import { SplitBrainDetector } from "./split-brain.ts";
import { FIRST_ROW, proposal, rowAfter } from "./testing/rows.ts";

const first = rowAfter(FIRST_ROW);
const second = rowAfter(first, { entries: [proposal(1)] });
const third = rowAfter(second);

function setUp(stored: readonly Row[] = []) {
  const clock = new ManualClock();
  const reported: number[] = [];
  const chain = {
    pageWithout: async ({ seq }: Position) =>
      stored.some((row) => row.seq === seq) ? undefined : ({} as JournalPage),
    reported: (_from: bigint, { seq }: Position) => void reported.push(seq),
  };
  const detector = new SplitBrainDetector(clock, 1000, chain as unknown as Chain);
  const hear = (time: number, ...rows: Row[]): Promise<void> => {
    clock.time = time;
    for (const row of rows) detector.heard(row);
    return detector.check();
  };
  return { clock, detector, reported, hear };
}

test("the alarm needs new missing rows for five election timeouts, and a row with entries is never overlooked", async () => {
  const { detector, reported, hear } = setUp();
  await hear(0, first);
  assert.ok(detector.isSuspected);
  await hear(4999, second, third);
  assert.deepEqual(reported, [second.seq]);
  await hear(5000, first);
  await assert.rejects(hear(5000, third), DivergenceError);
});

test("a suspicion ends when the database has the rival's row, or the rival is silent for three election timeouts", async () => {
  const { clock, detector, hear } = setUp([second]);
  await hear(0, first);
  await hear(6000, second);
  assert.ok(!detector.isSuspected);
  await hear(7000, third);
  for (clock.time of [9999, 10_000]) {
    detector.expire();
    assert.equal(detector.isSuspected, clock.time < 10_000);
  }
});
