// Goal: every way in which a state is stored or sent keeps all of it, and nothing of the state that it replaces. Method: real
// members apply requests of every kind, and each table is compared field by field.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemberId, memberId, type Revision } from "../../base/brand.ts";
import { EMPTY, utf8ToBytes } from "../../base/bytes.ts";
import { isEtcdError } from "../../base/errors.ts";
import { AlarmType, STOP_GROWTH_ACTION } from "../../core/cluster/alarms.ts";
import type { MemberChange } from "../../core/cluster/membership.ts";
import { deleteRequest, putRequest } from "../../sim/client.ts";
import { raftOf } from "../../sim/raft-of.ts";
import { WalEncoder } from "../../storage/etcdfile/wal-encoder.ts";
import { walName } from "../../storage/etcdfile/wal-reader.ts";
import * as api from "../../wire/generated/etcdserverpb.ts";
import {
  encodeClusterMemberAttrSetRequest,
  encodeDowngradeInfoSetRequest,
} from "../../wire/generated/membershippb.ts";
import { confStateFromBytes, confStateToBytes } from "../checkpoint/conf-state.ts";
import { encodeTables, restoreTables } from "../checkpoint/tables.ts";
import type { Member } from "../member.ts";
import { proposeMemberChange } from "../membership/member-change.ts";
import { encodeRequest, RequestField } from "../requests/request.ts";
import {
  bodyOf,
  chunksOf,
  clock,
  FORMS,
  install,
  newDisk,
  newSnapshots,
  open,
  propose,
  Raft,
  snapshotOf,
  wholeOf,
} from "../testing/snapshots.ts";
import { backendTables, openBackup } from "./backup.ts";
import { newSmallTables } from "./small-tables.ts";
import { currentSnapshot } from "./snapshot-sender.ts";

type Request = readonly [RequestField, Uint8Array];

const alarm = (action: number, id: number, type: number): Request => [
  RequestField.Alarm,
  api.encodeAlarmRequest({ action, memberId: BigInt(id), alarm: type } as api.AlarmRequest),
];
const put = (key: string, value: string, lease = 0n): Request => [
  RequestField.Put,
  api.encodePutRequest(putRequest(key, value, { lease })),
];

/** Requests that leave no table as it was, and whose effects all differ with `n`. */
function* requests(n: number, localId: MemberId): Generator<Request> {
  for (const id of [BigInt(n), BigInt(-n)]) {
    yield [RequestField.LeaseGrant, api.encodeLeaseGrantRequest({ id, ttl: 100 * n + Number(id) })];
    for (const key of ["a", "b"]) yield put(`${key}${id}`, "leased", id);
  }
  const checkpoints = [{ id: BigInt(n), remainingTtl: 10 * n }];
  yield [RequestField.LeaseCheckpoint, api.encodeLeaseCheckpointRequest({ checkpoints })];
  for (let version = 0; version < 3 * n; version++) yield put("k", `${n}/${version}`);
  yield put(`a${n}`, "no longer leased");
  yield [RequestField.DeleteRange, api.encodeDeleteRangeRequest(deleteRequest(`b${-n}`))];
  yield [RequestField.Compaction, api.encodeCompactionRequest({ revision: 6 + n, physical: false })];
  for (const name of ["root", `user${n}`]) {
    const user = { name, password: "", hashedPassword: btoa(`hash${n}`), options: { noPassword: false } };
    yield [RequestField.AuthUserAdd, api.encodeAuthUserAddRequest(user)];
    yield [RequestField.AuthRoleAdd, api.encodeAuthRoleAddRequest({ name })];
    yield [RequestField.AuthUserGrantRole, api.encodeAuthUserGrantRoleRequest({ user: name, role: name })];
  }
  for (let at = 0; at < n; at++) {
    const perm = { permType: 1, key: utf8ToBytes(`a${at}`), rangeEnd: utf8ToBytes("z") } as const;
    const grant = api.encodeAuthRoleGrantPermissionRequest({ name: `user${n}`, perm });
    yield [RequestField.AuthRoleGrantPermission, grant];
  }
  const memberAttributes = { name: `name${n}`, clientUrls: [`http://client:${n}`] };
  yield [
    RequestField.ClusterMemberAttrSet,
    encodeClusterMemberAttrSetRequest({ memberId: localId, memberAttributes }),
  ];
  if (n % 2 === 1) yield [RequestField.AuthEnable, EMPTY];
  else yield [RequestField.DowngradeInfoSet, encodeDowngradeInfoSetRequest({ enabled: true, ver: "3.6.0" })];
  yield alarm(STOP_GROWTH_ACTION, 30 + n, AlarmType.NoSpace);
  yield alarm(api.AlarmAction.ACTIVATE, 40 + n, AlarmType.NoSpace);
  yield alarm(api.AlarmAction.ACTIVATE, 50 + n, AlarmType.Corrupt);
}

