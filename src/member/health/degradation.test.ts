// Goal: a slow member asks the others once a second, and its policy gets what it needs to act in time. Method: a fake
// member with a slow disk or too little CPU time. Its rounds are at 100 ms, 1100 ms and so on.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { Metronome } from "../../ports/metronome.ts";
import { FakeMember } from "../testing/fake-member.ts";
import { cairn, etcd, FAST, idOf, SLOW_DISK, voter } from "../testing/reports.ts";

/** A member that ends a flush every 100 ms. Each takes `disk.millis`. */
function withDisk(disk = { millis: 200 }): FakeMember {
  const member = new FakeMember();
  new Metronome(member.clock).every(100, () => member.health.flushed(disk.millis));
  return member.start();
}

/** A member that runs for a tenth of the time, and waits for a CPU for half of it. */
function starved(clockJumps = false): FakeMember {
  const times = () => ({ ranMillis: member.clock.time / 10, waitedMillis: member.clock.time / 2 });
  const member: FakeMember = new FakeMember({ cpu: { times, cores: () => 0.1 }, clockJumps });
  return member.start();
}

/** Makes the member fall behind until its second round has sent its clients away. */
async function divert(member: FakeMember): Promise<void> {
  member.raft.replication.isAtBound = true;
  await member.until(1099);
  assert.deepEqual(member.conditionNames, []);
  await member.until(1100);
  assert.deepEqual(member.conditionNames, ["lagging"]);
  member.raft.replication.isAtBound = false;
}

test("a slow member asks once a second, is degraded after three rounds, and well five rounds after its disk", async () => {
  const disk = { millis: 200 };
  const member = withDisk(disk);
  await member.until(3100);
  assert.deepEqual(member.health.degradation!.resources, ["disk"]);
  disk.millis = 1;
  await member.until(10_000);
  assert.deepEqual(member.timesOf("ask peer 2"), [100, 1100, 2100, 3100]);
  assert.deepEqual(member.timesOf("ask peer 1"), []);
  assert.deepEqual(member.timesOf("conditions"), [2100, 8100]);
  assert.equal(member.deeds.at(-1), "info: this member is no longer much slower than the others");
  assert.deepEqual(member.health.degradation!.resources, []);
});

test("a slow disk that is idle is not asked about, and stays degraded", async () => {
  const member = new FakeMember().start();
  for (const round of [100, 1100, 2100]) {
    member.health.flushed(200);
    await member.until(round);
  }
  await member.until(10_000);
  assert.deepEqual([member.timesOf("ask peer 2"), member.conditionNames], [[100, 1100, 2100], ["degraded"]]);
  assert.deepEqual(member.timesOf("fatal"), []);
});

test("a flush that never ends is a reason to ask, and its age is reported", async () => {
  const member = new FakeMember().start();
  assert.equal(member.health.report.slowness, undefined);
  member.engine.flushingSince = 80;
  await member.until(1500);
  assert.deepEqual(member.timesOf("ask peer 2"), [1100]);
  assert.deepEqual(member.health.report.slowness, {
    diskMillis: 1420,
    cpuWait: 0,
    waitShare: 0,
    usedCores: 0,
    cores: 1,
  });
});

const LONERS: readonly (readonly [string, Partial<FakeMember["membership"]>])[] = [
  ["the only voter", { voters: [voter(1)] }],
  ["a learner", { local: { ...voter(1), isLearner: true } }],
  ["a member that is not in its membership", { local: undefined }],
];

for (const [who, membership] of LONERS)
  test(`${who} neither measures nor compares itself`, async () => {
    const member = starved();
    Object.assign(member.membership, membership);
    member.engine.flushingSince = 0;
    await member.until(200);
    assert.deepEqual([member.events, member.health.report.slowness?.waitShare], [[], 0]);
  });

test("one of two voters compares itself, but has no faster quorum", async () => {
  const member = withDisk();
  member.membership.voters = [voter(1), voter(2)];
  await member.until(3100);
  assert.deepEqual([member.timesOf("ask").length, member.deeds], [4, []]);
});

test("a late tick counts as waiting for a CPU, unless the clock jumps", async () => {
  const shares = [new FakeMember().start(), starved(true)].map((member) => {
    member.clock.time = 500;
    member.clock.fireTimer();
    return member.health.report.slowness?.waitShare;
  });
  assert.deepEqual(shares, [0.8, 0]);
});

test("a round is due half a heartbeat early, so that a late tick does not delay the next round", async () => {
  for (const [first, second] of [
    [150, 1100],
    [151, 1200],
  ] as const) {
    const member = withDisk({ millis: 900 });
    member.clock.time = first;
    await member.until(1300);
    assert.equal(member.timesOf("ask peer 2")[1], second);
  }
});

test("rounds do not overlap while the quorum depends on a voter that hangs", async () => {
  const member = withDisk();
  member.delays.set(idOf(3), 60_000);
  await member.until(3500);
  assert.deepEqual(member.timesOf("ask peer 2"), [100, 1700, 3300]);
});

const HANGING = [
  ["a voter that hangs does not stretch the rounds beside a healthy quorum", FAST, [100, 1100, 2100]],
  ["it is awaited if the quorum includes a slow voter", SLOW_DISK, [100, 1700]],
] as const;

