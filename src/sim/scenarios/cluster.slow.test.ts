// Goal: several members behave as one store. Method: three real members on one simulated clock, each with its
// own disk, and a simulated network. The tests kill, isolate, pause and restart the leader, and run a few
// random histories (npm run sim runs hundreds).

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { memberId } from "../../base/brand.ts";
import { transferLeadership } from "../../member/consensus/leadership.ts";
import { nodeDigest } from "../../node/digest.ts";
import { fuzzRuns, IS_LONG_FORM } from "../../node/testing/fuzz-runs.ts";
import { encodePutRequest, encodeRangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { putRequest, rangeRequest } from "../client.ts";
import { type Machine, SIM_MEMBER_OPTIONS } from "../machine.ts";
import { simulate } from "../simulation.ts";
import { Cluster, others, started } from "../testing/cluster.ts";
import { beginPut } from "../testing/replicas.ts";

const first = Number(process.env["FUZZ_SEED"] ?? 2000);
const runs = fuzzRuns({ short: 1, long: 2 });

test("a put through any member is read through any other", async () => {
  const cluster = await started();
  for (const [n, machine] of cluster.machines.entries()) {
    await cluster.put(machine, `k${n}`, `v${n}`);
    for (const reader of cluster.machines) assert.equal(await cluster.get(reader, `k${n}`), `v${n}`);
  }
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("when the leader is killed, the others elect a new one, and the old one catches up after its restart", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  await cluster.put(leader, "before", "1");
  leader.kill();
  const rest = others(cluster, leader);
  const next = await cluster.leader(rest);
  await cluster.put(rest[0]!, "after", "2");
  assert.equal(await cluster.get(next, "before"), "1");
  await cluster.start();
  assert.equal(await cluster.get(leader, "after"), "2");
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("whichever member loses power, writes resume within three election timeouts and none is lost", async () => {
  const cluster = await started();
  for (let round = 0; round < 12; round++) {
    const leader = await cluster.leader();
    const victim = round % 2 === 0 ? leader : others(cluster, leader)[0]!;
    await cluster.put(victim, "before", `${round}`);
    victim.powerLoss();
    const began = cluster.clock.now();
    // A write that was forwarded to the lost leader never gets a response, so a client has to send it again.
    const next = await cluster.leader(others(cluster, victim));
    await cluster.put(next, "after", `${round}`);
    const gap = cluster.clock.now() - began;
    assert.ok(gap <= 3 * SIM_MEMBER_OPTIONS.electionMillis, `no writes for ${gap} ms in round ${round}`);
    assert.equal(await cluster.get(next, "before"), `${round}`);
    await cluster.start();
  }
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("a write that was canceled while it waited for a leader does not overwrite a later one", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const isolated = others(cluster, leader)[0]!;
  const { engine, proposals } = isolated.member.replica;
  cluster.network.partition([[isolated.id], others(cluster, isolated).map(({ id }) => id)]);
  await cluster.until("it has no leader", () => engine.leader === 0n);
  const [canceled, patient] = [beginPut(isolated, "k", "old"), beginPut(isolated, "other", "")];
  await cluster.pass(500);
  canceled.cancel();
  await cluster.put(leader, "k", "new");
  cluster.network.heal();
  await cluster.until("the other write ends", () => patient.done);
  assert.deepEqual([patient.error, await cluster.get(leader, "k"), proposals.size], [undefined, "new", 0]);
});

test("an isolated leader rejects linearizable reads, and later follows the new leader", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  await cluster.put(leader, "k", "old");
  const rest = others(cluster, leader);
  cluster.network.partition([[leader.id], rest.map(({ id }) => id)]);
  await cluster.leader(rest);
  await cluster.put(rest[1]!, "k", "new");
  const call = leader.call("/etcdserverpb.KV/Range", encodeRangeRequest(rangeRequest("k")), () => {})!;
  await cluster.until("the read is refused", () => call.done);
  assert.equal(call.error?.message, "etcdserver: request timed out");
  cluster.network.heal();
  assert.equal(await cluster.get(leader, "k"), "new");
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("a leader that was paused for longer than an election timeout serves no stale reads", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const rest = others(cluster, leader);
  leader.pause();
  await cluster.leader(rest);
  await cluster.put(rest[0]!, "k", "new");
  leader.resume();
  assert.equal(await cluster.get(leader, "k"), "new");
  assert.equal(leader.member.replica.engine.isLeader, false);
});

test("a leader with a stalled disk transfers its leadership, and writes continue", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const rest = others(cluster, leader);
  // Slow enough that the fsync runs in the thread pool.
  leader.diskMillis.flush = 10;
  for (let n = 0; n < 10; n++) await cluster.put(leader, "k", `${n}`);
  leader.diskMillis.flush = 60_000;
  const stuck = leader.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("k", "kept")), () => {})!;
  await cluster.until("another leads", () => rest.some(({ member }) => member.replica.engine.isLeader));
  await cluster.leader();
  assert.equal(leader.member.replica.engine.isLeader, false);
  assert.equal(
    await cluster.get(rest[0]!, "k"),
    "kept",
    "the followers have the entry that the leader could not flush",
  );
  await cluster.put(rest[0]!, "k", "new");
  assert.deepEqual([stuck.done, stuck.error], [true, undefined]);
});

test("while a leader's thread is blocked, the others elect a new leader", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const rest = others(cluster, leader);
  leader.diskMillis.flush = 5_000;
  leader.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest("k", "1")), () => {});
  const next = await cluster.leader(rest);
  await cluster.put(next, "k", "2");
  leader.diskMillis.flush = 0;
  assert.equal(await cluster.get(leader, "k"), "2");
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("a leader transfers its leadership before it stops, which saves an election timeout", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const began = cluster.clock.now();
  await cluster.finish("a stop", leader.stop());
  assert.ok(others(cluster, leader).some(({ member }) => member.replica.engine.isLeader));
  assert.ok(cluster.clock.now() - began < SIM_MEMBER_OPTIONS.electionMillis);
});

