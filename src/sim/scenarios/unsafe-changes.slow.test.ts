// Goal: no membership change relies on a member that is down, stalled or silent, and a change that can do without it
// succeeds. Method: a member of an idle simulated cluster fails just before the request, so nobody has noticed yet.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { MemberPeerService } from "../../member/open/peer-service.ts";
import {
  decodeMemberAddResponse,
  encodeMemberAddRequest,
  encodeMemberPromoteRequest,
  encodeMemberRemoveRequest,
} from "../../wire/generated/etcdserverpb.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";
import { beginPut } from "../testing/replicas.ts";

const URL = "http://10.0.0.9:2380";

const FAULTS = {
  down: (machine: Machine) => machine.kill(),
  silent: (machine: Machine) => machine.pause(),
  stalled: (machine: Machine) => {
    machine.diskMillis.flush = 600_000;
  },
};

/** Every connection counts as long established and open, so that etcd's checks pass. */
async function connected(
  voters: number,
): Promise<{ cluster: Cluster; leader: Machine; followers: Machine[] }> {
  const cluster = await started(voters);
  await cluster.pass(1000);
  for (const { member } of cluster.machines) member.replica.network.transport.activeSince = () => -60_000;
  const leader = await cluster.leader();
  return { cluster, leader, followers: others(cluster, leader) };
}

async function addLearner(cluster: Cluster, leader: Machine): Promise<Machine> {
  const request = encodeMemberAddRequest({ peerUrls: [URL], isLearner: true });
  const { member } = await cluster.call(leader, "Cluster/MemberAdd", request, decodeMemberAddResponse);
  const { membership } = leader.member.replica;
  const learner = await cluster.join("m9", URL, {
    kind: "join",
    clusterId: membership.clusterId,
    localId: memberId(member!.id),
    members: membership.members(),
  });
  await cluster.pass(1000);
  return learner;
}

const promote = (cluster: Cluster, via: Machine, { id }: Machine) =>
  cluster.errorOf(via, "Cluster/MemberPromote", encodeMemberPromoteRequest({ id }));
const remove = (cluster: Cluster, via: Machine, { id }: Machine) =>
  cluster.errorOf(via, "Cluster/MemberRemove", encodeMemberRemoveRequest({ id }));
const addVoter = (cluster: Cluster, via: Machine) =>
  cluster.errorOf(via, "Cluster/MemberAdd", encodeMemberAddRequest({ peerUrls: [URL], isLearner: false }));

for (const [state, fail] of Object.entries(FAULTS)) {
  for (const voters of [1, 3, 5])
    test(`a learner that is ${state} is not promoted beside ${voters} voters, and can be removed`, async () => {
      const { cluster, leader, followers } = await connected(voters);
      const learner = await addLearner(cluster, leader);
      fail(learner);
      for (const via of [...followers.slice(0, 1), leader])
        assert.equal(await promote(cluster, via, learner), errors.learnerNotReady);
      assert.equal(await remove(cluster, leader, learner), undefined);
    });

  for (const voters of [3, 5])
    for (const role of ["leader", "follower"])
      test(`while a minority of ${voters} is ${state}, a ${role} only removes those members`, async () => {
        const { cluster, leader, followers } = await connected(voters);
        const via = role === "leader" ? leader : followers[0]!;
        const failed = followers.slice(followers.length / 2);
        failed.forEach(fail);
        assert.equal(await remove(cluster, via, followers[0]!), errors.unhealthy);
        assert.equal(await remove(cluster, via, leader), errors.unhealthy);
        assert.equal(await addVoter(cluster, via), errors.unhealthy);
        const before = cluster.clock.now();
        for (const machine of failed) assert.equal(await remove(cluster, via, machine), undefined);
        assert.ok(cluster.clock.now() - before < 1000, "the removals do not wait for the failed members");
        assert.equal(await addVoter(cluster, via), undefined);
        await cluster.put(via, "k", "v");
      });

  test(`one of five voters that is ${state} prevents no change`, async () => {
    const { cluster, leader, followers } = await connected(5);
    fail(followers[0]!);
    assert.equal(await promote(cluster, leader, await addLearner(cluster, leader)), undefined);
    assert.equal(await remove(cluster, followers[1]!, followers[2]!), undefined);
    await cluster.put(leader, "k", "v");
  });
}

test("of two overlapping removals that are each safe alone, only one takes effect", async () => {
  for (const gap of [300, 450, 600, 750, 900]) {
    const { cluster, leader, followers } = await connected(4);
    const [first, second, dead] = followers as [Machine, Machine, Machine];
    dead.kill();
    cluster.network.sendDelays.set(leader.id, 300);
    leader.call("/etcdserverpb.Cluster/MemberRemove", encodeMemberRemoveRequest({ id: first.id }), () => {});
    await cluster.pass(gap);
    await remove(cluster, second, second);
    await cluster.pass(2000);
    assert.equal(leader.member.replica.membership.voters.length, 3, `${gap} ms apart`);
  }
});

test("a member with a stalled disk does not count itself", async () => {
  const { cluster, followers } = await connected(3);
  FAULTS.stalled(followers[0]!);
  assert.equal(await remove(cluster, followers[0]!, followers[1]!), errors.unhealthy);
});

test("a member that only the receiver of the request cannot reach is not taken for dead", async () => {
  const { cluster, followers } = await connected(5);
  const [via, unreachable, ...failed] = followers as [Machine, Machine, ...Machine[]];
  failed.forEach(FAULTS.down);
  cluster.network.partition([[via.id], [unreachable.id]]);
  via.member.replica.network.transport.activeSince = () => undefined;
  assert.equal(await remove(cluster, via, unreachable), errors.unhealthy);
});

test("a learner with a slow disk is promoted under load, although it is always behind", async () => {
  const { cluster, leader } = await connected(1);
  const learner = await addLearner(cluster, leader);
  learner.diskMillis.flush = 200;
  for (let n = 0; n < 200; n++) cluster.clock.after(10 * n, () => void beginPut(leader, "k", ""));
  await cluster.pass(300);
  assert.equal(await promote(cluster, leader, learner), undefined);
});

test("among members that report nothing, as etcd does, a follower tests the learner before it forwards", async (t) => {
  t.mock.getter(MemberPeerService.prototype, "traits", () => undefined);
  const forwarded = t.mock.method(MemberPeerService.prototype, "promote");
  const { cluster, leader, followers } = await connected(3);
  const learner = await addLearner(cluster, leader);
  cluster.network.cut(leader.id, learner.id);
  assert.equal(await promote(cluster, followers[0]!, learner), errors.learnerNotReady);
  assert.equal(forwarded.mock.callCount(), 0);
  cluster.network.heal();
  await cluster.pass(1000);
  assert.equal(await promote(cluster, followers[0]!, learner), undefined);
});
