// Goal: a member that is short of memory asks the others in time, and its policy gets what it needs. Method: a fake member
// with a memory quota of 16 MiB, beside two larger voters. Its rounds are at 100 ms, 2100 ms and so on.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Report } from "../network/peer-reports.ts";
import { FakeMember } from "../testing/fake-member.ts";
import { etcd, idOf, large, MIB, SMALL, small, voter } from "../testing/reports.ts";

/** `fill` sets the used share of the member's quota. */
function setup(share: number, reports: Report[] = [large(2), large(3)], beginsWithCopy = false) {
  const member = new FakeMember({ memory: SMALL, beginsWithCopy }).start();
  const fill = (used: number) => Object.assign(member.store, { memoryBytes: used * 16 * MIB });
  member.reports = reports;
  fill(share);
  return { member, memory: member.health.memory!, fill };
}

test("from 80 % of its quota on, a member asks two seconds after each round, and forgets the answer below that", async () => {
  const { member, memory, fill } = setup(0.79);
  member.delays.set(idOf(3), 500);
  await member.until(1000);
  fill(0.8);
  await member.until(4500);
  assert.equal(memory.headroom, "quorum");
  fill(0.5);
  await member.until(4600);
  assert.equal(memory.headroom, "unknown");
  fill(0.8);
  await member.until(4700);
  assert.deepEqual(member.timesOf("ask peer 2"), [1100, 3600, 4700]);
  assert.deepEqual([member.timesOf("ask peer 1"), member.deeds], [[], []]);
});

test("a flood makes it ask after the batch that reaches 80 %, before the next heartbeat", () => {
  const { member, fill } = setup(0.79);
  member.health.applied();
  assert.deepEqual(member.events, []);
  fill(0.8);
  member.health.applied();
  member.health.applied();
  assert.deepEqual(member.timesOf("ask"), [0, 0]);
});

test("the alarm does not wait for a voter that hangs if the other has no headroom", async () => {
  const { member, memory } = setup(1, [small(2), large(3)]);
  member.delays.set(idOf(3), 60_000);
  await member.until(100);
  assert.equal(memory.headroom, "none");
});

test("among five voters, one without headroom does not end that wait", async () => {
  const { member, memory } = setup(1, [small(2), large(3), large(4), large(5)]);
  member.membership.voters.push(voter(4), voter(5));
  member.delays.set(idOf(5), 60_000);
  await member.until(100);
  assert.equal(memory.headroom, "unknown");
});

const STAGES = [
  // The used share, then: out of memory, holds entries, is holding, the needed limit in MiB.
  [0.99, false, false, false, 0],
  [1.49, true, false, false, 176],
  [1.5, true, true, true, 176],
] as const;

for (const [share, ...expected] of STAGES)
  test(`what the engine and the metrics see at ${share} quotas`, async () => {
    const { member, memory } = setup(share);
    await member.until(100);
    assert.deepEqual(
      [memory.isOutOfMemory, memory.holdsEntries, memory.isHolding, memory.neededBytes / MIB],
      expected,
    );
    assert.equal(memory.isCutOff, false);
  });

test("the only voter has no quorum with headroom, and never holds entries", () => {
  const { member, memory } = setup(3);
  member.membership.voters = [voter(1)];
  assert.deepEqual([memory.headroom, memory.holdsEntries], ["none", false]);
});

test("one voter with headroom makes a member leave only if it has not yet served below its quota", async () => {
  for (const isStarting of [true, false]) {
    const { member, memory, fill } = setup(0.5, [large(2)]);
    member.conditions.set("starting", isStarting);
    await member.until(100);
    fill(1);
    await member.until(200);
    assert.equal(memory.isOutOfMemory, isStarting);
  }
});

test("a member whose data fits again serves only after it has applied what was committed", async () => {
  const { member, memory, fill } = setup(1);
  member.engine.committedIndex = 20;
  await member.until(200);
  fill(0.5);
  await member.until(300);
  assert.equal(memory.isOutOfMemory, true);
  member.engine.appliedIndex = 20;
  await member.until(400);
  assert.equal(memory.isOutOfMemory, false);
});

test("a leader that is out of memory tries to hand over once per election timeout", async () => {
  const { member } = setup(1);
  member.lead();
  await member.until(2500);
  assert.deepEqual(member.timesOf("transfer to 2"), [200, 1200, 2200]);
});

