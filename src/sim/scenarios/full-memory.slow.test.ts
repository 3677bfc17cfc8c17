// Goal: a member's lack of memory is its own problem while a quorum of the others has room, and raises NOSPACE in every
// other case. Method: real members in simulated time. Leases fill the memory, because a small heap holds only 20.

import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { errors, NO_CONNECTION, OUT_OF_MEMORY } from "../../base/errors.ts";
import { memoryQuotaUsed } from "../../core/apply/memory-quota.ts";
import { setAsidePath } from "../../member/damage/rebuild/set-aside.ts";
import { ReopenError } from "../../member/membership/advice.ts";
import type { MemberOptions } from "../../member/options.ts";
import {
  decodeMemberAddResponse,
  decodeStatusResponse,
  encodeCompactionRequest,
  encodeLeaseGrantRequest,
  encodeLeaseRevokeRequest,
  encodeMemberAddRequest,
  encodeMemberRemoveRequest,
  encodePutRequest,
  encodeRangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { putRequest, rangeRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import { Cluster, others } from "../testing/cluster.ts";

const SMALL = { limitBytes: 2 ** 30, heapLimitBytes: 32_000 };
const LARGE = { limitBytes: 2 ** 30, heapLimitBytes: 2 ** 30 };
const NEW_KEY = encodePutRequest(putRequest("new", ""));
const NOTHING = new Uint8Array(0);

type Memory = typeof SMALL;
type Three = { cluster: Cluster; small: Machine; a: Machine; b: Machine };

const isOut = ({ member }: Machine): boolean => member.replica.conditions.has("outOfMemory");
const used = ({ member }: Machine): number => memoryQuotaUsed(member.replica);
const alarmsOf = ({ member }: Machine) => member.replica.applyContext.alarms;
const logged = ({ lines }: Cluster, text: string): number =>
  lines.filter((line) => line.includes(text)).length;

/** `small` has little memory, and `a` is the leader. */
async function three(rest: Memory = LARGE, settings: Partial<MemberOptions> = {}): Promise<Three> {
  const cluster = new Cluster(3, { memory: rest, catchUpEntries: 20, ...settings });
  const [a, b, small] = cluster.machines as [Machine, Machine, Machine];
  small.memberOptions = { ...small.memberOptions, memory: SMALL };
  await cluster.start();
  await lead(cluster, a);
  await cluster.put(a, "pod", "");
  return { cluster, small, a, b };
}

async function lead(cluster: Cluster, machine: Machine): Promise<void> {
  (await cluster.leader()).member.replica.engine.transferLeader(machine.id);
  await cluster.until("the transfer", () => machine.leadsTerm > 0);
  await cluster.leader();
}

function grant(cluster: Cluster, at: Machine, id: number) {
  return cluster.errorOf(at, "Lease/LeaseGrant", encodeLeaseGrantRequest({ id: BigInt(id), ttl: 100_000 }));
}

async function grantAll(cluster: Cluster, at: Machine, first: number, last: number): Promise<void> {
  for (let id = first; id <= last; id++) assert.equal(await grant(cluster, at, id), undefined, `lease ${id}`);
}

async function revokeAll(cluster: Cluster, at: Machine, first: number, last: number): Promise<void> {
  for (let id = BigInt(first); id <= last; id++)
    assert.equal(await cluster.errorOf(at, "Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id })), undefined);
}

/** The data takes five quotas of the small member. */
async function overfilled(settings: Partial<MemberOptions> = {}): Promise<Three> {
  const made = await three(LARGE, settings);
  await grantAll(made.cluster, made.a, 1, 100);
  await made.cluster.until(
    "it stops applying",
    () => made.small.member.replica.engine.raft?.applyState === "awaitingMemory",
  );
  return made;
}

async function restart(cluster: Cluster, machine: Machine, memory: Memory): Promise<void> {
  if (machine.on) await cluster.finish("a stop", machine.stop());
  machine.memberOptions = { ...machine.memberOptions, memory };
  await cluster.finish("a start", machine.start());
}

/** The server opens a member again in the same process. */
async function reopened(cluster: Cluster, machine: Machine): Promise<void> {
  await cluster.until("it gives up its log", () => !machine.on, 30_000);
  assert.ok(machine.fatal instanceof ReopenError);
  await cluster.finish("a start", machine.start());
  await cluster.until("the copy", () => !machine.member.replica.conditions.has("rebuilding"));
}

async function assertServes(cluster: Cluster, machine: Machine): Promise<void> {
  await cluster.until("it serves", () => !isOut(machine));
  await cluster.put(machine, "back", "1");
  assert.equal(new Set(await cluster.hashes()).size, 1);
  assert.equal(machine.member.replica.lessor.size, (await cluster.leader()).member.replica.lessor.size);
}

test("a leader that runs out of memory hands over, refuses its clients, and fails no write of the others", async () => {
  const { cluster, small, a, b } = await three();
  await lead(cluster, small);
  const watch = small.open("/etcdserverpb.Watch/Watch", {}, () => {})!.call;
  for (let id = 1; id <= 100; id++) {
    await grantAll(cluster, a, id, id);
    await cluster.put(b, `key/${id}`, "");
    await cluster.pass(50);
  }
  assert.notEqual(await cluster.leader(), small);
  assert.equal(logged(cluster, "alarm"), 0);
  assert.ok(used(small) >= 1.5 && used(small) < 1.6, `it has stopped at ${used(small)}`);
  assert.equal(watch.error, OUT_OF_MEMORY);
  const serializable = encodeRangeRequest({ ...rangeRequest("pod"), serializable: true });
  assert.equal(small.call("/etcdserverpb.KV/Range", serializable, () => {})!.error, OUT_OF_MEMORY);
  assert.equal(small.call("/etcdserverpb.KV/Put", NEW_KEY, () => {})!.error, OUT_OF_MEMORY);
  const clientV3 = { metadata: { "client-api-version": "3.7" } };
  assert.equal(small.call("/etcdserverpb.KV/Put", NEW_KEY, () => {}, clientV3)!.error, NO_CONNECTION);
  const status = await cluster.call(small, "Maintenance/Status", NOTHING, decodeStatusResponse);
  assert.match(status.errors.join(), /^this member is out of memory, and needs a memory limit of \d+ MiB$/);
  assert.equal(logged(cluster, "is out of memory and serves no clients"), 1);
  await restart(cluster, small, LARGE);
  await assertServes(cluster, small);
});

test("a member that is out of memory still forms a quorum, and raises the alarm only while a voter stays away", async () => {
  const { cluster, small, a, b } = await overfilled();
  a.kill();
  assert.equal(await cluster.leader(), b);
  await cluster.put(b, "first", "");
  await cluster.until("the alarm", () => alarmsOf(b).stopsGrowth, 30_000);
  assert.equal(await cluster.errorOf(b, "KV/Put", NEW_KEY), errors.noSpace);
  await cluster.put(b, "pod", "updates still succeed");
  assert.ok(used(small) < 1.6);
  await cluster.finish("a start", a.start());
  await cluster.until("the end of the alarm", () => alarmsOf(b).get(0).length === 0);
  await cluster.put(b, "new", "");
});

test("a member that is out of memory leads for a moment if it has the only log that can win", async () => {
  const { cluster, small, a, b } = await overfilled();
  b.kill();
  await cluster.put(a, "pod", "only two have this");
  a.kill();
  await cluster.finish("a start", b.start());
  await cluster.until("the other member leads", () => b.leadsTerm > 0);
  assert.equal(await cluster.get(b, "pod"), "only two have this");
  assert.ok(used(small) < 1.6);
});

test("a transfer of leadership to a member that is out of memory goes to another member", async () => {
  const { cluster, small, a, b } = await overfilled();
  const term = a.leadsTerm;
  a.member.replica.engine.transferLeader(small.id);
  await cluster.until("the other member leads", () => b.leadsTerm > 0, 500);
  assert.equal(b.leadsTerm, term + 1);
});

test("a member that is cut off while it is out of memory does not return with an alarm", async () => {
  const { cluster, small, a, b } = await three();
  await grantAll(cluster, a, 1, 25);
  await cluster.until("it is out", () => isOut(small));
  for (const each of [a, b]) each.pause();
  await cluster.pass(30_000);
  for (const each of [a, b]) each.resume();
  await cluster.pass(10_000);
  assert.equal(logged(cluster, "alarm"), 0);
});

test("a member that starts above its quota asks first, and returns when the log frees memory", async () => {
  const { cluster, small, a } = await three();
  await restart(cluster, small, LARGE);
  await grantAll(cluster, a, 1, 25);
  await cluster.pass(200);
  await restart(cluster, small, SMALL);
  assert.ok(used(small) > 1.15);
  await cluster.pass(10_000);
  assert.ok(isOut(small));
  assert.equal(logged(cluster, "alarm"), 0);
  await revokeAll(cluster, a, 1, 10);
  await assertServes(cluster, small);
});

for (const leases of [25, 40])
  test(`an alarm from before is cleared when a quorum has room, with ${leases / 20} quotas of data`, async () => {
    const { cluster, small, a, b } = await three();
    await restart(cluster, small, LARGE);
    await grantAll(cluster, a, 1, leases);
    await cluster.pass(200);
    b.kill();
    await restart(cluster, small, SMALL);
    await cluster.until("the alarm", () => alarmsOf(a).get(0).length > 0);
    await restart(cluster, b, LARGE);
    await restart(cluster, small, SMALL);
    await cluster.until("the end of the alarm", () => alarmsOf(a).get(0).length === 0);
    await cluster.put(a, "new", "");
  });

test("a member that has stopped applying returns by a snapshot once the data fits", async () => {
  const { cluster, small, a } = await overfilled();
  await revokeAll(cluster, a, 1, 81);
  await cluster.pass(30_000);
  assert.ok(isOut(small), "19 leases leave it no room");
  await revokeAll(cluster, a, 82, 90);
  await reopened(cluster, small);
  await assertServes(cluster, small);
  assert.equal(logged(cluster, "damaged"), 0);
  const setAside = `${setAsidePath(small.memberOptions, 1)}/member/cairn`;
  assert.deepEqual(await small.disk.attach().list(setAside), []);
});

test("the log of a member that has stopped applying grows only by the quota", async () => {
  const { cluster, small, a } = await overfilled({ quotaBytes: 500_000 });
  for (let n = 0; n < 100; n++) {
    await cluster.put(a, "pod", "x".repeat(20_000));
    const revision = a.member.replica.store.currentRevision;
    await cluster.errorOf(a, "KV/Compact", encodeCompactionRequest({ revision, physical: true }));
    await cluster.pass(250);
  }
  const { log, engine } = small.member.replica;
  const bytes = log.raft.bytesAfter(engine.appliedIndex);
  assert.ok(bytes < 750_000, `${bytes} bytes`);
  assert.equal(logged(cluster, `${small.memberOptions.name} receiving database snapshot`), 0);
  assert.ok(logged(cluster, `${small.memberOptions.name} saved snapshot to disk`) <= 1);
  await revokeAll(cluster, a, 1, 90);
  await reopened(cluster, small);
  await assertServes(cluster, small);
});

test("a snapshot that does not fit is refused, and is not sent again and again", async () => {
  const { cluster, small, a } = await three();
  small.kill();
  await grantAll(cluster, a, 1, 100);
  await cluster.finish("a checkpoint", a.member.housekeeping.reclaimNow());
  await restart(cluster, small, SMALL);
  await cluster.pass(30_000);
  assert.ok(isOut(small) && used(small) < 1);
  const refusals = logged(cluster, "failed to save incoming database snapshot");
  await cluster.pass(30_000);
  assert.equal(logged(cluster, "failed to save incoming database snapshot"), refusals);
  await revokeAll(cluster, a, 1, 90);
  await assertServes(cluster, small);
});

test("a member that has stopped applying follows a leader that has joined since", async () => {
  // The strict check would not add a voter in reliance on the small member.
  const { cluster, small, a, b } = await overfilled({ strictReconfigCheck: false });
  await cluster.pass(6000);
  const url = "http://joined:2380";
  const add = encodeMemberAddRequest({ peerUrls: [url], isLearner: false });
  const { member } = await cluster.call(a, "Cluster/MemberAdd", add, decodeMemberAddResponse);
  const { clusterId } = a.member.replica.membership;
  const members = a.member.replica.membership.members();
  const joined = await cluster.join("joined", url, {
    kind: "join",
    clusterId,
    localId: memberId(member!.id),
    members,
  });
  await cluster.pass(6000);
  assert.equal(
    await cluster.errorOf(a, "Cluster/MemberRemove", encodeMemberRemoveRequest({ id: b.id })),
    undefined,
  );
  await cluster.pass(30_000);
  assert.equal(logged(cluster, "alarm"), 0, "the removed member does not count as absent");
  a.kill();
  assert.equal(await cluster.leader([small, joined]), joined);
  await cluster.put(joined, "pod", "acknowledged by the small member");
});

test("with equal limits a flood ends in NOSPACE with a working quorum, also when the leader is killed then", async () => {
  const { cluster, a } = await three(SMALL);
  let id = 1;
  while ((await grant(cluster, a, id)) === undefined) assert.ok(id++ < 30);
  assert.equal(await cluster.errorOf(a, "KV/Put", NEW_KEY), errors.noSpace);
  a.kill();
  const leader = await cluster.leader();
  await cluster.pass(20_000);
  for (const machine of others(cluster, a)) {
    assert.equal(await cluster.errorOf(machine, "KV/Put", NEW_KEY), errors.noSpace);
    assert.equal(await cluster.get(machine, "pod"), "");
  }
  await cluster.finish("a start", a.start());
  await revokeAll(cluster, leader, 1, 10);
  await cluster.until("the end of the alarm", () => alarmsOf(leader).get(0).length === 0);
  await cluster.put(leader, "new", "");
  assert.equal(logged(cluster, "out of memory"), 0);
});

test("with equal limits the alarm does not wait for a member that hangs", async () => {
  const { cluster, a, b } = await three(SMALL);
  b.pause();
  await grantAll(cluster, a, 1, 20);
  assert.equal(await cluster.errorOf(a, "KV/Put", NEW_KEY), errors.noSpace);
});

test("members that all start far above equal limits keep applying, so that deletes end the alarm", async () => {
  const { cluster, small, a } = await three();
  await restart(cluster, small, LARGE);
  await grantAll(cluster, a, 1, 50);
  for (const machine of cluster.machines) machine.kill();
  for (const machine of cluster.machines) await restart(cluster, machine, SMALL);
  await cluster.until("the alarm", () => cluster.machines.every((each) => alarmsOf(each).stopsWrites));
  await revokeAll(cluster, small, 1, 40);
  await cluster.until("the end of the alarm", () =>
    cluster.machines.every((each) => alarmsOf(each).get(0).length === 0),
  );
  await assertServes(cluster, small);
});

test("when the others run out of room too, the alarm stops growth and the small member stays within its limit", async () => {
  const { cluster, small, a } = await three({ ...SMALL, heapLimitBytes: 5 * SMALL.heapLimitBytes });
  await grantAll(cluster, a, 1, 70);
  await cluster.pass(5000);
  await cluster.put(a, "first", "");
  await grantAll(cluster, a, 71, 85);
  await cluster.until("the alarm", () => alarmsOf(a).stopsGrowth);
  await cluster.pass(10_000);
  assert.ok(isOut(small) && used(small) < 2.1, `${used(small)}`);
  await cluster.put(a, "pod", "updates still succeed");
  await revokeAll(cluster, a, 1, 30);
  await cluster.until("the end of the alarm", () => alarmsOf(a).get(0).length === 0);
});

for (const leases of [25, 100])
  test(`a restart with ${leases} leases, while another member is down, raises no alarm that it would not have raised`, async () => {
    const { cluster, small, a, b } = await three();
    await grantAll(cluster, a, 1, leases);
    await cluster.until("it is out of memory", () => isOut(small));
    b.kill();
    await restart(cluster, small, SMALL);
    await cluster.pass(6000);
    assert.deepEqual([isOut(small), alarmsOf(a).get(0)], [true, []]);
    await cluster.pass(30_000);
    await cluster.put(a, "pod", "updates still succeed");
  });

test("a member that is out of memory raises no alarm for a voter that only the leader reaches", async () => {
  const { cluster, small, b } = await overfilled();
  cluster.network.cut(b.id, small.id);
  await cluster.pass(30_000);
  assert.equal(logged(cluster, "alarm raised"), 0);
});
