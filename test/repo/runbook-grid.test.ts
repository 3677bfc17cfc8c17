// Replays the observations that `npm run campaign -- doctor --record DIR` has taken of real faults, and judges the
// doctor's reports as that campaign does. `npm run campaign -- doctor --store DIR` replaces them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { KINDS } from "../../interop/doctor/faults/all.ts";
import { judge, LINES, linesOf } from "../../interop/doctor/judge.ts";
import { readStored, recordName, reportsOf } from "../../interop/doctor/recorded.ts";
import { median } from "../framework/statistics.ts";

const cells = Object.entries(readStored()).map(([name, { truth, observation }]) => ({
  ...{ name, truth },
  ...reportsOf(observation),
}));

test("every cell of the grid is recorded, on the sick machine and on a sound one", () => {
  const missing = KINDS.filter(({ fault }) => fault.needs?.isCommon)
    .flatMap((kind) => [recordName(kind, "sick"), recordName(kind, "sound")])
    .filter((name) => !cells.some((cell) => cell.name.startsWith(name)));
  assert.deepEqual(missing, []);
});

test("the default report names every fault that affects a client, and no other cause", () => {
  const misses = cells.flatMap((cell) => judge(cell.truth, cell).map((miss) => `${cell.name}: ${miss}`));
  assert.deepEqual(misses, []);
});

test("the median report is short", () => {
  const lines = median(cells.map(({ text }) => linesOf(text)));
  assert.ok(lines <= LINES.medianMax, `it has ${lines} lines`);
});