test("a transfer is passed on to the best other member with headroom, even if it does not look connected", async () => {
  const { member, memory } = setup(1, [large(2), small(3), large(4), large(5)]);
  member.membership.voters.push(voter(4), voter(5));
  assert.equal(memory.alternativeSuccessor(idOf(2)), undefined);
  await member.until(100);
  member.connectedSince.delete(idOf(4));
  assert.equal(memory.alternativeSuccessor(idOf(2)), 5n);
  member.connectedSince.clear();
  assert.equal(memory.alternativeSuccessor(idOf(2)), 4n);
});

const SNAPSHOTS: readonly (readonly [string, number, Report[], boolean, number])[] = [
  // Rule, the sender, the reports, whether the snapshot is refused, and the number of requests.
  ["a snapshot that fits is admitted after asking only its sender", 2, [large(2), large(3)], false, 1],
  ["a snapshot that is too large is refused", 2, [large(2, 3), large(3, 3)], true, 3],
  ["it is admitted if the cluster needs this member", 2, [large(2, 3), small(3, 3)], false, 3],
  ["the snapshot of an unknown member is admitted", 9, [large(2, 3), large(3, 3)], false, 0],
];

for (const [rule, sender, reports, isRefused, requests] of SNAPSHOTS)
  test(rule, async () => {
    const { member, memory } = setup(1, reports);
    const admitted = memory.admitSnapshot(idOf(sender), 20);
    await (isRefused ? assert.rejects(admitted, /the snapshot does not fit into the memory/) : admitted);
    assert.deepEqual([memory.isCutOff, member.timesOf("ask").length], [isRefused, requests]);
  });

test("a snapshot waits for the running round, and a member that stops meanwhile decides nothing", async () => {
  const { member, memory } = setup(0.9, [large(2, 3), large(3, 3)]);
  await member.until(2000);
  member.delays.set(idOf(3), 500);
  await member.until(2200);
  const admitted = memory.admitSnapshot(idOf(2), 20);
  Object.assign(member, { stopped: true }).store.memoryBytes = 16 * MIB;
  member.health.stop();
  await member.until(3000);
  await admitted;
  assert.deepEqual([member.timesOf("ask peer 3"), member.deeds], [[100, 2100], []]);
});

test("a member that holds entries announces its alarm in each term in which it has a leader", async () => {
  const { member } = setup(1.5);
  member.engine.leader = idOf(0);
  await member.until(1000);
  member.engine.leader = idOf(2);
  await member.until(9000);
  member.engine.term++;
  await member.until(11_000);
  assert.deepEqual(member.timesOf("clear alarm"), [2100, 4100, 6100, 10_100]);
});

const BACKLOGS = [
  ["the size of the unapplied entries", 15, 2 ** 31, { "unapplied-entries": 5, "unapplied-size": "2.1 GB" }],
  ["their number", 200_010, 5, { "unapplied-entries": 200_000, "unapplied-size": "5 B" }],
] as const;

for (const [what, lastIndex, bytes, fields] of BACKLOGS)
  test(`${what} cuts a member off, which is logged once`, async () => {
    const { member, memory } = setup(1.5);
    member.lastIndex = lastIndex;
    member.log.raft.bytesAfter = (index) => (index === 10 ? bytes : 0);
    await member.until(2100);
    assert.equal(memory.isCutOff, true);
    assert.deepEqual(member.timesOf("error: this member is out of memory and its log is full"), [100]);
    assert.deepEqual({ ...member.loggedFields, advice: "" }, { ...fields, advice: "" });
  });

const COPIES = [
  [
    "a member that holds entries takes a copy when the others' data has fitted for four rounds",
    1.5,
    false,
    [6100],
  ],
  ["it does not if it began with a copy", 1.5, true, []],
  ["a member that applies needs no copy, and has no backlog", 1.4, false, []],
] as const;

for (const [rule, share, beginsWithCopy, times] of COPIES)
  test(rule, async () => {
    const { member } = setup(share, [large(2, 0.5), large(3, 0.5)], beginsWithCopy);
    if (share < 1.5) member.log.raft.bytesAfter = () => assert.fail("there is no backlog");
    await member.until(7000);
    assert.deepEqual([member.timesOf("take copy"), member.timesOf("fatal")], [times, []]);
  });

