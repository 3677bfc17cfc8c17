// Goal: a member passes the probe only on proof that it has stored the probe's entry, and counts for the quorum. Method: a
// fake member whose probe is committed as entry 10, and a table of what member 2 reports.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import type { Report } from "../network/peer-reports.ts";
import type { Waiter } from "../requests/proposals.ts";
import { FakeMember } from "../testing/fake-member.ts";
import { cairn, etcd, idOf, voter } from "../testing/reports.ts";
import { WriteProbe } from "./write-probe.ts";

const APPLIED = { id: 0n, op: "", response: undefined, error: undefined };

function probeOf(member: FakeMember, end: (waiter: Waiter) => void): WriteProbe {
  Object.assign(member, {
    proposer: { propose: (_field: unknown, _body: unknown, waiter: Waiter) => end(waiter) },
  });
  return new WriteProbe(member.replica, () => member.health.report);
}

/** Probes a member from 1000 ms on, in steps of a millisecond. Returns the result, and the time that it took. */
async function probe(member: FakeMember, number = 2, commitMillis = 0): Promise<[string, number]> {
  member.clock.time = 1000 - commitMillis;
  const testMember = await probeOf(member, (waiter) => {
    member.clock.time = 1000;
    waiter.applied(APPLIED);
  }).write();
  let result: [string, number] | undefined;
  void testMember(voter(number)).then((verdict) => {
    result = [verdict, member.clock.time - 1000];
  });
  await member.until(1000);
  while (result === undefined) {
    assert.ok(member.clock.time < 5000, "the probe ends");
    await member.until(member.clock.time + 1);
  }
  return result;
}

type Given = {
  readonly report?: Report;
  readonly match?: number;
  readonly isLeader?: boolean;
  readonly delay?: number;
};

const RESULTS: readonly (readonly [string, Given, string, number])[] = [
  // Rule, what is known of member 2, the result, and the time that it takes.
  ["a member that has stored the entry is healthy", { report: cairn(2, { storedIndex: 10 }) }, "healthy", 0],
  ["one that has not fails after 1.5 seconds", { report: cairn(2, { storedIndex: 9 }) }, "failed", 1527],
  [
    "one that has stored it but does not count is impaired",
    { report: cairn(2, { storedIndex: 10, conditions: ["starting"] }) },
    "impaired",
    1527,
  ],
  ["one that is down fails at once", {}, "failed", 0],
  [
    "one that hangs fails at the deadline",
    { report: cairn(2, { storedIndex: 10 }), delay: 60_000 },
    "failed",
    1500,
  ],
  ["one that has acknowledged the entry but does not respond is impaired", { match: 10 }, "impaired", 0],
  [
    "a leader takes etcd's acknowledgement as proof",
    { report: etcd(2), isLeader: true, match: 10 },
    "healthy",
    0,
  ],
  ["an older acknowledgement is no proof", { report: etcd(2), isLeader: true, match: 9 }, "failed", 1527],
];

for (const [rule, { report, match, isLeader, delay = 0 }, ...expected] of RESULTS)
  test(rule, async () => {
    const member = new FakeMember();
    member.reports = report === undefined ? [] : [report];
    member.delays.set(idOf(2), delay);
    if (match !== undefined) member.progress.set(idOf(2), { match, recentActive: true });
    if (isLeader) member.lead();
    assert.deepEqual(await probe(member), expected);
  });

test("a follower takes two linearizable reads at etcd as proof", async () => {
  const member = new FakeMember();
  member.reports = [etcd(2)];
  assert.deepEqual(await probe(member), ["healthy", 0]);
  assert.deepEqual(member.deeds, ["read at peer 2", "read at peer 2"]);
});

test("a member must store all that is committed, also while the prober has applied less", async () => {
  const member = new FakeMember();
  member.engine.committedIndex = 12;
  member.reports = [cairn(2, { storedIndex: 11 })];
  assert.deepEqual(await probe(member), ["failed", 1527]);
});

test("a member does not ask itself over the network", async () => {
  const member = new FakeMember();
  assert.deepEqual([await probe(member, 1), member.events], [["healthy", 0], []]);
});

test("the pauses double up to 100 ms, and the time of a slow commit is added to the deadline", async () => {
  const member = new FakeMember();
  member.reports = [cairn(2, { storedIndex: 9 })];
  assert.deepEqual(await probe(member, 2, 227), ["failed", 1727]);
  assert.deepEqual(
    member.timesOf("ask").slice(0, 10),
    [1000, 1001, 1003, 1007, 1015, 1031, 1063, 1127, 1227, 1327],
  );
});

test("a stopped member asks nobody", async () => {
  const member = new FakeMember();
  member.stopped = true;
  assert.deepEqual([await probe(member), member.events], [["failed", 0], []]);
});

test("a probe whose entry is not committed fails like any write", async () => {
  const written = probeOf(new FakeMember(), (waiter) => waiter.failed(errors.timeout)).write();
  await assert.rejects(written, /etcdserver: request timed out/);
});
