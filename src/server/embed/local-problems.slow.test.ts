// Goal: a member that cannot work reports the reason in the same places as etcd, and healthy members report nothing.
// Method: real members on simulated disks, queried in
// the same way as by etcdctl, probes and scrapers.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Index } from "../../base/brand.ts";
import { errors as etcdErrors } from "../../base/errors.ts";
import type { ConditionName } from "../../member/health/conditions.ts";
import { LIST_ALARMS } from "../../member/requests/request.ts";
import { ETCD_METRICS } from "../../node/metrics/catalog.ts";
import { MetricsRegistry } from "../../node/metrics/registry.ts";
import { putRequest, rangeRequest } from "../../sim/client.ts";
import type { Machine } from "../../sim/machine.ts";
import { type Cluster, others, started } from "../../sim/testing/cluster.ts";
import {
  decodeAlarmResponse,
  decodeStatusResponse,
  encodeAlarmRequest,
  encodeMemberRemoveRequest,
  encodePutRequest,
  encodeRangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { registerMember } from "../metrics/member.ts";
import { healthSource } from "./health-source.ts";

const EMPTY: Uint8Array = new Uint8Array(0);
/** A few such values fill a log segment. */
const VALUE = "v".repeat(2000);

/** The errors, alarms and metrics that one member reports. */
type Report = { readonly errors: string[]; readonly alarms: string[]; readonly metrics: string };

async function reportOf(cluster: Cluster, machine: Machine): Promise<Report> {
  const { errors } = await cluster.call(machine, "Maintenance/Status", EMPTY, decodeStatusResponse);
  const list = encodeAlarmRequest({ action: 0, memberId: 0n, alarm: 0 });
  const { alarms } = await cluster.call(machine, "Maintenance/Alarm", list, decodeAlarmResponse);
  const metrics = new MetricsRegistry();
  metrics.declare(ETCD_METRICS);
  registerMember(metrics, machine.member);
  return {
    errors,
    alarms: alarms.map(({ memberId, alarm }) => `${memberId} ${alarm}`),
    metrics: [...metrics.render()].join(""),
  };
}

/** Returns the error of a put with etcdctl's timeout. */
async function putError(cluster: Cluster, machine: Machine): Promise<string | undefined> {
  const deadline = cluster.clock.now() + 5000;
  const call = machine.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("k", "v")), () => {}, {
    deadline,
  })!;
  await cluster.until("an answer", () => call.done || cluster.clock.now() >= deadline);
  return call.error?.message;
}

test("only the member with a full device reports it, and the cluster accepts writes", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const small = others(cluster, leader)[0]!;
  small.fault = (kind) => (kind === "allocate" ? { code: "ENOSPC" } : undefined);
  for (let n = 0; n < 30; n++) await cluster.put(leader, `k${n}`, VALUE);
  await cluster.pass(6000);
  const report = await reportOf(cluster, small);
  const own = `memberID:${small.id} alarm:NOSPACE `;
  assert.deepEqual(report.errors, ["no space left on the device of this member's log", own]);
  assert.deepEqual(report.alarms, [`${small.id} 1`]);
  assert.match(report.metrics, /^cairn_device_full 1$/m);
  assert.match(
    report.metrics,
    /^etcd_debugging_server_alarms\{alarm_type="NOSPACE",server_id="[0-9a-f]+"\} 1$/m,
  );
  assert.deepEqual(
    healthSource(small.member)
      .alarms()
      .map(({ name }) => name),
    ["NOSPACE"],
  );
  for (const machine of cluster.machines) {
    if (machine === small) continue;
    const { errors, alarms } = await reportOf(cluster, machine);
    assert.deepEqual([errors, alarms, healthSource(machine.member).alarms()], [[], [], []]);
  }
  assert.ok(
    cluster.lines.some((line) => line.includes("the device of a member has no space left")),
    "the leader's log names it too",
  );
  await cluster.put(leader, "more", "v");
  small.fault = undefined;
  await cluster.until("it has room", () => !small.member.replica.conditions.has("diskFull"));
  assert.deepEqual((await reportOf(cluster, small)).errors, []);
});

test("with too many full devices all members show the cluster's alarms, and each full one reports the reason", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const [a, b] = others(cluster, leader) as [Machine, Machine];
  // The device is full, but the space reserved for that situation is still available.
  for (const { member } of [a, b]) member.health.disk.changed(true);
  const isNamed = (machine: Machine): boolean => healthSource(machine.member).alarms().length === 2;
  await cluster.until("all know of both", () => cluster.machines.every(isNamed));
  const own = "no space left on the device of this member's log";
  const raised = [a, b].map(({ id }) => `memberID:${id} alarm:NOSPACE `).sort();
  assert.deepEqual((await reportOf(cluster, a)).errors.sort(), [...raised, own].sort());
  assert.deepEqual((await reportOf(cluster, leader)).errors.sort(), raised);
  assert.equal(await putError(cluster, leader), "etcdserver: mvcc: database space exceeded");
});

test("without a quorum a member reports the reason in its status and in the timeout errors of reads", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  for (const other of others(cluster, leader)) other.kill();
  await cluster.until("it has no leader", () => leader.member.replica.engine.leader === 0n);
  const { errors } = await cluster.call(leader, "Maintenance/Status", EMPTY, decodeStatusResponse);
  assert.deepEqual(errors, ["etcdserver: no leader"]);
  assert.equal(healthSource(leader.member).hasLeader(), false);
  const get = leader.call("/etcdserverpb.KV/Range", encodeRangeRequest(rangeRequest("k")), () => {}, {
    deadline: cluster.clock.now() + 5000,
  })!;
  assert.equal(
    await putError(cluster, leader),
    undefined,
    "a write's outcome is unknown, so it only times out",
  );
  assert.equal(get.error?.message, "etcdserver: no leader");
});

