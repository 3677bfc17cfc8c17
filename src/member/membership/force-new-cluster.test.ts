// Goal: --force-new-cluster turns one member's data into a working cluster and keeps everything that the
// cluster may have acknowledged. Method: real members on simulated disks; two of three never come back.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { putRequest } from "../../sim/client.ts";
import type { Machine } from "../../sim/machine.ts";
import { raftOf } from "../../sim/raft-of.ts";
import { type Cluster, others, started } from "../../sim/testing/cluster.ts";
import {
  decodeMemberAddResponse,
  decodeMemberRemoveResponse,
  encodeLeaseGrantRequest,
  encodeMemberAddRequest,
  encodeMemberRemoveRequest,
  encodePutRequest,
} from "../../wire/generated/etcdserverpb.ts";
import type { InitialCluster } from "./initial-cluster.ts";

async function force(cluster: Cluster, machine: Machine): Promise<void> {
  machine.memberOptions = { ...machine.memberOptions, forceNewCluster: true };
  await cluster.finish("a start", machine.start());
  await cluster.leader([machine]);
}

test("the survivor of three becomes a single-member cluster with its whole log", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  for (let n = 0; n < 30; n++) await cluster.put(leader, `k${n}`, `${n}`);
  // A member that is still starting would hold the grant, and not propose it.
  await cluster.until("a ready leader", () => !leader.member.replica.conditions.has("starting"));
  for (const machine of others(cluster, leader)) machine.kill();
  leader.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("never committed", "x")), () => {});
  leader.call("/etcdserverpb.Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 7n, ttl: 600 }), () => {});
  await cluster.pass(300);
  const { clusterId } = leader.member.replica.membership;
  leader.kill();

  await force(cluster, leader);
  const { membership, engine } = leader.member.replica;
  assert.deepEqual(
    membership.members().map(({ id }) => id),
    [leader.id],
  );
  assert.equal(membership.removed.length, 2);
  assert.deepEqual(raftOf(engine).confState.voters, [leader.id]);
  assert.equal(leader.member.replica.membership.clusterId, clusterId);
  const name = leader.memberOptions.name;
  assert.ok(
    cluster.lines.includes(`${name} keeping uncommitted WAL entries that may have been acknowledged`),
  );
  assert.ok(cluster.lines.includes(`${name} forcing restart member`));
  assert.equal(await cluster.get(leader, "k29"), "29");
  assert.equal(await cluster.get(leader, "never committed"), "x");
  assert.equal(leader.member.replica.lessor.size, 1);
  await cluster.put(leader, "alone", "1");

  // A second forced start and a normal start change nothing more.
  const { length } = membership.removed;
  leader.kill();
  await force(cluster, leader);
  assert.equal(leader.member.replica.membership.removed.length, length);
  leader.kill();
  leader.memberOptions = { ...leader.memberOptions, forceNewCluster: false };
  await cluster.finish("a start", leader.start());
  await cluster.leader([leader]);
  assert.equal(await cluster.get(leader, "alone"), "1");
  assert.ok(cluster.lines.includes(`${name} restarting local member`));
});

test("a killed follower keeps the writes after the last commit index on its disk", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const survivor = others(cluster, leader)[0]!;
  for (let n = 0; n < 30; n++) await cluster.put(leader, `k${n}`, `${n}`);
  await cluster.pass(1000);
  for (const machine of cluster.machines) machine.kill();
  await force(cluster, survivor);
  assert.equal(await cluster.get(survivor, "k29"), "29");
  await cluster.put(survivor, "alone", "1");
});