async function filled(n: number, disk = newDisk()): Promise<Member> {
  const member = await open(disk);
  const { replica } = member;
  const learner = (id: number): MemberChange => ({
    kind: "add",
    member: {
      id: memberId(BigInt(id)),
      peerUrls: [`http://peer:${id}`],
      isLearner: true,
      name: "",
      clientUrls: [],
    },
  });
  for (const change of [
    learner(10 + n),
    { kind: "remove", id: memberId(BigInt(10 + n)) } as const,
    learner(20 + n),
  ])
    await new Promise<void>((changed, failed) => proposeMemberChange(replica, change, { changed, failed }));
  await Promise.all([...requests(n, replica.localId)].map(([field, body]) => propose(member, field, body)));
  return member;
}

/** An etcd database has no place for the history of terms, nor for alarms that only stop growth. */
async function stateOf(
  { replica, compaction }: Member,
  isDatabase = false,
): Promise<Record<string, unknown>> {
  await new Promise<void>((resolve) => compaction.whenDone(resolve));
  const { store, reader, lessor, membership, applyContext } = replica;
  assert.equal(applyContext.store, store);
  const hash = store.hashKv(0 as Revision);
  assert.ok(!isEtcdError(hash));
  while (!hash.step(1000, reader));
  const leases = lessor
    .unsortedLeases()
    .map((each) => `${each.id} ${each.ttl} ${each.remainingTtl} ${[...each.keys].sort()}`);
  const state = {
    keys: [store.currentRevision, store.compactedRevision, store.finishedCompaction, store.rows, hash.result],
    leases: leases.sort(),
    members: membership.members(),
    removed: membership.removed,
    versions: [membership.version, membership.storageVersion, membership.downgrade],
    auth: applyContext.access.store.state,
    alarms: applyContext.alarms
      .get(0)
      .filter(({ stopsGrowthOnly }) => !(isDatabase && stopsGrowthOnly))
      .map((each) => `${each.memberId} ${each.alarm} ${each.stopsGrowthOnly}`)
      .sort(),
    terms: isDatabase ? [] : membership.terms.filter(({ term }) => term <= 2),
  };
  // The clone is a copy, in which every Buffer is a plain Uint8Array.
  return structuredClone(state);
}

for (const from of ["the log", "a checkpoint"])
  for (const n of [1, 2])
    test(`a restart from ${from} has the whole state (${n})`, async () => {
      const disk = newDisk();
      const member = await filled(n, disk);
      const [state, { confState }] = [await stateOf(member), raftOf(member.replica.engine)];
      if (from === "a checkpoint") await member.close();
      else member.stop();
      disk.crash();
      const restarted = await open(disk);
      await new Promise<void>((ready, failed) => restarted.replica.read({ ready, failed }));
      assert.deepEqual(await stateOf(restarted), state);
      assert.deepEqual(raftOf(restarted.replica.engine).confState, confState);
      restarted.stop();
    });

