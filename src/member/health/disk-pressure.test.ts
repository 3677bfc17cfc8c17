// Goal: a member asks the others only while its disk is full, every two seconds, and acts on their reports. Method: a
// fake member, whose peers have space, are full, or do not respond.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeMember } from "../testing/fake-member.ts";
import { cairn, idOf, voter } from "../testing/reports.ts";

test("a single member rejects writes immediately, until it has space again", () => {
  const member = new FakeMember();
  member.membership.voters = [voter(1)];
  member.health.disk.changed(true);
  assert.deepEqual(member.deeds, ["conditions [diskFull]", "refuse writes"]);
  member.health.disk.changed(false);
  assert.deepEqual(member.deeds.slice(2), ["conditions []", "accept writes"]);
});

test("a full leader transfers leadership to the most up-to-date member with space, and writes are not rejected", async () => {
  const member = new FakeMember();
  member.lead();
  member.progress
    .set(idOf(2), { match: 5, recentActive: true })
    .set(idOf(3), { match: 6, recentActive: true });
  member.health.disk.changed(true);
  await member.until(1000);
  member.health.stop();
  await member.until(10_000);
  assert.deepEqual(member.deeds, [
    "conditions [diskFull]",
    "warn: transferring leadership; the device of this member is full",
    "transfer to 3, allowing 2 ms",
  ]);
});

test("without a quorum that has space writes are rejected after the second check", async () => {
  const member = new FakeMember();
  member.reports = [cairn(2, { conditions: ["diskFull"] })];
  member.health.disk.changed(true);
  await member.until(3000);
  member.reports = [cairn(2), cairn(3)];
  await member.until(5000);
  assert.deepEqual([member.timesOf("refuse writes"), member.timesOf("accept writes")], [[2000], [4000]]);
});

test("on a journal, one other replica with space is enough", async () => {
  const member = new FakeMember({ isJournal: true });
  member.engine.quorum = 1;
  member.reports = [cairn(2)];
  member.health.disk.changed(true);
  await member.until(5000);
  assert.deepEqual(member.deeds, ["conditions [diskFull]"]);
});

test("a member that starts on a full disk asks the others every two seconds, until it has space", async () => {
  const member = new FakeMember();
  member.log.full = true;
  await member.start().until(1000);
  member.health.disk.changed(true);
  await member.until(5000);
  member.health.disk.changed(false);
  await member.until(10_000);
  assert.deepEqual(member.timesOf("ask peer 2"), [0, 2000, 4000]);
  assert.deepEqual(member.timesOf("ask peer 1"), []);
});

test("it takes the reports that another job has just asked for", async () => {
  const member = new FakeMember();
  await member.peerReports.refresh([voter(2)]);
  await member.until(400);
  member.health.disk.changed(true);
  assert.deepEqual([member.timesOf("ask peer 2"), member.timesOf("ask peer 3")], [[0], [400]]);
});

test("a disk that becomes full again during a round starts no second one", async () => {
  const member = new FakeMember();
  member.delays.set(idOf(3), 1000);
  member.health.disk.changed(true);
  await member.until(600);
  member.health.disk.changed(false);
  member.health.disk.changed(true);
  await member.until(3000);
  assert.deepEqual(member.timesOf("ask peer 2"), [0, 2600]);
});

const INTERRUPTIONS: readonly (readonly [string, (member: FakeMember) => unknown])[] = [
  ["has space again", (member) => member.health.disk.changed(false)],
  ["has stopped", (member) => Object.assign(member, { stopped: true })],
];

for (const [what, interrupt] of INTERRUPTIONS)
  test(`a leader that ${what} ignores the reports of a running round`, async () => {
    const member = new FakeMember();
    member.lead();
    member.health.disk.changed(true);
    interrupt(member);
    await member.until(100);
    assert.deepEqual(member.timesOf("transfer"), []);
  });

test("a stopped member asks nobody", () => {
  const member = new FakeMember();
  member.stopped = true;
  member.health.disk.changed(true);
  assert.deepEqual(member.timesOf("ask"), []);
});

test("an error in a round is fatal", async () => {
  const member = new FakeMember();
  member.lead();
  member.engine.transferLeader = () => assert.fail("broken");
  member.health.disk.changed(true);
  await member.until(0);
  assert.match(member.deeds.at(-1)!, /^fatal: .*broken/);
});
