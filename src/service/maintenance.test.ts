// Goal: a snapshot is a valid bbolt database with its digest, a member restored from it has the same data, Status and
// the health service report changes, and other calls respond when their work has ended. Method: a member on a simulated
// disk, and a second one started from its snapshot.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { Code, errors, isEtcdError } from "../base/errors.ts";
import { databaseBytes } from "../core/apply/quota.ts";
import { EtcdFault } from "../member/requests/fault.ts";
import { nodeDigest } from "../node/digest.ts";
import type { Digest, StreamDigest } from "../ports/digest.ts";
import { deleteRequest } from "../sim/client.ts";
import type { ProcessClock } from "../sim/clock.ts";
import { DATA_DIRECTORY } from "../sim/machine.ts";
import { Serving } from "../sim/testing/member.ts";
import { checkFile } from "../storage/bbolt/check.ts";
import { BoltFile, bytesSource } from "../storage/bbolt/reader.ts";
import { readTables } from "../storage/etcdfile/backend.ts";
import { WalEncoder } from "../storage/etcdfile/wal-encoder.ts";
import { walName } from "../storage/etcdfile/wal-reader.ts";
import { CorruptionError } from "../storage/log/errors.ts";
import {
  decodeAlarmResponse,
  decodeHashKVResponse,
  decodeLeaseTimeToLiveResponse,
  decodeSnapshotResponse,
  decodeStatusResponse,
  encodeAlarmRequest,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeHashKVRequest,
  encodeLeaseGrantRequest,
  encodeLeaseTimeToLiveRequest,
  encodeMoveLeaderRequest,
} from "../wire/generated/etcdserverpb.ts";
import {
  decodeHealthCheckResponse,
  decodeHealthListResponse,
  encodeHealthCheckRequest,
} from "../wire/generated/health.ts";
import { HealthService } from "./health.ts";
import { LocalCall } from "./local-call.ts";
import { Snapshots } from "./snapshot.ts";
import { requestOf } from "./testing/requests.ts";