test("a learner that survives has its whole log in its snapshot, and becomes the only voter", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  await cluster.pass(7000);
  const url = "http://10.0.0.9:2380";
  const request = encodeMemberAddRequest({ peerUrls: [url], isLearner: true });
  const added = await cluster.call(leader, "Cluster/MemberAdd", request, decodeMemberAddResponse);
  const join = (response: typeof added): InitialCluster => ({
    kind: "join",
    clusterId: leader.member?.replica.membership.clusterId ?? clusterId,
    localId: memberId(response.member!.id),
    members: response.members.map(({ id, peerUrls, name, isLearner }) => ({
      id: memberId(id),
      peerUrls,
      name,
      isLearner,
      clientUrls: [],
    })),
  });
  const { clusterId } = leader.member.replica.membership;
  const learner = await cluster.join("m9", url, join(added));
  await cluster.put(leader, "k", "v");
  await cluster.pass(1000);
  for (const machine of cluster.machines.slice(0, 3)) if (machine !== leader) machine.kill();
  leader.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("k", "in doubt")), () => {});
  await cluster.pass(100);
  leader.kill();
  await cluster.pass(2000);
  const hasTail = async (metadata: Record<string, string>): Promise<boolean> => {
    const call = learner.call("/etcdserverpb.Maintenance/Snapshot", EMPTY, () => {}, { metadata })!;
    await cluster.until("the snapshot", () => call.done);
    assert.equal(call.error, undefined);
    return Buffer.concat(call.messages).includes("in doubt");
  };
  assert.equal(await hasTail({}), true);
  assert.equal(
    await hasTail({ hasleader: "true" }),
    false,
    "a continuous backup gets only what is committed",
  );
  await cluster.finish("a stop", learner.stop());
  await force(cluster, learner);
  assert.deepEqual(
    learner.member.replica.membership.members().map(({ id, isLearner }) => [id, isLearner]),
    [[learner.id, false]],
  );
  assert.equal(await cluster.get(learner, "k"), "in doubt");
  await cluster.put(learner, "k", "w");
});

test("the snapshot of a paused leader that was replaced has what its successor has committed", async () => {
  // An announced entry would be in the snapshot in any case.
  const cluster = await started(3, { earlyCommit: false });
  const leader = await cluster.leader();
  const followers = others(cluster, leader);
  await cluster.put(leader, "k", "earlier");
  await cluster.pass(200);
  for (const { id } of followers) cluster.network.cut(id, leader.id);
  leader.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("k", "acknowledged")), () => {});
  await cluster.pass(50);
  leader.pause();
  assert.equal(await cluster.get(await cluster.leader(followers), "k"), "acknowledged");
  for (const machine of followers) machine.kill();
  leader.resume();
  const call = leader.call("/etcdserverpb.Maintenance/Snapshot", EMPTY, () => {})!;
  await cluster.until("the snapshot", () => call.done);
  assert.ok(leader.leadsTerm > 0);
  assert.ok(Buffer.concat(call.messages).includes("acknowledged"));
});

test("the data of a removed member is rejected with an instruction", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  await cluster.pass(7000);
  const victim = others(cluster, leader)[0]!;
  const removal = encodeMemberRemoveRequest({ id: victim.id });
  await cluster.call(leader, "Cluster/MemberRemove", removal, decodeMemberRemoveResponse);
  await cluster.until("it knows", () => victim.member.replica.membership.isRemoved(victim.id));
  await cluster.pass(500);
  await cluster.finish("a stop", victim.stop());
  victim.memberOptions = { ...victim.memberOptions, forceNewCluster: true };
  await assert.rejects(
    cluster.finish("a start", victim.start()),
    /was removed from its cluster; --force-new-cluster cannot use this data: use the flag on a member that is still in the cluster/,
  );
});

for (const removed of ["itself", "another member"])
  test(`a survivor keeps the write that follows an uncommitted removal of ${removed}`, async () => {
    // The strict check would wait for a test write, and never propose the removal.
    const cluster = await started(3, { strictReconfigCheck: false });
    const leader = await cluster.leader();
    await cluster.pass(7000);
    const [survivor, third] = others(cluster, leader) as [Machine, Machine];
    const removal = encodeMemberRemoveRequest({ id: (removed === "itself" ? survivor : third).id });
    for (const machine of [leader, third]) machine.diskMillis.flush = 5000;
    leader.call("/etcdserverpb.Cluster/MemberRemove", removal, () => {});
    await cluster.pass(50);
    leader.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("k", "v")), () => {});
    await cluster.pass(50);
    const { log, engine } = survivor.member.replica;
    assert.equal(log.raft.lastIndex(), engine.committedIndex + 2);
    for (const machine of cluster.machines) machine.kill();
    await force(cluster, survivor);
    assert.equal(await cluster.get(survivor, "k"), "v");
    assert.equal(survivor.member.replica.membership.members().length, 1);
  });
