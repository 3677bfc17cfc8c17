// Goal: a member that knows its leader to be gone, or a quorum to be back, does not wait for the election timeout, and such
// news never deposes a working leader. Method: real members on a simulated network, at drawn moments.
import assert from "node:assert/strict";
import { test } from "node:test";
import { raftOf } from "../../sim/raft-of.ts";
import type { SeededRandom } from "../../sim/random.ts";
import { type Cluster, others, started } from "../../sim/testing/cluster.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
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
