// Goal: a pause costs no leader and no lease, and a leadership transfer loses no request. Method: simulated members
// that are paused, or hand over while requests arrive at every moment of the transfer.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LeaseId } from "../../base/brand.ts";
import { stalledMillis } from "../../member/health/problems.ts";
import { proposeMemberChange } from "../../member/membership/member-change.ts";
import type { LocalCall } from "../../service/local-call.ts";
import {
  decodeLeaseGrantResponse,
  encodeLeaseGrantRequest,
  encodeLeaseTimeToLiveRequest,
  encodePutRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { putRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";
import { beginGet, beginPut } from "../testing/replicas.ts";

const LEASE = 7n as LeaseId;

async function withLease(ttl: number): Promise<{ cluster: Cluster; leader: Machine }> {
  const cluster = await started();
  const leader = await cluster.leader();
  const request = encodeLeaseGrantRequest({ id: LEASE, ttl });
  await cluster.call(leader, "Lease/LeaseGrant", request, decodeLeaseGrantResponse);
  return { cluster, leader };
}

async function pauseFor(cluster: Cluster, machines: readonly Machine[], millis: number): Promise<void> {
  for (const machine of machines) machine.pause();
  await cluster.pass(millis);
  for (const machine of machines) machine.resume();
}

test("a pause of all members costs no election, and is counted neither for leases nor for the disk", async () => {
  const { cluster, leader } = await withLease(5);
  const { replica } = leader.member;
  const { term } = replica.engine;
  leader.diskMillis.flush = 10_200;
  await cluster.put(leader, "k", "before");
  leader.diskMillis.flush = 0;
  await pauseFor(cluster, cluster.machines, 10_000);
  assert.equal(stalledMillis(replica), 0);
  await cluster.put(leader, "k", "after");
  await cluster.pass(4000);
  assert.deepEqual([replica.engine.isLeader, replica.engine.term], [true, term]);
  assert.ok(replica.lessor.lookup(LEASE) !== undefined);
  await cluster.until("the lease expires", () => replica.lessor.lookup(LEASE) === undefined, 2000);
});

test("a write that a deposed leader reads before its tick goes to the new leader", async () => {
  const { cluster, leader } = await withLease(60);
  leader.pause();
  // It hears of the new term only later.
  cluster.network.partition([[leader.id], others(cluster, leader).map(({ id }) => id)]);
  const next = await cluster.leader(others(cluster, leader));
  let call: LocalCall | undefined;
  leader.arrive(() => {
    call = beginPut(leader, "k", "v");
  });
  const { engine, log } = leader.member.replica;
  await cluster.pass(1000);
  const last = log.raft.lastIndex();
  leader.resume();
  await cluster.pass(300);
  assert.deepEqual([engine.isLeader, log.raft.lastIndex()], [true, last]);
  cluster.network.heal();
  await cluster.until("a response", () => call?.done === true);
  assert.deepEqual([call!.error, await cluster.get(next, "k")], [undefined, "v"]);
});

test("an isolated leader that keeps pausing proposes nothing, renews no lease, and steps down", async () => {
  const { cluster, leader } = await withLease(60);
  const { engine, log } = leader.member.replica;
  await cluster.pass(100);
  cluster.network.partition([[leader.id], others(cluster, leader).map(({ id }) => id)]);
  await cluster.pass(10);
  const last = log.raft.lastIndex();
  for (let pauses = 0; engine.isLeader; pauses++) {
    assert.ok(pauses < 5);
    await pauseFor(cluster, [leader], 1500);
    beginPut(leader, "k", "v");
    await cluster.pass(110);
    assert.deepEqual([engine.isActive && engine.isLeader, log.raft.lastIndex()], [false, last]);
  }
});

test("transfers fail no write, read or lease request, at whichever moment it arrives", async () => {
  const { cluster } = await withLease(60);
  for (const { diskMillis } of cluster.machines) diskMillis.flush = 1;
  const put = encodePutRequest(putRequest("k", "v"));
  const timeToLive = encodeLeaseTimeToLiveRequest({ id: LEASE, keys: false });
  const calls: LocalCall[] = [];
  for (let round = 0; round < 4; round++) {
    const leader = await cluster.leader();
    const to = others(cluster, leader)[round % 2]!;
    for (let step = 0; step < 30; step++) {
      if (step === 3) leader.member.replica.engine.transferLeader(to.id);
      for (const machine of cluster.machines)
        calls.push(
          beginGet(machine, "k"),
          machine.call("/etcdserverpb.KV/Put", put, () => {}, { metadata: { hasleader: "true" } })!,
          machine.call("/etcdserverpb.Lease/LeaseTimeToLive", timeToLive, () => {})!,
        );
      await cluster.pass(0.7);
    }
    await cluster.until("all responses", () => calls.every(({ done }) => done), 300);
    assert.equal(await cluster.leader(), to);
  }
  assert.deepEqual(
    calls.flatMap(({ error }) => error?.message ?? []),
    [],
  );
});

test("the removal of a leader is not lost when its successor has entries left to apply", async () => {
  const { cluster, leader } = await withLease(60);
  const [follower, third] = others(cluster, leader) as [Machine, Machine];
  // The successor learns that the last write is committed only in its own term.
  for (const { diskMillis } of cluster.machines) diskMillis.flush = 20;
  beginPut(leader, "k", "v");
  let isRemoved = false;
  const changed = (): void => {
    isRemoved = true;
  };
  third.diskMillis.flush = 40;
  leader.diskMillis.flush = 400;
  proposeMemberChange(
    follower.member.replica,
    { kind: "remove", id: leader.id },
    { changed, failed: () => {} },
  );
  await cluster.until("the removal is applied", () => isRemoved, 3000);
});
