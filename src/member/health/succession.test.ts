// Goal: leadership goes to a fit member, even if an unfit one is more up to date, and leases are passed on only if all
// members can use them. Method: tables of connected voters, and a fake leader.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CAIRN_RELEASE } from "../../base/version.ts";
import type { Report } from "../network/peer-reports.ts";
import { FakeMember } from "../testing/fake-member.ts";
import { cairn, etcd, idOf, SLOW_DISK, voter } from "../testing/reports.ts";
import { type ConnectedVoter, canLead, chooseSuccessor } from "./succession.ts";

const having = (...conditions: string[]): Report => cairn(2, { conditions });

test("a leader that cannot go on hands over to a degraded member, but not to an unfit one", () => {
  const able = [etcd(2), having(), having("starting"), having("degraded")];
  const unable = [having("diskFull"), having("degraded", "lagging"), having("of a newer release")];
  assert.deepEqual(able.map(canLead), [true, true, true, true]);
  assert.deepEqual(unable.map(canLead), [false, false, false]);
});

type Traits = Partial<ConnectedVoter>;
const acknowledged = (match: number, arrival?: number): Traits => ({ progress: { match, arrival } });

const PREFERENCES: readonly (readonly [string, Traits, Traits])[] = [
  // Rule, the better voter, the worse voter.
  [
    "a fit member is preferred to an unfit one that is ahead",
    acknowledged(5),
    { ...acknowledged(9), report: having("outOfMemory") },
  ],
  [
    "a fit member is preferred to a degraded one that is ahead",
    acknowledged(5),
    { ...acknowledged(9), report: having("degraded") },
  ],
  [
    "a starting member is as fit as any",
    { ...acknowledged(9), report: having("starting") },
    { ...acknowledged(5), report: having() },
  ],
  [
    "of two members that are not fit, the one that is ahead wins",
    { ...acknowledged(9), report: having("diskFull") },
    { ...acknowledged(5), report: having("degraded") },
  ],
  ["the member that is ahead is preferred to a quicker one", acknowledged(9, 2), acknowledged(5, 1)],
  [
    "the quicker member is preferred to an older connection",
    { ...acknowledged(9, 1), activeSince: 8 },
    acknowledged(9, 2),
  ],
  ["any acknowledgement is better than none", acknowledged(1, 9), {}],
  ["without acknowledgements, the oldest connection wins", { activeSince: 1 }, { activeSince: 2 }],
];

for (const [rule, better, worse] of PREFERENCES)
  test(rule, () => {
    const blank = { activeSince: 0, progress: undefined, report: undefined };
    const voters = [
      { ...blank, id: idOf(2), ...worse },
      { ...blank, id: idOf(3), ...better },
    ];
    assert.deepEqual([chooseSuccessor(voters), chooseSuccessor(voters.toReversed())], [3n, 3n]);
  });

async function leaderThatKnows(...reports: Report[]): Promise<FakeMember> {
  const member = new FakeMember();
  member.lead();
  member.reports = reports;
  await member.peerReports.refresh(reports);
  return member;
}

test("a leader that leaves takes the best connected voter, if need be an unfit one, and never itself", async () => {
  const member = await leaderThatKnows(having("outOfMemory"), cairn(3));
  member.connectedSince.set(idOf(1), 0);
  assert.equal(member.health.succession.best(), 3n);
  member.connectedSince.delete(idOf(3));
  assert.equal(member.health.succession.best(), 2n);
  member.connectedSince.delete(idOf(2));
  assert.equal(member.health.succession.best(), undefined);
});

test("a transfer goes to one of the candidates, which gets the time for two of its fsyncs", async () => {
  const member = await leaderThatKnows(cairn(2), cairn(3, { slowness: SLOW_DISK }));
  member.health.succession.handOver([voter(3)], "it is tired");
  assert.deepEqual(member.deeds, [
    "warn: transferring leadership; it is tired",
    "transfer to 3, allowing 400 ms",
  ]);
  assert.deepEqual(member.loggedFields, { "transferee-member-id": "3" });
});

test("nothing is transferred without a candidate, or by a follower", async () => {
  const member = await leaderThatKnows(cairn(2), cairn(3));
  member.health.succession.handOver([], "it is tired");
  member.engine.isLeader = false;
  member.health.succession.handOver([voter(3)], "it is tired");
  assert.deepEqual(member.deeds, []);
});

const same = (number: number): Report => cairn(number, { version: CAIRN_RELEASE });

const LEASES: readonly (readonly [string, Report[], number[] | undefined, boolean])[] = [
  // Rule, the reports, the leases' checkpoints when this member became the leader, and whether they are passed on.
  ["leases are passed on if all members run this release", [same(2), same(3)], [], true],
  ["another release might not remove their checkpoints", [same(2), cairn(3)], [30], false],
  ["nor might etcd", [etcd(2), same(3)], [30], false],
  ["a member that was never reached might run either", [same(3)], [0], false],
  ["the same holds before the leader has applied the earlier terms", [same(3)], undefined, false],
  ["a predecessor that has left a checkpoint vouches for that member", [same(3)], [0, 30], true],
];

for (const [rule, reports, checkpoints, arePassedOn] of LEASES)
  test(rule, async () => {
    const member = await leaderThatKnows(...reports);
    member.leaseTtls = checkpoints ?? [];
    if (checkpoints !== undefined) member.health.succession.promoted();
    member.health.succession.handOver([voter(2)], "it is tired");
    const transfer = "transfer to 2, allowing 0 ms";
    assert.deepEqual(member.deeds.slice(1), arePassedOn ? ["pass leases on", transfer] : [transfer]);
  });