async function filled(digest?: Digest): Promise<Serving> {
  const serving = await Serving.start({}, digest);
  for (let n = 0; n < 300; n++) await serving.put(`k${n % 90}`, `${n}`.padEnd((n % 7) * 500, "-"));
  await serving.call("KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest("k1", "k3")), () => undefined);
  await serving.call("Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 77n, ttl: 1000 }), () => undefined);
  await serving.call(
    "KV/Compact",
    encodeCompactionRequest({ revision: 200, physical: true }),
    () => undefined,
  );
  return serving;
}

async function hashes(serving: Serving): Promise<string[]> {
  const found: string[] = [];
  for (const revision of [0, 210, 250]) {
    const answer = await serving.call(
      "Maintenance/HashKV",
      encodeHashKVRequest({ revision }),
      decodeHashKVResponse,
    );
    assert.ok(!isEtcdError(answer));
    found.push(`${answer.hash} of ${answer.hashRevision} compacted ${answer.compactRevision}`);
  }
  return found;
}

async function snapshot(serving: Serving): Promise<Uint8Array> {
  const call = serving.begin("Maintenance/Snapshot", new Uint8Array(0));
  await serving.until(call.ended);
  assert.equal(call.error, undefined);
  const parts = call.messages.map((message) => decodeSnapshotResponse(message));
  const digest = parts.pop()!;
  const file = Buffer.concat(parts.map(({ blob }) => blob));
  let left = file.length;
  for (const { remainingBytes, blob, version } of parts) {
    left -= blob.length;
    assert.ok(blob.length <= 32 << 10);
    assert.equal(remainingBytes, left);
    assert.equal(version, "3.7.0");
  }
  assert.equal(digest.remainingBytes, 0);
  assert.deepEqual(Buffer.from(digest.blob), createHash("sha256").update(file).digest());
  return file;
}

test("a snapshot is a complete bbolt file in messages of 32 KiB, followed by its SHA-256", async () => {
  const file = await snapshot(await filled());
  const bolt = new BoltFile(bytesSource(file));
  assert.deepEqual(checkFile(bolt, bytesSource(file)), []);
  const tables = readTables(bolt);
  assert.deepEqual(
    tables.leases.map(({ id, ttl }) => `${id}/${ttl}`),
    ["77/1000"],
  );
  assert.equal(tables.finishedCompactRevision, 200);
});

test("a member started from a snapshot has the same hashes and leases, and accepts writes", async () => {
  const first = await filled();
  const file = await snapshot(first);
  const { localId, clusterId } = first.machine.member.replica.membership;
  const { consistentIndex } = readTables(new BoltFile(bytesSource(file)));
  const wal = new WalEncoder({ nodeId: localId, clusterId });
  wal.snapshot({ index: 0, term: 0, confState: undefined });
  for (let index = 1; index <= consistentIndex; index++)
    wal.entry({ index, term: 2, type: 0, data: new Uint8Array(0) });
  wal.hardState({ term: 2, vote: localId, commit: consistentIndex });
  const second = new Serving();
  await second.machine.disk.makeDirectory(`${DATA_DIRECTORY}/member/snap`);
  await second.machine.disk.makeDirectory(`${DATA_DIRECTORY}/member/wal`);
  second.machine.disk.place(`${DATA_DIRECTORY}/member/snap/db`, file);
  second.machine.disk.place(`${DATA_DIRECTORY}/member/wal/${walName(0, 0)}`, wal.bytes());
  await second.boot();
  assert.deepEqual(await hashes(second), await hashes(first));
  const lease = await second.call(
    "Lease/LeaseTimeToLive",
    encodeLeaseTimeToLiveRequest({ id: 77n, keys: false }),
    decodeLeaseTimeToLiveResponse,
  );
  assert.equal(isEtcdError(lease) || lease.grantedTtl, 1000);
  assert.equal(await second.put("next", "1"), await first.put("next", "1"));
  assert.deepEqual(await hashes(second), await hashes(first));
});

test("a snapshot waits for a slow reader, shows one revision, and is released with its reader", async () => {
  const serving = await filled();
  const call = serving.begin("Maintenance/Snapshot", new Uint8Array(0), { reading: false, weight: 100 });
  await serving.pass(100);
  assert.ok(call.unread < 64, `${call.unread} messages wait`);
  assert.equal(serving.machine.member.replica.store.compactionHeld, true);
  call.cancel();
  assert.equal(serving.machine.member.replica.store.compactionHeld, false);
});

/** A digest whose progress and failure the test controls. */
function lagging(): { digest: Digest; done: number; fail(error: Error): void } {
  const control = { digest: nodeDigest(), done: 0, fail(_error: Error): void {} };
  const inline = nodeDigest();
  control.digest.sha256Stream = (onFailure): StreamDigest => {
    control.fail = onFailure;
    const stream = inline.sha256Stream(onFailure);
    return {
      get updatesDone() {
        return control.done;
      },
      update: (chunk) => stream.update(chunk),
      finish: (then) => stream.finish(then),
      cancel: () => stream.cancel(),
    };
  };
  return control;
}

test("a snapshot waits for a slow digest, and ends with INTERNAL when the digest fails", async () => {
  const control = lagging();
  const serving = await filled(control.digest);
  for (let n = 0; n < 8; n++) await serving.put(`large${n}`, "x".repeat(1 << 20));
  const waits = serving.begin("Maintenance/Snapshot", new Uint8Array(0));
  await serving.pass(100);
  const before = waits.messages.length;
  assert.ok(before > 0 && before < 300 && !waits.done, `${before} messages, no more than the ring holds`);
  control.done = 1000;
  await serving.until(waits.ended);
  assert.equal(waits.error, undefined);
  control.done = 0;
  const fails = serving.begin("Maintenance/Snapshot", new Uint8Array(0));
  await serving.pass(100);
  control.fail(new Error("the hashing thread exited with code 3"));
  await serving.until(fails.ended);
  assert.deepEqual(fails.error, { code: 13, message: "etcdserver: the hashing thread exited with code 3" });
  assert.equal(serving.machine.member.replica.store.compactionHeld, false);
});

test("health is returned by Check and sent to watchers, and unknown names are reported", () => {
  const health = new HealthService();
  const methods = new Map(health.methods());
  const ask = (path: string, service: string): LocalCall => {
    const method = methods.get(`/grpc.health.v1.Health/${path}`)!;
    assert.ok(method.kind !== "bidi");
    const call = new LocalCall();
    method.handle(requestOf(encodeHealthCheckRequest({ service }), call));
    return call;
  };
  const statuses = (call: LocalCall): number[] =>
    call.messages.map((message) => decodeHealthCheckResponse(message).status);
  assert.deepEqual(statuses(ask("Check", "")), [1]);
  assert.deepEqual(ask("Check", "other").error, { code: 5, message: "unknown service" });
  assert.deepEqual(decodeHealthListResponse(ask("List", "").messages[0]!).statuses, [
    { key: "", value: { status: 1 } },
  ]);
  const watching = ask("Watch", "");
  const unknown = ask("Watch", "other");
  health.setServing(false);
  health.setServing(false);
  assert.deepEqual(statuses(watching), [1, 2]);
  assert.deepEqual(statuses(unknown), [3]);
  assert.deepEqual(statuses(ask("Check", "")), [2]);
  health.setServing(true, "diversion");
  assert.equal(decodeHealthListResponse(ask("List", "").messages[0]!).statuses[0]!.value!.status, 2);
  watching.cancel();
  health.setServing(true);
  assert.deepEqual(statuses(watching), [1, 2]);
});

test("concurrent hashes and snapshots copy the leases in different turns", async () => {
  const serving = await Serving.start();
  const { lessor } = serving.machine.member.replica;
  const leases = lessor.leases.bind(lessor);
  let copies = 0;
  lessor.leases = () => {
    copies++;
    return leases();
  };
  const calls = ["Hash", "Snapshot", "Hash", "Snapshot"].map((name) =>
    serving.begin(`Maintenance/${name}`, new Uint8Array(0)),
  );
  for (let seen = 0; seen < calls.length; seen = copies) {
    serving.clock.step();
    assert.ok(copies <= seen + 1);
  }
  await serving.until(Promise.all(calls.map(({ ended }) => ended)));
  for (const { error } of calls) assert.equal(error, undefined);
});

test("concurrent snapshots share one slice per turn, and a stalled one holds up none of them", async () => {
  const [digest, inline] = [nodeDigest(), nodeDigest()];
  const serving = await filled(digest);
  const clock = serving.machine.member.replica.clock as ProcessClock;
  let [inTurn, mostInTurn] = [0, 0];
  digest.sha256Stream = (onFailure) => {
    const stream = inline.sha256Stream(onFailure);
    const update = stream.update.bind(stream);
    stream.update = (chunk) => {
      clock.spend(3);
      if (inTurn++ === 0) clock.endOfTurn(() => (inTurn = 0));
      mostInTurn = Math.max(mostInTurn, inTurn);
      update(chunk);
    };
    return stream;
  };
  const stalled = serving.begin("Maintenance/Snapshot", new Uint8Array(0), { reading: false, weight: 100 });
  const calls = Array.from({ length: 4 }, () => serving.begin("Maintenance/Snapshot", new Uint8Array(0)));
  await serving.until(Promise.all(calls.map(({ ended }) => ended)));
  for (const { error } of calls) assert.equal(error, undefined);
  assert.deepEqual([mostInTurn, stalled.done], [1, false]);
});

test("the header of a hash has the current revision, whichever revision was hashed", async () => {
  const serving = await Serving.start();
  for (const value of ["2", "3"]) await serving.put("a", value);
  const found = await serving.call(
    "Maintenance/HashKV",
    encodeHashKVRequest({ revision: 2 }),
    decodeHashKVResponse,
  );
  assert.deepEqual(isEtcdError(found) ? found : [found.hashRevision, found.header!.revision], [2, 3]);
});

test("Status has all of etcd's fields, and shows an alarm until it is disarmed", async (t) => {
  const serving = await Serving.start({ quotaBytes: 1 << 30 });
  const { replica } = serving.machine.member;
  const { localId: memberId, engine, membership } = replica;
  const alarms = async (action: number, alarm = 1) =>
    serving.call(
      "Maintenance/Alarm",
      encodeAlarmRequest({ action, memberId, alarm }),
      (bytes) => decodeAlarmResponse(bytes).alarms,
    );
  await serving.put("a", "");
  for (const action of [1, 0]) assert.deepEqual(await alarms(action), [{ memberId, alarm: 1 }]);
  t.mock.getter(engine, "committedIndex", () => 99);
  const status = decodeStatusResponse(serving.begin("Maintenance/Status", new Uint8Array(0)).messages[0]!);
  t.mock.reset();
  assert.deepEqual(status, {
    header: { clusterId: membership.clusterId, memberId, revision: 2, raftTerm: engine.term },
    version: replica.options.serverVersion,
    dbSize: databaseBytes(replica),
    leader: memberId,
    raftIndex: 99,
    raftTerm: engine.term,
    raftAppliedIndex: engine.appliedIndex,
    errors: [`memberID:${memberId} alarm:NOSPACE `],
    dbSizeInUse: databaseBytes(replica),
    isLearner: false,
    storageVersion: "3.7.0",
    dbSizeQuota: 1 << 30,
    downgradeInfo: { enabled: false, targetVersion: "" },
  });
  await alarms(2);
  assert.deepEqual(await alarms(0), []);
  t.mock.method(
    serving.machine.member.health.stalls,
    "ruleOut",
    (_: string, then: (hasPassed: boolean) => void) => then(false),
  );
  assert.match(await serving.fails("Maintenance/Alarm", new Uint8Array(0)), /unhealthy/);
  replica.conditions.set("diskFull", true);
  assert.deepEqual([await alarms(0), await alarms(0, 2)], [[{ memberId, alarm: 1 }], []]);
  t.mock.getter(engine, "isLeader", () => false);
  assert.equal(
    serving.begin("Maintenance/MoveLeader", encodeMoveLeaderRequest({ targetId: memberId })).error,
    errors.notLeader,
  );
});

test("a snapshot checks its caller again when it begins, and a finished one is no longer a long read", async (t) => {
  const serving = await Serving.start();
  const { callers, replica } = serving.machine.member;
  let open = 0;
  t.mock.method(replica.longReads, "add", () => ++open && (() => open-- > 0));
  for (const name of ["Snapshot", "Hash", "HashKV"])
    await serving.call(`Maintenance/${name}`, new Uint8Array(0), () => 0);
  assert.equal(open, 0);
  const call = serving.begin("Maintenance/Snapshot", new Uint8Array(0));
  t.mock.method(callers, "mayAdminister", () => errors.permissionDenied);
  await serving.until(call.ended);
  assert.deepEqual([call.error, call.messages], [errors.permissionDenied, []]);
});

/** Returns a view of `base` in which `changes` take precedence. */
function overlaid<T extends object>(base: T, changes: object): T {
  return new Proxy(base, { get: (_, name) => Reflect.get(name in changes ? changes : base, name) });
}

test("without a quorum, one permitted caller at a time gets the unapplied entries, and every end frees the copy", async (t) => {
  const serving = await Serving.start();
  await serving.put("a", "stranded");
  const { member } = serving.machine;
  const { replica, callers } = member;
  // The put counts as not applied, so a copy has its value twice.
  const engine = {
    raft: {},
    canReadNow: false,
    isLeader: false,
    leader: 0n,
    appliedIndex: replica.engine.appliedIndex - 1,
  };
  const barrier = (_: unknown, failed: (error: unknown) => void) => failed(errors.timeout);
  const stranded = overlaid(replica, {
    engine: overlaid(replica.engine, Object.assign(engine, { barrier })),
  });
  const snapshots = new Snapshots(overlaid(member, { replica: stranded }));
  const begin = (metadata = {}): LocalCall => {
    const call = new LocalCall({ metadata });
    snapshots.send(call);
    return call;
  };
  const outcome = async (call: LocalCall): Promise<unknown> => {
    await serving.until(call.ended);
    await serving.pass(10);
    t.mock.reset();
    return (
      call.error?.code ??
      `${Buffer.concat(call.messages).toString("latin1").split("stranded").length - 1} values`
    );
  };
  const throwing = (error: Error) =>
    t.mock.method(replica.log.raft, "entries").mock.mockImplementationOnce(() => {
      throw error;
    });
  let pins = 0;
  const pin = replica.log.pin.bind(replica.log);
  replica.log.pin = () => {
    const unpin = pin();
    pins++;
    return () => {
      pins--;
      unpin();
    };
  };
  const events: [(call: LocalCall) => unknown, unknown][] = [
    [() => assert.equal(begin().error, errors.tooManyRequests), "2 values"],
    [
      () => t.mock.method(callers, "mayAdministerReplayed", async () => errors.permissionDenied),
      Code.PermissionDenied,
    ],
    [() => throwing(new Error("unreadable")), Code.DataLoss],
    [
      () => {
        throwing(new CorruptionError("", 0, ""));
        t.mock.method(
          replica.ownDamage,
          "retryLater",
          (_: unknown, retry: () => void) => void replica.clock.endOfTurn(retry),
        );
      },
      "2 values",
    ],
    [(call) => call.cancel(), "0 values"],
    [() => Object.assign(engine, { canReadNow: true }), "1 values"],
  ];
  assert.equal(await outcome(begin({ hasleader: "true" })), "1 values");
  for (const [event, expected] of events) {
    const call = begin();
    event(call);
    assert.deepEqual([await outcome(call), pins], [expected, 0]);
  }
  replica.conditions.set("starting", true);
  engine.leader = 1n;
  assert.equal(begin().error, errors.timeout);
});

test("MoveLeader responds when its target leads, or fails at the caller's deadline", async (t) => {
  const serving = await Serving.start();
  const { engine, membership, clock } = serving.machine.member.replica;
  const { local } = membership;
  t.mock.method(membership, "member", () => local);
  const { mock } = t.mock.method(engine, "transferLeader", () => {});
  const [late, moved] = [200, 5000].map((millis) =>
    serving.begin("Maintenance/MoveLeader", encodeMoveLeaderRequest({ targetId: 9n }), {
      deadline: clock.now() + millis,
    }),
  );
  await serving.pass(400);
  assert.deepEqual([late!.error, late!.messages, moved!.done], [errors.timeoutLeaderTransfer, [], false]);
  t.mock.getter(engine, "leader", () => 9n);
  await serving.until(moved!.ended);
  assert.deepEqual([moved!.error, moved!.messages.length, mock.calls[1]!.arguments], [undefined, 1, [9n]]);
});

test("Defragment responds when the space is reclaimed, or with the reason why it was not", async (t) => {
  const serving = await Serving.start();
  for (const error of [errors.noSpace, undefined]) {
    let end = (): void => {};
    const reclaimed = new Promise<void>((resolve, reject) => {
      end = () => (error === undefined ? resolve() : reject(new EtcdFault(error)));
    });
    t.mock.method(serving.machine.member.housekeeping, "reclaimNow", () => reclaimed);
    const call = serving.begin("Maintenance/Defragment", new Uint8Array(0));
    await serving.pass(50);
    assert.equal(call.done, false);
    end();
    await serving.until(call.ended);
    assert.deepEqual([call.error, call.messages.length], [error, error === undefined ? 1 : 0]);
  }
});
