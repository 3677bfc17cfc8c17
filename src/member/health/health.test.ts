// Goal: a member has only the detectors that its engine supports, costs nothing while it is healthy, and reports its state
// to the others. Method: a fake member.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeMember } from "../testing/fake-member.ts";
import { SMALL } from "../testing/reports.ts";

const DETECTORS = [
  ["a Raft member watches its speed and its memory", { memory: SMALL }, true, true],
  ["without a known limit, it does not watch its memory", {}, true, false],
  ["a replica of a journal watches neither", { memory: SMALL, isJournal: true }, false, false],
] as const;

for (const [rule, setup, ...expected] of DETECTORS)
  test(`${rule}, and does nothing while it is healthy`, async () => {
    const member = new FakeMember(setup).start();
    const { health } = member;
    assert.deepEqual([health.degradation !== undefined, health.memory !== undefined], expected);
    health.flushed(1);
    health.applied();
    await member.until(3000);
    assert.deepEqual(member.events, []);
    health.stop();
    assert.equal(member.clock.pendingTimers, 0);
  });

test("a Raft member reports its conditions, followers, memory, and the last committed entry on its disk", () => {
  const member = new FakeMember({ memory: SMALL });
  member.conditions.set("degraded", true);
  member.store.memoryBytes = 700;
  Object.assign(member.raft.replication, { flushedIndex: 9, followers: 2 });
  assert.deepEqual(member.health.report, {
    conditions: ["degraded"],
    followers: 2,
    storedIndex: 9,
    slowness: undefined,
    memory: { ...SMALL, indexBytes: 700, heapBytes: 0 },
  });
  member.raft.replication.flushedIndex = 11;
  assert.equal(member.health.report.storedIndex, 10);
});

test("a replica of a journal reports no figures of Raft", () => {
  const { report } = new FakeMember({ isJournal: true }).health;
  assert.deepEqual(report, {
    conditions: [],
    followers: undefined,
    storedIndex: undefined,
    slowness: undefined,
  });
});

test("an error at a heartbeat is fatal", async () => {
  const member = new FakeMember().start();
  member.slowLog.stalled = () => assert.fail("broken");
  await member.until(100);
  assert.match(member.deeds.at(-1)!, /^fatal: .*broken/);
});
