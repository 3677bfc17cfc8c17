// Goal: at full quota the writes that free space still succeed on every member, new keys are rejected, and new keys are
// accepted again as soon as a compaction has freed space. Method: three real members in simulated time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryQuotaUsed } from "../../core/apply/memory-quota.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import {
  CompareResult,
  CompareTarget,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeLeaseGrantRequest,
  encodeLeaseRevokeRequest,
  encodePutRequest,
  encodeTxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { deleteRequest, op, putRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";

const QUOTA_BYTES = 1_000_000;
const NO_SPACE = "etcdserver: mvcc: database space exceeded";
const LARGE = "x".repeat(20_000);
const POD = "p".repeat(2000);

/** The error of a call, or undefined when it succeeded. */
async function errorOf(
  cluster: Cluster,
  machine: Machine,
  method: string,
  request: Uint8Array,
): Promise<string | undefined> {
  return (await cluster.errorOf(machine, method, request))?.message;
}

function put(cluster: Cluster, machine: Machine, key: string, value: string): Promise<string | undefined> {
  return errorOf(cluster, machine, "KV/Put", encodePutRequest(putRequest(key, value)));
}

/** An update as kube-apiserver writes it: only if the key has not changed since it was read. */
function update(cluster: Cluster, machine: Machine, key: string, value: string): Promise<string | undefined> {
  const { store } = machine.member.replica;
  const bytes = Buffer.from(key);
  const modRevision = store.mainOf(store.find(bytes, store.currentRevision));
  const request = encodeTxnRequest({
    compare: [
      {
        key: bytes,
        rangeEnd: new Uint8Array(0),
        target: CompareTarget.MOD,
        result: CompareResult.EQUAL,
        targetUnion: { case: "modRevision", value: modRevision },
      },
    ],
    success: [{ request: { case: "requestPut", value: putRequest(key, value) } }],
    failure: [],
  });
  return errorOf(cluster, machine, "KV/Txn", request);
}

const stopsGrowth = ({ member }: Machine): boolean => member.replica.applyContext.alarms.stopsGrowth;

async function full(): Promise<Cluster> {
  const cluster = await started(3, { quotaBytes: QUOTA_BYTES });
  const leader = await cluster.leader();
  for (const key of ["pod", "small"]) await cluster.put(leader, key, POD);
  let error: string | undefined;
  for (let n = 0; error === undefined; n++)
    error = await put(cluster, cluster.machines[n % 3]!, `filler/${n}`, LARGE);
  assert.equal(error, NO_SPACE);
  await cluster.until("all members know of it", () => cluster.machines.every(stopsGrowth));
  return cluster;
}

test("at full quota updates, leases and deletions succeed on every member, and new keys are rejected", async () => {
  const cluster = await full();
  for (const machine of cluster.machines) {
    assert.equal(await put(cluster, machine, "new", ""), NO_SPACE);
    assert.equal(await put(cluster, machine, "pod", POD + LARGE), NO_SPACE, "an update that grows");
    assert.equal(await update(cluster, machine, "pod", `${POD}${machine.id}`), undefined);
    assert.equal(await put(cluster, machine, "pod", POD), undefined);
    const lease = encodeLeaseGrantRequest({ id: 0n, ttl: 60 });
    assert.equal(await errorOf(cluster, machine, "Lease/LeaseGrant", lease), undefined);
  }
  const [updates, creates] = [[op.put(putRequest("pod", POD))], [op.put(putRequest("new", ""))]];
  for (const branches of [
    { success: creates, failure: updates },
    { success: updates, failure: creates },
  ]) {
    const txn = encodeTxnRequest({ compare: [], ...branches });
    assert.equal(
      await errorOf(cluster, cluster.machines[0]!, "KV/Txn", txn),
      NO_SPACE,
      "either branch counts",
    );
  }
  const remove = encodeDeleteRangeRequest(deleteRequest("pod", ""));
  assert.equal(await errorOf(cluster, cluster.machines[0]!, "KV/DeleteRange", remove), undefined);
  assert.equal(await put(cluster, cluster.machines[0]!, "pod", POD), NO_SPACE, "it would be a new key");
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("new keys are accepted on every member as soon as a compaction has freed space", async () => {
  const cluster = await full();
  const [first] = cluster.machines as [Machine];
  const remove = encodeDeleteRangeRequest(deleteRequest("filler/1", "filler/4"));
  assert.equal(await errorOf(cluster, first, "KV/DeleteRange", remove), undefined);
  const revision = first.member.replica.store.currentRevision;
  const compact = encodeCompactionRequest({ revision, physical: true });
  assert.equal(await errorOf(cluster, first, "KV/Compact", compact), undefined);
  await cluster.until("the alarm is gone", () => !cluster.machines.some(stopsGrowth), 2000);
  for (const machine of cluster.machines) await cluster.put(machine, `new/${machine.id}`, POD);
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("an alarm that was lost with the leader neither delays a rejection nor rejects a write that fits", async () => {
  const cluster = await started(3, { quotaBytes: QUOTA_BYTES });
  const leader = await cluster.leader();
  const follower = cluster.machines.find((machine) => machine !== leader)!;
  const tooLarge = encodePutRequest(putRequest("new", "x".repeat(QUOTA_BYTES)));
  const send = () => follower.call("/etcdserverpb.KV/Put", tooLarge, () => {})!;
  leader.kill();
  send();
  await cluster.leader();
  assert.ok(!stopsGrowth(follower), "the alarm was lost");
  const call = send();
  await cluster.until("the response", () => call.done, 500);
  assert.equal(call.error?.message, NO_SPACE);
  assert.equal(await put(cluster, follower, "new", POD), undefined);
});

test("the reserve for updates is limited, and large updates leave space for the smallest", async () => {
  const cluster = await full();
  const [machine] = cluster.machines as [Machine];
  let error: string | undefined;
  let updates = 0;
  for (; error === undefined; updates++) error = await update(cluster, machine, "pod", POD);
  assert.equal(error, NO_SPACE);
  assert.ok(updates > 10, `${updates} updates`);
  assert.equal(await update(cluster, machine, "small", "1"), undefined);
  assert.ok(databaseBytes(machine.member.replica) < 1.1 * QUOTA_BYTES);
});

test("a member that restarts, and one that gets a snapshot, still reject new keys and have the same data", async () => {
  const cluster = await full();
  const leader = await cluster.leader();
  const [stopped, behind] = others(cluster, leader) as [Machine, Machine];
  await cluster.finish("a stop", stopped.stop());
  await cluster.finish("a start", stopped.start());
  await cluster.leader();
  assert.ok(stopsGrowth(stopped), "it is in the checkpoint");
  behind.kill();
  for (let n = 0; n < 30; n++) assert.equal(await update(cluster, leader, "pod", ""), undefined);
  await cluster.finish("a checkpoint", leader.member.housekeeping.reclaimNow());
  await cluster.finish("a start", behind.start());
  assert.equal(new Set(await cluster.hashes()).size, 1);
  assert.equal(await put(cluster, behind, "new", ""), NO_SPACE);
});

test("at full quota kube-apiserver can create the key that it needs for its first compaction", async () => {
  const cluster = await full();
  assert.equal(await put(cluster, cluster.machines[0]!, "compact_rev_key", "0"), undefined);
});

test("a follower that runs short of memory while no quorum reports room stops growth, then all writes, until memory is freed", async () => {
  const cluster = await started(3);
  const leader = await cluster.leader();
  const [small] = others(cluster, leader) as [Machine];
  await cluster.put(leader, "pod", POD);
  await cluster.finish("a stop", small.stop());
  // A quarter of this heap holds 20 leases.
  small.memberOptions = { ...small.memberOptions, memory: { limitBytes: 2 ** 30, heapLimitBytes: 32_000 } };
  await cluster.finish("a start", small.start());
  const grant = (id: bigint) =>
    errorOf(cluster, leader, "Lease/LeaseGrant", encodeLeaseGrantRequest({ id, ttl: 600 }));
  for (let id = 1n; id <= 20n; id++) assert.equal(await grant(id), undefined);
  await cluster.until("the alarm", () => cluster.machines.every(stopsGrowth));
  assert.equal(await put(cluster, leader, "new", ""), NO_SPACE);
  assert.equal(await put(cluster, small, "pod", POD), undefined);
  for (let id = 21n; id <= 23n; id++) assert.equal(await grant(id), undefined);
  const { alarms } = leader.member.replica.applyContext;
  await cluster.until("the end of all writes", () => alarms.stopsWrites);
  assert.equal(await grant(24n), NO_SPACE);
  for (let id = 1n; id <= 5n; id++)
    await errorOf(cluster, leader, "Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id }));
  await cluster.until("the end of the alarm", () => alarms.get(0).length === 0);
  await cluster.put(leader, "new", "");
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

/** Its memory quota is the smallest, 16 MiB. */
const LOW_LIMIT = { limitBytes: 2 ** 27, heapLimitBytes: 2 ** 30 };
const QUOTA_KEYS = 64;

/** Puts keys that take this many memory quotas, and returns false at the first refusal. */
async function putLongKeys(cluster: Cluster, prefix: string, quotas: number): Promise<boolean> {
  const leader = await cluster.leader();
  for (let n = 0; n < quotas * QUOTA_KEYS; n++)
    if (
      (await put(cluster, leader, `${prefix}${n}`.padEnd(2 ** 24 / QUOTA_KEYS - 100, "k"), "")) !== undefined
    )
      return false;
  return true;
}

for (const [members, deleted, left, canEnd] of [
  [1, 1.4, 0, true],
  [1, 3, 0, true],
  [1, 1, 0.7, true],
  [1, 1, 1.3, false],
  [3, 1.6, 0, true],
] as const)
  test(`under a lowered memory limit in a cluster of ${members}, deleting ${deleted} quotas of keys beside ${left} and compacting ${canEnd ? "ends" : "leaves"} the alarm`, async () => {
    const cluster = await started(members);
    assert.ok((await putLongKeys(cluster, "live/", left)) && (await putLongKeys(cluster, "old/", deleted)));
    for (const machine of cluster.machines) machine.kill();
    for (const machine of cluster.machines)
      machine.memberOptions = { ...machine.memberOptions, memory: LOW_LIMIT };
    await cluster.start();
    const leader = await cluster.leader();
    const { replica } = leader.member;
    const { alarms } = replica.applyContext;
    const compact = async (): Promise<void> => {
      const request = encodeCompactionRequest({ revision: replica.store.currentRevision, physical: true });
      assert.equal(await errorOf(cluster, leader, "KV/Compact", request), undefined);
      await cluster.pass(5000);
    };
    await cluster.until("the end of all writes", () => alarms.stopsWrites);
    const all = encodeDeleteRangeRequest({ ...deleteRequest("old/"), rangeEnd: Buffer.from("old0") });
    assert.equal(await errorOf(cluster, leader, "KV/DeleteRange", all), undefined);
    await compact();
    assert.equal(replica.store.keptTombstones.count, Math.ceil(deleted * QUOTA_KEYS), "a watch needs them");
    assert.equal(alarms.get(0).length === 0, canEnd);
    if (!canEnd) return;
    for (const machine of cluster.machines) await cluster.put(machine, "new", "");

    // The tombstones are still in memory, so the index must not grow by another whole quota.
    const held = memoryQuotaUsed(replica);
    assert.ok(!(await putLongKeys(cluster, "more/", 1)));
    assert.ok(memoryQuotaUsed(replica) < held + 0.35);
    const more = encodeDeleteRangeRequest({ ...deleteRequest("more/"), rangeEnd: Buffer.from("more0") });
    assert.equal(await errorOf(cluster, leader, "KV/DeleteRange", more), undefined);
    await compact();
    assert.deepEqual(alarms.get(0), []);
    assert.equal(new Set(await cluster.hashes()).size, 1);
  });
