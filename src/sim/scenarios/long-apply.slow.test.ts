// Goal: an entry that takes seconds to apply, such as the deletion of a million keys, does not cause a leader change.
// Method: block each of three members for a different simulated time while it applies one put.
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodePutRequest } from "../../wire/generated/etcdserverpb.ts";
import { putRequest } from "../client.ts";
import type { ProcessClock } from "../clock.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";

/** Blocks the machine for `millis` while it applies the next entry that changes a key. */
function slowDown(machine: Machine, millis: number): void {
  const { clock, hub } = machine.member.replica;
  const notify = hub.notify.bind(hub);
  hub.notify = (slots) => {
    hub.notify = notify;
    (clock as ProcessClock).spend(millis);
    notify(slots);
  };
}

/** Applies one put that blocks the leader and its two followers for the given times. */
async function applySlowly(cluster: Cluster, millis: readonly [number, number, number]): Promise<Machine> {
  const leader = await cluster.leader();
  for (const [i, machine] of [leader, ...others(cluster, leader)].entries()) slowDown(machine, millis[i]!);
  leader.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("slow", "1")), () => {});
  const began = cluster.clock.now();
  await cluster.until("the longest pass has begun", () => cluster.clock.now() > began + 50);
  return leader;
}

for (const millis of [
  [3000, 3000, 3000],
  [5000, 1600, 1600],
  [1500, 4500, 4500],
] as const) {
  test(`the leader stays when members apply one entry for ${millis.join(", ")} ms`, async () => {
    const cluster = await started();
    const before = await cluster.leader();
    const { term } = before.member.replica.engine;
    // Writes during the long apply, so that fsyncs complete while the member is blocked.
    before.diskMillis.flush = 10;
    await applySlowly(cluster, millis);
    const end = cluster.clock.now() + Math.max(...millis) * 4;
    await cluster.until("all have resumed", () => cluster.clock.now() > end, end);
    await cluster.put(before, "k", "v");
    for (const { member } of cluster.machines) {
      assert.equal(member.replica.engine.term, term);
      assert.equal(member.replica.engine.leader, before.id);
    }
    assert.equal(new Set(await cluster.hashes()).size, 1);
  });
}

test("an fsync that spans a long apply is not taken for a stalled disk", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const { engine } = leader.member.replica;
  const { term } = engine;
  // Slow fsyncs move to the background. That of the next put begins just before the long apply.
  for (const machine of cluster.machines) machine.diskMillis.flush = machine === leader ? 250 : 252;
  for (let i = 0; i < 10; i++) await cluster.put(leader, "k", "v");
  await cluster.pass(1000);
  await applySlowly(cluster, [3000, 3000, 3000]);
  // A blocked process learns of a completed fsync only after its overdue tick, but the simulated disk would not wait.
  leader.diskMillis.flush = 3010;
  leader.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("next", "1")), () => {});
  await cluster.pass(6000);
  assert.deepEqual([engine.isLeader, engine.term], [true, term]);
});

test("when the leader dies while all apply a long entry, the others elect a new one", async () => {
  const cluster = await started();
  const leader = await applySlowly(cluster, [3000, 3000, 3000]);
  leader.kill();
  const rest = others(cluster, leader);
  const began = cluster.clock.now();
  const next = await cluster.leader(rest);
  await cluster.put(next, "k", "v");
  assert.equal(await cluster.get(rest[0]!, "slow"), "1");
  // The limit is the sum of the long apply, the extended election timeout (three times the apply), and a normal
  // election.
  assert.ok(cluster.clock.now() - began < 3000 + 9000 + 3000);
});

test("a leader does not serve leases without a quorum while its timeout for followers is extended", async () => {
  const cluster = await started();
  const leader = await applySlowly(cluster, [2000, 2000, 2000]);
  const { engine } = leader.member.replica;
  const resumed = cluster.clock.now() + 2000;
  cluster.network.partition([[leader.id], others(cluster, leader).map(({ id }) => id)]);
  await cluster.until("it resumes", () => cluster.clock.now() > resumed + 1000);
  assert.equal(engine.isLeader, true);
  assert.equal(engine.isActive, false);
  cluster.network.heal();
  await cluster.until("it is active again", () => engine.isActive);
});