test("only the member whose disk does not finish a write reports it", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const slow = others(cluster, leader)[0]!;
  // After slow fsyncs, the member moves its fsyncs to the thread pool, so it can still respond.
  slow.diskMillis.flush = 50;
  for (let n = 0; n < 20; n++) await cluster.put(slow, `k${n}`, "v");
  slow.diskMillis.flush = 30_000;
  for (let n = 0; n < 3; n++) await cluster.put(leader, `k${n}`, "v");
  await cluster.until("it notices", () => slow.member.replica.conditions.has("diskStalled") === true, 5000);
  const { errors } = await cluster.call(slow, "Maintenance/Status", EMPTY, decodeStatusResponse);
  assert.match(errors[0]!, /^a disk write of this member has been stalled for \d+s$/);
  assert.equal(errors.length, 1);
  await cluster.until("it is logged", () => cluster.lines.some((line) => line.includes("write is stalled")));
  slow.diskMillis.flush = 0;
  await cluster.until(
    "it has finished",
    () => slow.member.replica.conditions.has("diskStalled") === false,
    40_000,
  );
  assert.ok(cluster.lines.some((line) => line.endsWith("slow fdatasync")));
});

const FROZEN_MILLIS = 600_000;

function probe(cluster: Cluster, { member }: Machine, name: ConditionName): Promise<string | undefined> {
  return cluster.finish("a probe", new Promise((resolve) => healthSource(member).condition(name, resolve)));
}

/** Makes the two calls of `etcdctl endpoint health`, and returns whether each has succeeded. */
async function endpointHealth(cluster: Cluster, machine: Machine): Promise<boolean[]> {
  const read = await cluster.errorOf(machine, "KV/Range", encodeRangeRequest(rangeRequest("health")));
  return [
    read === undefined,
    (await cluster.errorOf(machine, "Maintenance/Alarm", LIST_ALARMS)) === undefined,
  ];
}

async function idle(): Promise<[Cluster, Machine, Machine, Machine]> {
  const cluster = await started();
  await cluster.pass(6000);
  const leader = await cluster.leader();
  return [cluster, leader, ...(others(cluster, leader) as [Machine, Machine])];
}

test("a disk that has frozen in an idle cluster fails the first health check, and clients are still served", async () => {
  const [cluster, leader, frozen] = await idle();
  frozen.diskMillis.flush = FROZEN_MILLIS;
  assert.deepEqual(await endpointHealth(cluster, frozen), [true, false]);
  assert.deepEqual(await endpointHealth(cluster, frozen), [false, false]);
  assert.deepEqual(await endpointHealth(cluster, leader), [true, true]);
  await cluster.put(frozen, "k", "v");
  assert.equal(await cluster.get(frozen, "k"), "v");
});

for (const [millis, passes] of [
  [200, true],
  [1500, true],
  [4000, false],
  [FROZEN_MILLIS, false],
] as const)
  test(`with fsyncs of ${millis} ms, a probe ${passes ? "passes" : "fails"} after every write`, async () => {
    const [cluster, leader, slow] = await idle();
    slow.diskMillis.flush = millis;
    for (let n = 0; n < 12; n++) {
      await cluster.put(leader, "k", "v");
      await cluster.pass(n * 50 + 5);
      assert.equal((await probe(cluster, slow, "diskStalled")) === undefined, passes);
    }
  });

test("an idle leader that can commit nothing is not ready, until the quorum is back", async () => {
  const [cluster, leader, frozen, third] = await idle();
  frozen.diskMillis.flush = FROZEN_MILLIS;
  await cluster.put(leader, "k", "v");
  await cluster.pass(10_000);
  assert.equal(await probe(cluster, leader, "commitStalled"), undefined);
  third.kill();
  await cluster.pass(3000);
  assert.match(String(await probe(cluster, leader, "commitStalled")), /no quorum stores them/);
  await cluster.finish("a start", third.start());
  await cluster.pass(1000);
  assert.equal(await probe(cluster, leader, "commitStalled"), undefined);
});

for (const role of ["leader", "follower"])
  test(`a ${role} with a frozen disk tests the quorum without empty entries, which restart etcd's leases`, async () => {
    const [cluster, leader, follower, third] = await idle();
    const { raft } = third.member.replica.log;
    const first = raft.lastIndex();
    (role === "leader" ? leader : follower).diskMillis.flush = FROZEN_MILLIS;
    await cluster.put(third, "k", "v");
    await cluster.pass(20_000);
    const entries = raft.entries(first, (raft.lastIndex() + 1) as Index, 1 << 20);
    assert.ok(typeof entries !== "string" && entries.length > 5);
    const empty = entries.filter(({ data, term }, at) => data.length === 0 && term === entries[at - 1]?.term);
    assert.equal(empty.length, 0);
  });

test("beside a member that cannot flush, only that member can be removed", async () => {
  const [cluster, leader, frozen, third] = await idle();
  frozen.diskMillis.flush = FROZEN_MILLIS;
  await cluster.put(leader, "k", "v");
  await cluster.pass(3000);
  const remove = ({ id }: Machine) =>
    cluster.errorOf(leader, "Cluster/MemberRemove", encodeMemberRemoveRequest({ id }));
  assert.deepEqual(
    [await remove(third), await remove(leader), await remove(frozen)],
    [etcdErrors.unhealthy, etcdErrors.unhealthy, undefined],
  );
});