const ESTIMATES = [
  // Rule, the member's index and leases in MiB, etcd's database as a multiple of its own, and whether it takes a copy.
  ["etcd's data is estimated from the size of its database", 32, 0, 0.4, true],
  ["a larger database does not fit", 32, 0, 0.41, false],
  ["the estimate includes the heap", 0, 2, 0.4, true],
  ["a larger database does not fit into the heap", 0, 2, 0.41, false],
  ["without that size, there is no estimate", 32, 0, undefined, false],
] as const;

for (const [rule, indexMib, heapMib, factor, takesCopy] of ESTIMATES)
  test(rule, async () => {
    const { member, memory } = setup(indexMib / 16, [large(2, 0), etcd(3), etcd(4), etcd(5)]);
    member.membership.voters.push(voter(4), voter(5));
    member.reports[0] = large(2, 0, { conditions: ["outOfMemory"] });
    member.options.memory = { ...SMALL, heapLimitBytes: 4 * MIB };
    member.lessor.heapBytes = heapMib * MIB;
    member.network.peers.databaseBytes = async ([url]) =>
      url === "client 3" && factor !== undefined ? factor * 20_480 : assert.fail("unreachable");
    await member.until(7000);
    assert.deepEqual([member.timesOf("take copy").length > 0, member.timesOf("fatal")], [takesCopy, []]);
    assert.ok(memory.neededBytes > 128 * MIB);
  });

const MEMBERSHIPS = [
  // Rule, the used share, the cluster id and the members that member 3 returns, and whether they are remembered.
  [
    "a member that holds entries learns the membership from a member that takes writes",
    1.5,
    7n,
    [1, 3, 4],
    true,
  ],
  ["it ignores that of another cluster", 1.5, 8n, [1, 3, 4], false],
  ["it ignores one that it is not part of", 1.5, 7n, [3, 4], false],
  ["a member that applies entries does not ask", 1.4, 7n, [1, 3, 4], false],
] as const;

for (const [rule, share, clusterId, numbers, isRemembered] of MEMBERSHIPS)
  test(rule, async () => {
    const { member } = setup(share, [
      large(2, 1, { conditions: ["diskFull"] }),
      large(3),
      large(4),
      large(5),
    ]);
    member.membership.voters.push(voter(4), voter(5));
    member.network.peers.members = async ([url]) => ({
      clusterId,
      members: url === "peer 3" ? numbers.map(voter) : [],
    });
    await member.until(2100);
    assert.deepEqual(member.timesOf("remember 1,3,4"), isRemembered ? [2100] : []);
    assert.equal(member.timesOf("remember").length, isRemembered ? 1 : 0);
  });

test("a member that holds entries goes on asking while all others are down", async () => {
  const { member } = setup(1.5);
  await member.until(100);
  member.reports = [];
  await member.until(4100);
  assert.deepEqual([member.timesOf("ask peer 2"), member.timesOf("fatal")], [[100, 2100, 4100], []]);
});

test("a member that stops while it waits for etcd neither remembers members nor takes a copy", async () => {
  for (const call of ["members", "databaseBytes"] as const) {
    const { member } = setup(1.5, [etcd(2), etcd(3)]);
    const stopIn = (name: string) =>
      Object.assign(member, { stopped: member.stopped || (name === call && member.clock.time > 6000) });
    member.network.peers.members = async () => ({
      clusterId: stopIn("members").membership.clusterId,
      members: [voter(1)],
    });
    member.network.peers.databaseBytes = async () => stopIn("databaseBytes").store.liveBytes;
    await member.until(6100);
    assert.deepEqual(member.timesOf("take copy"), []);
    assert.equal(member.timesOf("remember").includes(6100), call !== "members");
  }
});

test("the remembered voters are asked instead of the applied ones", async () => {
  const { member } = setup(0.9);
  member.membership.remembered = [voter(1), voter(4), { ...voter(5), isLearner: true }];
  await member.until(100);
  assert.deepEqual(member.events, [[100, "ask peer 4"]]);
});

test("an error in a round is fatal", async () => {
  const { member } = setup(1.5);
  member.log.raft.bytesAfter = () => assert.fail("broken");
  await member.until(100);
  assert.match(member.deeds.at(-1)!, /^fatal: .*broken/);
});
