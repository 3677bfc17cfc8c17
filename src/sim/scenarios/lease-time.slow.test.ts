// Goal: leases keep real time under a leader that runs in bursts or hands over. Method: simulated members; the life of
// a lease is compared with the time at which its last successful renewal was sent.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LeaseId } from "../../base/brand.ts";
import { MemberPeerService } from "../../member/open/peer-service.ts";
import { sleep } from "../../ports/clock.ts";
import {
  decodeLeaseGrantResponse,
  encodeLeaseGrantRequest,
  encodeLeaseRevokeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";
import { beginPut } from "../testing/replicas.ts";

const LEASE = 7n as LeaseId;

const leaseOn = ({ member }: Machine) => member.replica.lessor.lookup(LEASE);

function grant(cluster: Cluster, at: Machine, ttl: number): Promise<unknown> {
  return cluster.call(
    at,
    "Lease/LeaseGrant",
    encodeLeaseGrantRequest({ id: LEASE, ttl }),
    decodeLeaseGrantResponse,
  );
}

async function withLease(ttl: number): Promise<{ cluster: Cluster; leader: Machine; follower: Machine }> {
  const cluster = await started();
  const leader = await cluster.leader();
  const follower = others(cluster, leader)[0]!;
  await grant(cluster, follower, ttl);
  return { cluster, leader, follower };
}

/** Runs the machine in bursts for the rest of the test. */
async function stutter(
  machine: Machine,
  stopped: number,
  running: number,
  onResumed = () => {},
): Promise<void> {
  for (;;) {
    machine.pause();
    await sleep(machine.clock, stopped);
    machine.resume();
    onResumed();
    await sleep(machine.clock, running);
  }
}

/** Returns the time at which the lease is gone. */
async function expiry(cluster: Cluster, machine: Machine, millis: number): Promise<number> {
  await cluster.until("the lease expires", () => leaseOn(machine) === undefined, millis);
  return cluster.clock.now();
}

/** Freezes the leader's disk, and fills its log until it no longer applies entries. */
async function overrun(cluster: Cluster, leader: Machine, through: Machine): Promise<void> {
  leader.diskMillis.flush = 600_000;
  for (let n = 0; n < 40; n++) await cluster.put(through, "large", "v".repeat(4096));
}

for (const stopped of [170, 240, 450])
  test(`an isolated leader that stops for ${stopped} ms at a time renews no lease beyond its deletion`, async () => {
    const { cluster, leader, follower } = await withLease(5);
    let renewedAt = 0;
    void stutter(leader, stopped, 30, () => {
      const sentAt = cluster.clock.now();
      const renewed = (ttl: number): void => {
        if (ttl > 0) renewedAt = Math.max(renewedAt, sentAt);
      };
      leader.member.leases.renewed(LEASE).then(renewed, () => {});
    });
    await cluster.pass(1000);
    cluster.network.partition([[leader.id], others(cluster, leader).map(({ id }) => id)]);
    assert.ok((await expiry(cluster, follower, 12_000)) >= renewedAt + 5000 && renewedAt > 0);
  });

for (const roundTrip of [1, 300])
  test(`an abandoned lease expires under a leader that runs in bursts, ${roundTrip} ms from its only follower`, async () => {
    const { cluster, leader, follower } = await withLease(5);
    Object.assign(cluster.network.conditions, { delayMin: roundTrip / 2, delayMax: roundTrip / 2 });
    others(cluster, leader)[1]!.kill();
    void stutter(leader, 700, 100);
    await expiry(cluster, follower, 13_000);
  });

test("automatic transfers neither prolong nor shorten an abandoned lease, and leave no checkpoint", async () => {
  const { cluster, follower } = await withLease(60);
  const began = cluster.clock.now();
  for (let round = 0; round < 4; round++) {
    const leader = await cluster.leader();
    leader.diskMillis.flush = 6000;
    beginPut(leader, "k", "v");
    await cluster.until("it hands over", () => leader.leadsTerm === 0);
    leader.diskMillis.flush = 0;
    await cluster.pass(6000);
    assert.equal(leaseOn(follower)!.remainingTtl, 0);
  }
  const lived = (await expiry(cluster, follower, 60_000)) - began;
  // Each transfer rounds up to a second.
  assert.ok(lived >= 60_000 && lived < 65_000, `${lived} ms`);
});

test("a second transfer passes the TTLs on although its leader has never reached one member", async () => {
  const cluster = await started(5);
  const first = await cluster.leader();
  await grant(cluster, first, 30);
  await cluster.pass(100);
  const end = cluster.clock.now() + 35_000;
  others(cluster, first)[0]!.kill();
  for (let round = 0; round < 2; round++) {
    const leader = await cluster.leader();
    leader.diskMillis.flush = 6000;
    beginPut(leader, "k", "v");
    await cluster.until("it hands over", () => leader.leadsTerm === 0);
    leader.diskMillis.flush = 0;
    await cluster.pass(6000);
  }
  await expiry(cluster, first, end - cluster.clock.now());
});

test("a transfer from a leader that runs in bursts does not add its stalls to a long lease", async () => {
  const { cluster, leader, follower } = await withLease(30);
  void stutter(leader, 250, 30);
  await expiry(cluster, follower, 32_600);
  assert.equal(leader.leadsTerm, 0);
});

test("a renewal that follows the checkpoint of a transfer is not overridden by it", async () => {
  const { cluster, leader, follower } = await withLease(60);
  await cluster.pass(30_000);
  const sentAt = cluster.clock.now();
  leader.member.leases.beforeTransfer();
  leader.member.replica.engine.transferLeader(follower.id);
  const renewal = new Promise((renewed, failed) =>
    leader.member.leases.forward(LEASE, { renewed, failed, notPrimary: failed }),
  );
  assert.equal(await cluster.finish("the renewal", renewal), 60);
  assert.ok((await expiry(cluster, follower, 70_000)) >= sentAt + 60_000);
});

test("the checkpoint of a leader that is behind does not shorten a newer lease with the same id", async () => {
  const { cluster, leader, follower } = await withLease(10);
  await overrun(cluster, leader, follower);
  await cluster.errorOf(follower, "Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id: LEASE }));
  const sentAt = cluster.clock.now();
  await grant(cluster, follower, 30);
  assert.ok((await expiry(cluster, follower, 40_000)) >= sentAt + 30_000);
});

test("no checkpoint is written beside etcd, which would never remove it", async (t) => {
  t.mock.getter(MemberPeerService.prototype, "traits", () => undefined);
  const { cluster, leader, follower } = await withLease(60);
  const checkpoint = t.mock.method(follower.member.replica.lessor, "checkpoint");
  await overrun(cluster, leader, follower);
  await cluster.leader(others(cluster, leader));
  await cluster.pass(1000);
  assert.equal(checkpoint.mock.callCount(), 0);
});

for (const [stopped, running] of [
  [700, 400],
  [400, 200],
] as const)
  test(`stalls of ${stopped} ms that follow the leader move it rarely, and keep no lease alive`, async () => {
    const { cluster, leader, follower } = await withLease(8);
    const [term, began] = [leader.leadsTerm, cluster.clock.now()];
    while (cluster.clock.now() < began + 18_000) {
      const current = await cluster.leader();
      current.pause();
      await cluster.pass(stopped);
      current.resume();
      await cluster.pass(running);
    }
    assert.deepEqual([leaseOn(follower), (await cluster.leader()).leadsTerm - term], [undefined, 1]);
  });