for (const form of FORMS)
  for (const [theirs, own] of [
    [2, 1],
    [3, 2],
  ] as const)
    test(`a snapshot replaces every table, also for a restart (${form}, ${theirs} for ${own})`, async () => {
      const [leader, disk] = [await filled(theirs), newDisk()];
      const member = await filled(own, disk);
      const isDatabase = form === "database";
      // A wrong value must not be right by chance.
      Object.assign(member.replica.membership, { version: "3.5.0", storageVersion: "3.6.0" });
      const state = await stateOf(leader, isDatabase);
      const before = await stateOf(member, isDatabase);
      for (const name of Object.keys(state))
        if (name !== "terms") assert.notDeepEqual(before[name], state[name], name);
      const { message, body } = await snapshotOf(leader, form);
      const snapshots = newSnapshots(member, disk, new Raft());
      await snapshots.receive(message, chunksOf(body));
      await install(snapshots, message);
      assert.deepEqual(await stateOf(member, isDatabase), state);
      assert.equal(member.replica.applyContext.alarms.get(0).length, isDatabase ? 2 : 3);
      for (const each of [leader, member]) each.stop();
      disk.crash();
      const restarted = await open(disk);
      assert.deepEqual({ ...(await stateOf(restarted, isDatabase)), terms: [] }, { ...state, terms: [] });
      assert.deepEqual(raftOf(restarted.replica.engine).confState, message.snapshot!.metadata.confState);
      restarted.stop();
    });

test("an import of etcd's directory keeps the whole state, the vote, and the entries that its database lacks", async () => {
  const source = await filled(1);
  const { localId, membership, engine, log } = source.replica;
  // With a second voter, the member does not elect itself.
  const other = memberId(21n);
  membership.apply({ kind: "promote", id: other });
  const state = await stateOf(source, true);
  const { appliedIndex, appliedTerm } = engine;
  const wal = new WalEncoder({ nodeId: localId, clusterId: membership.clusterId });
  wal.snapshot({ index: 0, term: 0, confState: undefined });
  for (const entry of log.raft.entries(1 as never, (appliedIndex + 1) as never, 1 << 20))
    wal.entry(entry as never);
  const data = encodeRequest(...put("uncommitted", "v"), 1n as never);
  for (const more of [1, 2])
    wal.entry({ index: appliedIndex + more, term: 4, type: 0, data: more === 1 ? EMPTY : data });
  wal.hardState({ term: 5, vote: other, commit: appliedIndex + 1 });
  const disk = newDisk();
  disk.place(`/data/member/wal/${walName(0, 0)}`, wal.bytes());
  disk.place("/data/member/snap/db", bodyOf(source, "database"));
  source.stop();
  for (let start = 0; start < 2; start++) {
    const member = await open(disk);
    const { raft, hardState } = member.replica.log;
    assert.deepEqual(await stateOf(member, true), state);
    assert.deepEqual({ ...hardState }, { term: 5, vote: other, commit: appliedIndex + 1 });
    const last = raft.lastIndex();
    assert.deepEqual(
      [last, raft.term(appliedIndex as never), raft.term(last)],
      [appliedIndex + 2, appliedTerm, 4],
    );
    assert.deepEqual(raftOf(member.replica.engine).confState.voters, [other, localId]);
    member.stop();
    disk.crash();
  }
});

test("a checkpoint keeps each role of raft's configuration apart", () => {
  const [voters, learners, votersOutgoing, learnersNext] = [1n, 2n, 3n, 2n ** 64n - 1n].map((id) => [
    memberId(id),
  ]);
  const state = {
    voters: voters!,
    learners: learners!,
    votersOutgoing: votersOutgoing!,
    learnersNext: learnersNext!,
    autoLeave: true,
  };
  assert.deepEqual(confStateFromBytes(confStateToBytes(state)), state);
});

