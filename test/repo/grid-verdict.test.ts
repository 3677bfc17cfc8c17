// The verdict on a cell of the grid of degraded members, and its list of known failures.
import assert from "node:assert/strict";
import { test } from "node:test";
import { cellsOf, type Measurement, nameOf, type Outcome } from "../../bench/grid/cells.ts";
import { findLostWrites } from "../../bench/grid/recovery.ts";
import { judge, KNOWN_FAILURES, type Verdict } from "../../bench/grid/verdict.ts";

const CELLS = [...[100, 30, 10, 3].flatMap((limit) => cellsOf("cpu", limit)), ...cellsOf("reads", "hung")];
const FAST: Measurement = {
  ...{ writeGap: 1, healthyEventDelay: 1, degradedEventDelay: 1, terms: 0, writes: 150, lists: 30 },
  ...{ members: ["m1", "m2", "m3"], killed: null, endedWatches: [0, 0, 0], evidence: [] },
  recovery: { seconds: 1, checkedWrites: 350, lostWrites: [] },
};
const LOST = { recovery: { seconds: 1, checkedWrites: 350, lostWrites: ["m2 lacks a write."] } };
const DOWN = { recovery: { error: "timed out" } };
const NO_RESULT = { error: "m1 has exited by itself" };

function kindOf(name: string, cairn: Partial<Outcome>, etcd: Partial<Outcome> = {}): Verdict["kind"] {
  const cell = CELLS.find((each) => nameOf(each) === name)!;
  const { kind, problems } = judge({ cell, cairn: { ...FAST, ...cairn }, etcd: { ...FAST, ...etcd } });
  assert.equal(problems.length === 0, kind === "passed", "only a cell that passes has no problem");
  return kind;
}

test("a cell is slow if any figure is worse than etcd's by a factor of two and by three seconds", () => {
  for (const time of ["writeGap", "healthyEventDelay", "degradedEventDelay"]) {
    const kindWith = (cairn: number, etcd: number) =>
      kindOf("cpu-100-two-alive", { [time]: cairn }, { [time]: etcd });
    assert.deepEqual([kindWith(3.9, 1), kindWith(4, 1)], ["passed", "slow"], time);
    assert.deepEqual([kindWith(19, 10), kindWith(20, 10)], ["passed", "slow"], time);
  }
});

test("a known failure may be slow, and may pass", () => {
  for (const name of KNOWN_FAILURES) {
    assert.equal(kindOf(name, { degradedEventDelay: 25 }), "known", name);
    assert.equal(kindOf(name, {}), "passed", name);
  }
});

test("a known failure may stop writes only if the quorum needs a degraded member", () => {
  for (const figures of [{ writeGap: 9 }, { healthyEventDelay: 9, degradedEventDelay: 9 }]) {
    for (const name of ["cpu-10-leader-alive", "cpu-10-follower-alive"])
      assert.equal(kindOf(name, figures), "slow", name);
    for (const name of ["cpu-10-two-alive", "cpu-10-leader-kill", "reads-hung-two-kill"])
      assert.equal(kindOf(name, figures), "known", name);
  }
});

test("no cell may lose a write, stay down or lack a result, whether it is slow or not", () => {
  for (const name of CELLS.map(nameOf))
    for (const figures of [{}, { degradedEventDelay: 25 }]) {
      for (const fault of [LOST, DOWN, NO_RESULT])
        assert.equal(kindOf(name, { ...figures, ...fault }), "broken", name);
      assert.equal(kindOf(name, figures, NO_RESULT), "broken", name);
    }
});

test("a cell does not fail because etcd stays down", () => {
  assert.equal(kindOf("cpu-100-all-kill", {}, DOWN), "passed");
});

test("a write is lost if a member's history lacks it, or has another value in its place", () => {
  const acknowledged = new Map(Object.entries({ a: "1", b: "2" }));
  const lostIn = (history: object) => findLostWrites("m1", acknowledged, new Map(Object.entries(history)));
  assert.deepEqual(lostIn({ a: "1", b: "2", unacknowledged: "3" }), []);
  assert.deepEqual(lostIn({ a: "1" }), ["m1 lacks 1 of 2 acknowledged writes, first b."]);
  assert.deepEqual(lostIn({ a: "9", b: "2" }), ["m1 lacks 1 of 2 acknowledged writes, first a."]);
});

test("the known failures only get fewer", () => {
  const allowed = /^(cpu-(30|10|3)-.*|reads-hung-(two-alive|leader-kill|two-kill))$/;
  const others = [...KNOWN_FAILURES].filter((name) => !allowed.test(name));
  assert.deepEqual(others, [], "repair a cell that has begun to fail, instead of listing it");
  assert.equal(KNOWN_FAILURES.size, 27, "lower this number when you remove a cell, and never raise it");
});
