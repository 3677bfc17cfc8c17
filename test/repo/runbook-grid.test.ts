// Replays the observations that `npm run campaign -- runbook --record DIR` has taken of real faults, and judges the
// doctor's reports as that campaign does. `npm run campaign -- runbook --store DIR` replaces them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { KINDS } from "../../interop/incidents/runbook/cell.ts";
import { judge, MEDIAN_LINES_MAX } from "../../interop/incidents/runbook/judge.ts";
import { reportsOf } from "../../interop/incidents/runbook/recorded.ts";
import { readStored } from "../../interop/incidents/runbook/stored.ts";
import { median } from "../framework/statistics.ts";

const cells = Object.entries(readStored()).map(([name, { truth, observation }]) => ({
  ...{ name, truth },
  ...reportsOf(observation),
}));

test("every cell of the grid is recorded, on the sick machine and on a sound one", () => {
  const missing = KINDS.flatMap(({ server, fault, age, company }) =>
    ["sick", "sound"].map((asked) => [server, fault, age, company, asked].join("-")),
  ).filter((name) => !cells.some((cell) => cell.name.startsWith(name)));
  assert.deepEqual(missing, []);
});

test("the default report names every fault that affects a client, and no other cause", () => {
  const misses = cells.flatMap(({ name, truth, json, text }) =>
    judge(truth, json, text).map((miss) => `${name}: ${miss}`),
  );
  assert.deepEqual(misses, []);
});

test("the median report is short", () => {
  const lines = median(cells.map(({ text }) => text.trimEnd().split("\n").length));
  assert.ok(lines <= MEDIAN_LINES_MAX, `it has ${lines} lines`);
});