test("a checkpoint, a backup and a snapshot name the applied entry, however far the log and the term are ahead", async () => {
  const member = await filled(1);
  member.stop();
  const { replica, housekeeping } = member;
  const { appliedIndex: last, appliedTerm, confState } = raftOf(replica.engine);
  const appliedIndex = last - 2;
  const engine = {
    appliedIndex,
    appliedTerm,
    committedIndex: last,
    term: appliedTerm + 1,
    checkpointState: () => EMPTY,
  };
  replica.connect(engine as never, replica.network);
  const [checkpoint, tables] = [housekeeping.source.checkpoint(), backendTables(replica)];
  const snapshot = currentSnapshot(replica, confState);
  assert.ok(snapshot !== "temporarilyUnavailable");
  assert.equal(housekeeping.source.appliedIndex, appliedIndex);
  for (const named of [
    [checkpoint.appliedIndex, checkpoint.appliedTerm],
    [tables.consistentIndex, tables.term],
    [snapshot.metadata.index, snapshot.metadata.term],
  ])
    assert.deepEqual(named, [appliedIndex, appliedTerm]);
  assert.deepEqual([tables.confState?.voters, tables.confState?.learners], [[replica.localId], [21n]]);
});

test("the tables of a checkpoint are those of its start, although they are encoded later", async () => {
  const member = await filled(1);
  member.stop();
  const tables = member.replica.applyContext;
  const finish = (steps: ReturnType<typeof encodeTables>): Uint8Array => {
    for (;;) {
      const { done, value } = steps.next();
      if (done) return value;
    }
  };
  const [before, steps] = [finish(encodeTables(tables)), encodeTables(tables)];
  const { clusterId, localId } = tables.membership;
  const empty = newSmallTables({ clusterId, localId, learnersMax: 1, leaseSecondsMin: 1, clock });
  tables.lessor.checkpoint(1n as never, 3, 0);
  tables.lessor.revoke(-1n as never);
  restoreTables(finish(encodeTables(empty)), tables, 0);
  assert.deepEqual(finish(steps), before);
});

test("a backup has the revision of its start, and its receiver finishes a compaction that was under way", async () => {
  const [leader, disk] = [await open(newDisk()), newDisk()];
  for (const value of ["1", "2", "3"]) await propose(leader, ...put("k", value));
  const compact = (revision: number) =>
    propose(leader, RequestField.Compaction, api.encodeCompactionRequest({ revision, physical: false }));
  await compact(2);
  await stateOf(leader);
  leader.replica.store.hold();
  await compact(4);
  const { scheduledCompactRevision, finishedCompactRevision } = backendTables(leader.replica);
  assert.deepEqual([scheduledCompactRevision, finishedCompactRevision], [4, 2]);
  const { message } = await snapshotOf(leader, "database");
  const backup = openBackup(leader.replica, 64 << 10);
  await propose(leader, ...put("later", "v"));
  while (!backup.writer.plan(1000));
  const member = await open(disk);
  const snapshots = newSnapshots(member, disk, new Raft());
  await snapshots.receive(message, chunksOf(wholeOf(() => backup.writer.next())));
  await install(snapshots, message);
  await stateOf(member);
  const { store } = member.replica;
  assert.deepEqual([store.currentRevision, store.finishedCompaction, store.rows], [4, 4, 1]);
  for (const each of [leader, member]) each.stop();
});

test("after a snapshot, watchers read the new store, and the old files stay while the old store has a reader", async (t) => {
  const [leader, disk] = [await filled(2), newDisk()];
  const member = await open(disk);
  const { store, log, hub } = member.replica;
  const hold = store.hold();
  let pins = 0;
  const pin = log.pin.bind(log);
  t.mock.method(log, "pin", () => {
    const unpin = pin();
    pins++;
    return () => {
      pins--;
      unpin();
    };
  });
  const replaceView = t.mock.method(hub, "replaceView");
  const { message, body } = await snapshotOf(leader, "copy");
  const snapshots = newSnapshots(member, disk, new Raft());
  await snapshots.receive(message, chunksOf(body));
  await install(snapshots, message);
  await clock.yield();
  assert.equal(pins, 1);
  hold.release();
  const [view, encode] = replaceView.mock.calls[0]!.arguments;
  const slot = member.replica.store.find(utf8ToBytes("k"), member.replica.store.currentRevision);
  const [event] = api.decodeWatchResponse(encode(slot, false, 0 as Revision) as Uint8Array).events;
  assert.deepEqual([view === member.replica.store, [...event!.kv!.value]], [true, [...utf8ToBytes("2/5")]]);
  for (const each of [leader, member]) each.stop();
});
