// Goal: stalls are noticed at the heartbeat, and a waiting health check ends as soon as its verdict is known. Method: a
// fake member that is the only voter, so that it does not compare its disk with others.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeMember } from "../testing/fake-member.ts";
import { idOf, voter } from "../testing/reports.ts";
import type { Stall } from "./stalls.ts";

function setup(isJournal = false): FakeMember {
  const member = new FakeMember({ isJournal }).start();
  member.membership.voters = [voter(1)];
  return member;
}

/** Starts a check while entry 11 is neither flushed nor committed. */
function check(member: FakeMember, stall: Stall): void {
  member.lastIndex = 11;
  member.health.stalls.ruleOut(stall, (hasPassed) => member.note(hasPassed ? "passed" : "failed"));
}

test("a hung flush is logged, becomes a condition, and makes the member test the quorum", async () => {
  const member = setup();
  member.engine.flushingSince = 0;
  await member.until(8000);
  assert.deepEqual(member.events[0], [1000, "log a stall of 1000 ms"]);
  assert.deepEqual(member.timesOf("conditions [diskStalled]"), [2500]);
  assert.deepEqual(member.timesOf("propose test entry"), [5000, 7500]);
});

test("the condition lasts while slow flushes follow each other, and ends when the disk is idle", async () => {
  const member = setup();
  member.engine.flushingSince = 0;
  await member.until(3000);
  member.health.flushed(3000);
  member.engine.flushingSince = 3000;
  await member.until(4000);
  member.engine.flushingSince = undefined;
  await member.until(5000);
  assert.deepEqual(member.timesOf("conditions"), [2500, 4100]);
});

test("a member with lost files tests the quorum at once", async () => {
  const member = setup();
  member.conditions.set("filesLost", true);
  await member.until(100);
  assert.deepEqual(member.timesOf("propose test entry"), [100]);
});

const UNCOMMITTED: readonly (readonly [string, boolean, (member: FakeMember) => unknown, number[]])[] = [
  ["a follower reports an entry that is not committed for five seconds", false, () => {}, [5100]],
  [
    "so does one that has never seen a commit",
    false,
    ({ engine }) => Object.assign(engine, { committedIndex: 0 }),
    [5000],
  ],
  ["a replica of a journal does not", true, () => {}, []],
  ["a member without a leader does not", false, ({ engine }) => Object.assign(engine, { leader: 0n }), []],
  ["a flushing follower does not", false, ({ engine }) => Object.assign(engine, { flushingSince: 9000 }), []],
  [
    "a follower that refuses requests does not",
    false,
    ({ conditions }) => conditions.set("rebuilding", true),
    [],
  ],
];

for (const [rule, isJournal, change, times] of UNCOMMITTED)
  test(rule, async () => {
    const member = setup(isJournal);
    member.lastIndex = 11;
    change(member);
    const before = member.events.length;
    await member.until(6000);
    assert.deepEqual(
      member.events.slice(before),
      times.map((time) => [time, "conditions [commitStalled]"]),
    );
  });

test("a check of the disk passes at the end of the turn of its flush, and one of the commit after the batch", () => {
  const member = setup();
  check(member, "diskStalled");
  check(member, "commitStalled");
  member.lastIndex = 12;
  member.health.flushed(1);
  member.raft.replication.flushedIndex = 11;
  assert.deepEqual(member.deeds, []);
  member.clock.turn();
  assert.deepEqual(member.deeds, ["passed"]);
  member.engine.committedIndex = 11;
  member.health.applied();
  member.health.applied();
  assert.deepEqual(member.deeds, ["passed", "passed"]);
});

test("a flush schedules nothing while no check waits", () => {
  const member = setup();
  member.health.flushed(1);
  assert.equal(member.clock.turn(), false);
});

const VERDICTS: readonly (readonly [string, (member: FakeMember) => unknown, [number, string]])[] = [
  ["a check fails at the timeout of a request", () => {}, [7000, "failed"]],
  [
    "it fails when the disk counts as stalled",
    ({ engine }) => Object.assign(engine, { flushingSince: 0 }),
    [2500, "failed"],
  ],
  [
    "it passes when its entry is truncated",
    (member) => Object.assign(member, { lastIndex: 10 }),
    [100, "passed"],
  ],
  [
    "it passes when the leader is lost",
    ({ engine }) => Object.assign(engine, { leader: idOf(0) }),
    [100, "passed"],
  ],
  [
    "it passes in a condition with another check",
    ({ conditions }) => conditions.set("diskFull", true),
    [100, "passed"],
  ],
];

for (const [rule, change, verdict] of VERDICTS)
  test(rule, async () => {
    const member = setup();
    member.conditions.set("starting", true);
    member.engine.committedIndex = 11;
    check(member, "diskStalled");
    change(member);
    await member.until(8000);
    assert.deepEqual(
      member.events.filter(([, text]) => text === "passed" || text === "failed"),
      [verdict],
    );
  });

test("a check passes at once on a journal, and fails at once during a stall", () => {
  const member = setup(true);
  check(member, "diskStalled");
  member.conditions.set("diskStalled", true);
  check(member, "diskStalled");
  assert.deepEqual(member.deeds, ["passed", "conditions [diskStalled]", "failed"]);
});

test("at most 10,000 checks wait, and they fail when the member stops", () => {
  const member = setup();
  for (let i = 0; i <= 10_000; i++) check(member, "commitStalled");
  assert.deepEqual(member.deeds, ["failed"]);
  member.health.stop();
  member.stopped = true;
  member.clock.turn();
  assert.equal(member.timesOf("failed").length, 10_001);
});
