// Goal: a member that knows its leader to be gone, or a quorum to be back, does not wait for the election timeout, and such
// news neither deposes a working leader nor shortens a lease. Method: real members on a simulated network, at drawn moments.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LeaseId } from "../../base/brand.ts";
import { MessageType, newMessage } from "../../core/raft/message.ts";
import { likeEtcd } from "../../sim/etcd-member.ts";
import { raftOf } from "../../sim/raft-of.ts";
import type { SeededRandom } from "../../sim/random.ts";
import { Cluster, others, started } from "../../sim/testing/cluster.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import { encodeLeaseGrantRequest } from "../../wire/generated/etcdserverpb.ts";
import type { MemberOptions } from "../options.ts";

const RUNS = { short: 3, long: 200 };

async function running(random: SeededRandom, settings: Partial<MemberOptions> = {}) {
  const cluster = await started(random.pick([3, 5]), settings);
  const leader = await cluster.leader();
  cluster.network.refusesConnections = true;
  await cluster.pass(random.between(100, 400));
  return { cluster, leader, followers: others(cluster, leader), term: leader.leadsTerm };
}

/** The time until a quorum begins an election. Its votes can still split, which costs what it always does. */
async function millisUntilElection(cluster: Cluster, term: number): Promise<number> {
  const began = cluster.clock.now();
  await cluster.until("a candidate", () =>
    cluster.machines.some(({ up, memberIfAny }) => up && memberIfAny!.replica.engine.term > term),
  );
  const millis = cluster.clock.now() - began;
  await cluster.leader();
  return millis;
}

for (const preVote of [true, false])
  test(`a leader whose process has ended is replaced ${preVote ? "at once" : "only after the timeout without pre-vote"}`, () =>
    forEachSeed(RUNS, async (random) => {
      const { cluster, leader, term } = await running(random, { preVote });
      leader.kill();
      assert.equal((await millisUntilElection(cluster, term)) < 750, preVote);
    }));

for (const initialElectionTickAdvance of [true, false])
  test(`after a restart of all, --initial-election-tick-advance=${initialElectionTickAdvance} decides whether they wait`, () =>
    forEachSeed(RUNS, async (random) => {
      const { cluster, term } = await running(random, { initialElectionTickAdvance });
      for (const machine of cluster.machines) machine.kill();
      for (const machine of cluster.machines) await cluster.finish("a start", machine.start());
      assert.equal((await millisUntilElection(cluster, term)) < 750, initialElectionTickAdvance);
    }));

test("a leader that has stepped down is elected again as soon as its paused followers are back", () =>
  forEachSeed(RUNS, async (random) => {
    const { cluster, leader, followers, term } = await running(random);
    for (const machine of followers) machine.pause();
    await cluster.pass(random.between(3000, 5000));
    for (const machine of followers) machine.resume();
    // The simulated network has no connections that a pause would break.
    const { inbox } = raftOf(leader.member.replica.engine);
    for (const { id } of followers) inbox.reportConnected(id);
    assert.ok((await millisUntilElection(cluster, term)) < 500);
  }));

test("neither a restarted follower nor a wrong report to a minority deposes a working leader", () =>
  forEachSeed(RUNS, async (random) => {
    const { cluster, leader, followers, term } = await running(random);
    for (let round = 0; round < 4; round++) {
      const follower = random.pick(followers);
      if (random.once(2)) raftOf(follower.member.replica.engine).inbox.reportExited(leader.id);
      else {
        follower.kill();
        await cluster.finish("a start", follower.start());
      }
      await cluster.pass(random.between(150, 600));
    }
    await cluster.pass(1500);
    assert.equal(leader.leadsTerm, term);
  }));

test("a leader that a futile candidate has deposed does not wait for the election timeout", () =>
  forEachSeed(RUNS, async (random) => {
    const { cluster, leader, followers, term } = await running(random);
    raftOf(followers[0]!.member.replica.engine).inbox.receive({
      ...newMessage(MessageType.MsgPreVoteResp, followers[0]!.id),
      from: followers[1]!.id,
      term: term + 1,
      reject: true,
    });
    await cluster.until("the leader steps down", () => leader.leadsTerm === 0);
    assert.ok((await millisUntilElection(cluster, term + 1)) < 500);
  }));

/** Three members, of which the first behaves like etcd. */
async function mixed(random: SeededRandom, leaderAt: number) {
  const cluster = new Cluster(3);
  const [etcd, leader] = [cluster.machines[0]!, cluster.machines[leaderAt]!];
  etcd.memberOptions = likeEtcd(etcd.memberOptions);
  await cluster.start();
  (await cluster.leader()).member.replica.engine.transferLeader(leader.id);
  await cluster.until("the transfer", () => leader.leadsTerm > 0);
  cluster.network.refusesConnections = true;
  await cluster.pass(random.between(1000, 2000));
  return { cluster, leader, followers: others(cluster, leader) };
}

for (const restarts of [false, true])
  test(`a lease outlives the last renewal of a refused etcd leader${restarts ? ", also if its followers restart" : ""}`, () =>
    forEachSeed(RUNS, async (random) => {
      const { cluster, leader, followers } = await mixed(random, 0);
      const [id, ttl] = [7n as LeaseId, 2];
      await cluster.call(leader, "Lease/LeaseGrant", encodeLeaseGrantRequest({ id, ttl }), () => {});
      void cluster.network.reset(leader.id, 10_000);
      for (const machine of restarts ? followers : []) {
        machine.kill();
        await cluster.finish("a start", machine.start());
      }
      await cluster.until("etcd steps down", () => leader.leadsTerm === 0);
      const renewedAt = cluster.clock.now();
      const { lessor } = (await cluster.leader(followers)).member.replica;
      await cluster.until("the lease is restarted", () => lessor.isPrimary);
      await cluster.until("the lease expires", () => lessor.lookup(id) === undefined);
      assert.ok(cluster.clock.now() - renewedAt >= 1000 * ttl);
    }));

test("early campaigns that an etcd voter ignores do not delay the regular one", () =>
  forEachSeed(RUNS, async (random) => {
    const { cluster, leader } = await mixed(random, 1);
    const term = leader.leadsTerm;
    // Only the Cairn member can win.
    cluster.network.cut(leader.id, cluster.machines[0]!.id);
    await cluster.put(leader, "only", "on Cairn");
    leader.kill();
    assert.ok((await millisUntilElection(cluster, term)) < 1550);
  }));
