// Goal: the jobs of a member follow its role: only the leader times leases, and only a removed member leaves. Method: three
// simulated members, one transfer and one removal.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LeaseId } from "../base/brand.ts";
import type { Machine } from "../sim/machine.ts";
import { others, started } from "../sim/testing/cluster.ts";
import {
  decodeLeaseTimeToLiveResponse,
  encodeLeaseGrantRequest,
  encodeLeaseTimeToLiveRequest,
} from "../wire/generated/etcdserverpb.ts";
import { proposeMemberChange } from "./membership/member-change.ts";

const LEASE = 7n as LeaseId;

test("leases are timed by the current leader alone, whichever member is asked, and only a removed member exits", async () => {
  const cluster = await started(3, { leaseCheckpoint: true });
  const old = await cluster.leader();
  const [next, third] = others(cluster, old) as [Machine, Machine];
  await cluster.errorOf(old, "Lease/LeaseGrant", encodeLeaseGrantRequest({ id: LEASE, ttl: 400 }));
  await cluster.pass(100);
  // The old leader misses the election, so it is never without a leader.
  cluster.network.cut(next.id, old.id);
  old.member.replica.engine.transferLeader(next.id);
  await cluster.until("the election", () => next.leadsTerm > 0);
  cluster.network.heal();
  await cluster.pass(3500);
  assert.deepEqual(
    [old, next, third].map(({ member }) => member.replica.lessor.isPrimary),
    [false, true, false],
  );
  assert.ok(Number.isFinite(next.member.replica.lessor.lookup(LEASE)!.checkpointAt));
  const renew = (id: LeaseId) =>
    new Promise((renewed, failed) => old.member.leases.forward(id, { renewed, failed, notPrimary: failed }));
  const timeToLive = async (id: bigint) => {
    const request = encodeLeaseTimeToLiveRequest({ id, keys: false });
    return (await cluster.call(third, "Lease/LeaseTimeToLive", request, decodeLeaseTimeToLiveResponse)).ttl;
  };
  assert.deepEqual([await timeToLive(LEASE), await timeToLive(8n)], [397, -1]);
  assert.deepEqual(
    await cluster.finish("renewals", Promise.all([renew(LEASE), renew(8n as LeaseId)])),
    [400, 0],
  );
  assert.ok((await timeToLive(LEASE)) >= 399);
  proposeMemberChange(
    next.member.replica,
    { kind: "remove", id: third.id },
    { changed() {}, failed: assert.ifError },
  );
  await cluster.pass(1500);
  assert.deepEqual([old.on, next.on, third.on], [true, true, false]);
});