test("a member can start after a power loss at any point of its first start", async () => {
  for (let operations = 1; operations < 60; operations += IS_LONG_FORM ? 2 : 7) {
    const cluster = new Cluster(3);
    const [machine] = cluster.machines as [Machine, ...Machine[]];
    let left = operations;
    machine.fault = () => (--left > 0 ? undefined : "crash");
    await cluster.finish("a start", machine.start());
    machine.fault = undefined;
    if (machine.on) machine.powerLoss();
    await cluster.start();
    await cluster.put(machine, "k", "v");
  }
});

test("an operator can transfer leadership to a given voter", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const to = others(cluster, leader)[1]!;
  const moved = await cluster.finish("a transfer", transferLeadership(leader.member.replica, to.id, 5000));
  assert.equal(moved, undefined);
  assert.equal(await cluster.leader(), to);
  const refused = await cluster.finish(
    "a transfer",
    transferLeadership(to.member.replica, memberId(1n), 5000),
  );
  assert.equal(refused?.message, "etcdserver: bad leader transferee");
});

test("proposals made without a leader are applied after the next election", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const follower = others(cluster, leader)[0]!;
  leader.kill();
  await cluster.until("the follower has lost its leader", () => follower.member.replica.engine.leader === 0n);
  await cluster.put(follower, "k", "v");
  assert.equal(await cluster.get(follower, "k"), "v");
});

test("only a leader that has applied its term's first entry expires leases", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  await cluster.until("the leader has proved itself", () => leader.member.replica.lessor.isPrimary);
  for (const { member } of others(cluster, leader)) assert.equal(member.replica.lessor.isPrimary, false);
  leader.kill();
  const next = await cluster.leader(others(cluster, leader));
  await cluster.until("the new leader takes over", () => next.member.replica.lessor.isPrimary);
});

test("all members give consistent responses and events under kills, partitions, storms, pauses and slow disks", async () => {
  for (let seed = first; seed < first + runs; seed++) {
    const { violations } = await simulate({ seed, members: 3, digest: nodeDigest(), turn, seconds: 8 });
    assert.deepEqual(violations, [], `npm run sim -- --members 3 --seed ${seed}`);
  }
});

test("the same seed gives the same history of a cluster", async () => {
  const histories = new Set<string>();
  for (let n = 0; n < 2; n++)
    histories.add(
      (await simulate({ seed: 5, members: 3, digest: nodeDigest(), turn, seconds: IS_LONG_FORM ? 4 : 1 }))
        .fingerprint,
    );
  assert.equal(histories.size, 1);
});

/** Waiting reads complete at the next tick at the latest. */
test("a thousand concurrent reads share a few read index requests", async () => {
  const cluster = await started();
  const follower = others(cluster, await cluster.leader())[0]!;
  await cluster.put(follower, "k", "v");
  const before = cluster.network.counts.sent;
  const calls = Array.from(
    { length: 1000 },
    () => follower.call("/etcdserverpb.KV/Range", encodeRangeRequest(rangeRequest("k")), () => {})!,
  );
  await cluster.until("all are answered", () => calls.every(({ done }) => done), 1000);
  assert.ok(cluster.network.counts.sent - before < 100);
});
