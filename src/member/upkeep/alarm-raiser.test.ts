// Goal: a member raises NOSPACE when its quota or its device is full, and clears only an alarm that it or a
// removed member raised. Method: a fake replica whose proposals are applied to a real table of alarms.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemberId, memberId } from "../../base/brand.ts";
import { Alarms, AlarmType, STOP_GROWTH_ACTION } from "../../core/cluster/alarms.ts";
import { AlarmAction, decodeAlarmRequest } from "../../wire/generated/etcdserverpb.ts";
import { fakeReplica, LOCAL_ID, pass } from "../testing/fake-replica.ts";
import { AlarmRaiser } from "./alarm-raiser.ts";

const QUOTA_BYTES = 1 << 20;
const [OTHER_ID, REMOVED_ID] = [memberId(77n), memberId(78n)];

function setup(version = "3.7.0", memoryCharged = 0) {
  const alarms = new Alarms();
  const store = { liveBytes: 0, rows: 0, keptTombstones: { count: 0, share: 0 } };
  const replica = fakeReplica({
    engine: {},
    applyContext: { alarms },
    membership: { version, localId: LOCAL_ID, isRemoved: (id: bigint) => id === REMOVED_ID },
    store,
    lessor: { size: 0 },
    options: {
      quotaBytes: QUOTA_BYTES,
      electionMillis: 1000,
      memory: { limitBytes: 2 ** 28, heapLimitBytes: 2 ** 28 },
    },
  });
  const raiser = new AlarmRaiser(
    replica,
    () => "none",
    {
      memoryCharged,
      admits: () => true,
      admitsToReserve: (_, cost) => cost < 100,
      poll() {},
    },
    { alarmFields: () => ({}), report: () => ({ seconds: 0, prefixes: [] }), poll() {} },
  );
  const { propose } = replica.proposer;
  replica.proposer.propose = (field, body, waiter) => {
    const { action, memberId, alarm } = decodeAlarmRequest(body);
    if (action === STOP_GROWTH_ACTION) alarms.stopGrowth(memberId as MemberId);
    else if (action === AlarmAction.ACTIVATE) alarms.activate(memberId as MemberId, alarm);
    else alarms.deactivate(memberId as MemberId, alarm);
    raiser.logChanges();
    propose.call(replica, field, body, waiter);
  };
  return { replica, raiser, alarms, store };
}

test("a request beyond the quota raises NOSPACE once, and freed space clears it", () => {
  const { replica, raiser, alarms, store } = setup();
  assert.ok(raiser.admits(1000));
  store.liveBytes = QUOTA_BYTES - 30_000;
  assert.ok(!raiser.admits(20_000));
  assert.ok(!raiser.admits(20_000));
  assert.deepEqual(alarms.get(AlarmType.None), [
    { memberId: LOCAL_ID, alarm: AlarmType.NoSpace, stopsGrowthOnly: true },
  ]);
  assert.ok(raiser.admits(64), "a lease");
  assert.equal(replica.proposed.length, 1);
  assert.ok(raiser.admits(0), "a request that needs no space");
  raiser.clearNoSpace();
  assert.ok(alarms.has(AlarmType.NoSpace), "nothing was freed");
  store.liveBytes = QUOTA_BYTES / 2;
  raiser.clearNoSpace();
  assert.ok(!alarms.has(AlarmType.NoSpace));
  assert.ok(raiser.admits(20_000));
});

test("freed space clears the quota alarm of a removed member, but no other alarm of another member", () => {
  const { raiser, alarms, store } = setup();
  const remaining = (): bigint[] => {
    raiser.clearNoSpace();
    return alarms.get(AlarmType.NoSpace).map((alarm) => alarm.memberId);
  };
  for (const id of [OTHER_ID, REMOVED_ID]) alarms.stopGrowth(id);
  store.liveBytes = QUOTA_BYTES;
  assert.deepEqual(remaining(), [OTHER_ID, REMOVED_ID]);
  store.liveBytes = 0;
  assert.deepEqual(remaining(), [OTHER_ID]);
  alarms.activate(REMOVED_ID, AlarmType.NoSpace);
  assert.deepEqual(remaining(), [OTHER_ID, REMOVED_ID], "an operator may have raised this one");
});

test("a full device raises NOSPACE until it has space again", () => {
  const { raiser, alarms } = setup();
  raiser.spaceChanged(true);
  assert.ok(alarms.has(AlarmType.NoSpace));
  assert.ok(!raiser.admits(1));
  raiser.clearNoSpace();
  assert.ok(alarms.has(AlarmType.NoSpace));
  raiser.spaceChanged(false);
  assert.ok(!alarms.has(AlarmType.NoSpace));
});

test("a full device also blocks the writes that a full quota allows", () => {
  const { raiser, alarms, store } = setup();
  store.liveBytes = QUOTA_BYTES;
  assert.ok(raiser.admits(64), "a lease");
  assert.ok(!alarms.stopsWrites);
  raiser.spaceChanged(true);
  assert.ok(alarms.stopsWrites);
  assert.equal(alarms.get(AlarmType.NoSpace).length, 1);
  assert.ok(!raiser.admits(64));
});

for (const [version, waits] of [
  ["3.5.0", true],
  ["3.6.0", false],
] as const)
  test(`in a cluster of version ${version}, NOSPACE ${waits ? "stays as it is" : "changes"} while CORRUPT is raised`, () => {
    const { raiser, alarms } = setup(version);
    for (const isFull of [true, false]) {
      alarms.activate(OTHER_ID, AlarmType.Corrupt);
      raiser.spaceChanged(isFull);
      assert.equal(alarms.stopsWrites, waits ? !isFull : isFull);
      alarms.deactivate(OTHER_ID, AlarmType.Corrupt);
      raiser.clearNoSpace();
      assert.equal(raiser.admits(1), !isFull);
      assert.equal(alarms.stopsWrites, isFull);
    }
  });

test("an alarm that an operator raised stays until an operator disarms it", async () => {
  const { replica, raiser, alarms } = setup();
  await pass(replica.clock, 60_000);
  alarms.activate(LOCAL_ID, AlarmType.NoSpace);
  raiser.logChanges();
  raiser.clearNoSpace();
  assert.ok(alarms.has(AlarmType.NoSpace));
  assert.equal(replica.proposed.length, 0);
});

test("a full memory quota raises the alarm, a full reserve ends all writes, and more stops the whole cluster", () => {
  for (const [share, admitted, alarm] of [
    [0.999, [true, true], "none"],
    [1, [true, false], "growth"],
    [1.099, [true, false], "growth"],
    [1.1, [false, false], "growth"],
    [1.149, [false, false], "growth"],
    [1.15, [false, false], "writes"],
  ] as const) {
    const { raiser, alarms } = setup("3.7.0", share);
    assert.deepEqual([raiser.admits(99), raiser.admits(100)], admitted, `${share}`);
    raiser.checkMemory();
    assert.equal(alarms.stopsWrites ? "writes" : alarms.stopsGrowth ? "growth" : "none", alarm, `${share}`);
  }
});