for (const [rule, slowness, times] of HANGING)
  test(rule, async () => {
    const member = withDisk();
    member.membership.voters.push(voter(4), voter(5));
    member.reports.push(cairn(4, { slowness }), cairn(5));
    member.delays.set(idOf(5), 60_000);
    await member.until(2500);
    assert.deepEqual(member.timesOf("ask peer 2"), times);
  });

test("a round takes the reports that another job has just asked for", async () => {
  const member = withDisk();
  await member.peerReports.refresh([voter(2)]);
  await member.until(100);
  assert.deepEqual([member.timesOf("ask peer 2"), member.timesOf("ask peer 3")], [[0], [100]]);
});

test("a leader with lost files tests the others twice, and hands over in its third round", async () => {
  const member = withDisk();
  member.lead();
  member.conditions.set("filesLost", true);
  for (const number of [2, 3]) member.progress.set(idOf(number), { match: 11, recentActive: true });
  await member.until(2100);
  assert.deepEqual(member.deeds.slice(-3), [
    "conditions [filesLost, degraded]",
    "warn: transferring leadership; this member is much slower than a quorum of the others",
    "transfer to 2, allowing 2 ms",
  ]);
});

test("a starved leader begins to resign at once, or 20 seconds after a transfer", async () => {
  for (const [isHandingOver, time] of [
    [false, 100],
    [true, 21_100],
  ] as const) {
    const member = starved();
    member.lead();
    member.raft.isHandingOver = isHandingOver;
    await member.until(1100);
    member.raft.isHandingOver = false;
    await member.until(22_000);
    assert.deepEqual(member.timesOf("propose test entry"), [time]);
  }
});

test("with a longer election timeout, reads may lag that long before the clients are sent away", async () => {
  for (const [lagMillis, conditions] of [
    [2999, []],
    [3000, ["lagging"]],
  ] as const) {
    const member = withDisk();
    member.options.electionMillis = 3000;
    member.raft.replication.lagMillis = lagMillis;
    await member.until(1100);
    assert.deepEqual(member.conditionNames, conditions);
  }
});

test("beside etcd, a hung disk is degraded once the others commit what it has neither flushed nor applied", async () => {
  for (const [committedIndex, times] of [
    [10, []],
    [11, [4100]],
  ] as const) {
    const member = new FakeMember().start();
    member.reports = [etcd(2), etcd(3)];
    Object.assign(member.engine, { flushingSince: 80, committedIndex });
    await member.until(4100);
    assert.deepEqual(member.timesOf("warn: this member is degraded"), times);
  }
});

test("clients come back after one timely read, or five if the member lacks CPU time", async () => {
  for (const [member, time] of [
    [withDisk(), 2100],
    [starved(), 6100],
  ] as const) {
    await divert(member);
    await member.until(7000);
    assert.deepEqual(member.timesOf("warn: this member serves clients again"), [time]);
  }
});

test("a member has one test read at a time, and takes its clients back only after one has succeeded", async () => {
  const member = withDisk();
  member.heldReads = [];
  await divert(member);
  await member.until(2500);
  member.heldReads.pop()!.failed(errors.timeout);
  await member.until(3500);
  member.heldReads.pop()!.ready();
  await member.until(4500);
  assert.deepEqual(member.timesOf("read"), [100, 3100, 4100]);
  assert.deepEqual(member.timesOf("warn: this member serves clients again"), [4100]);
});

test("a member goes on asking after its disk has recovered, until a late read is followed by a timely one", async () => {
  const disk = { millis: 200 };
  const member = withDisk(disk);
  const reads: FakeMember["heldReads"] = [];
  member.heldReads = reads;
  await divert(member);
  disk.millis = 1;
  await member.until(2500);
  reads.pop()!.ready();
  await member.until(6000);
  assert.deepEqual(member.timesOf("ask peer 2"), [100, 1100, 2100, 3100]);
  assert.deepEqual(member.timesOf("warn: this member serves clients again"), [3100]);
});

const KEPT: readonly (readonly [string, (member: FakeMember) => unknown])[] = [
  ["without a leader", ({ engine }) => Object.assign(engine, { leader: 0n })],
  ["without a healthy quorum", ({ reports }) => reports.pop()],
  ["without a much faster quorum", ({ reports }) => reports.splice(1, 1, cairn(3))],
  ["after it has stopped", (member) => Object.assign(member, { stopped: true })],
];

for (const [when, change] of KEPT)
  test(`a member that is behind does not send its clients away ${when}`, async () => {
    const member = withDisk();
    member.raft.replication.isAtBound = true;
    change(member);
    await member.until(1100);
    assert.deepEqual(member.deeds, []);
  });

test("a member that sends its clients away fails their writes once its flush has taken an election timeout", async () => {
  const member = new FakeMember().start();
  member.options.electionMillis = 2000;
  member.engine.flushingSince = 0;
  member.raft.replication.isAtBound = true;
  await member.until(2100);
  assert.deepEqual(member.timesOf("conditions [lagging]"), [1100]);
  assert.deepEqual(member.timesOf("fail proposals"), [2100]);
});

test("an error in a round is fatal", async () => {
  const member = withDisk();
  member.engine.barrier = () => assert.fail("broken");
  await member.until(100);
  assert.match(member.deeds.at(-1)!, /^fatal: .*broken/);
});
