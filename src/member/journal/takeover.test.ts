// Goal: a replica takes over as soon as no leader can serve it, and never from one that appends. Method: a table of last
// rows and of what the registry knows, on a manual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberId } from "../../base/brand.ts";
import { NONE } from "../../core/raft/message.ts";
import { ManualClock } from "../../sim/manual-clock.ts";
import type { Replica } from "../replica.ts";
import type { Registry } from "./registry.ts";
import type { Row, RowContent } from "./row.ts";
import { TakeoverRule } from "./takeover.ts";
import { FIRST_ROW, rowAfter } from "./testing/rows.ts";

const [OTHER, LOCAL] = [1n, 2n] as [MemberId, MemberId];
const OWN_MARK = 7n;

function setUp(known: Partial<Registry> = {}, isFull = false) {
  const clock = new ManualClock();
  const local = {
    localId: LOCAL,
    clock,
    options: { electionMillis: 1000 },
    conditions: { has: () => isFull },
  };
  const usual = { hasRegistered: true, listed: [OTHER], hasOwnUrl: () => false, hasDefaultUrl: () => false };
  const rule = new TakeoverRule(local as unknown as Replica, OWN_MARK, { ...usual, ...known } as Registry);
  /** When a takeover is first due. `next` returns the database's last row after each 500 ms. */
  const dueAt = (first: Row, next = (row: Row) => row): number | "never" => {
    for (let row = first; clock.time < 10_000; clock.time += 500, row = next(row))
      if (rule.isDue(row)) return clock.time;
    return "never";
  };
  return { clock, rule, dueAt };
}

test("a takeover is due after three election timeouts of silence, or earlier if no leader can serve this replica", () => {
  const starting = { hasRegistered: false };
  // The last two columns are the times with a leader that is silent, and with one that appends.
  const cases: [string, Partial<RowContent>, Partial<Registry>, number, number | "never"][] = [
    ["another leader", {}, {}, 3000, "never"],
    ["another leader, before the registration", {}, starting, 3000, "never"],
    ["no leader yet", { writer: NONE }, starting, 0, 0],
    ["a hand-over to this replica", { successor: LOCAL }, {}, 0, 0],
    ["its own hand-over", { writer: LOCAL, mark: OWN_MARK, successor: OTHER }, {}, 3000, "never"],
    ["its own row", { writer: LOCAL, mark: OWN_MARK }, {}, 0, 0],
    ["a leader at its URL", {}, { ...starting, hasOwnUrl: () => true }, 0, 0],
    ["a leader at a default URL", {}, { ...starting, hasDefaultUrl: () => true }, 3000, 3000],
    ["an older process", { writer: LOCAL }, starting, 3000, 500],
    ["an older process, alone", { writer: LOCAL }, { ...starting, listed: [] }, 0, 0],
    ["a newer process", { writer: LOCAL }, {}, 3000, "never"],
  ];
  for (const [name, content, known, ...expected] of cases) {
    const first = rowAfter(FIRST_ROW, content);
    const found = [setUp(known).dueAt(first), setUp(known).dueAt(first, (row) => rowAfter(row, content))];
    assert.deepEqual(found, expected, name);
  }
});

test("a full disk, a failed call and a slow call each delay a takeover", () => {
  const row = rowAfter(FIRST_ROW);
  assert.equal(setUp({}, true).dueAt(row), 6000);
  for (const isFailure of [true, false]) {
    const { clock, rule, dueAt } = setUp();
    rule.saw(row);
    clock.time = 2000;
    if (isFailure) rule.restart();
    else rule.postpone(500);
    assert.equal(dueAt(row), isFailure ? 5000 : 3500);
  }
});
