// Goal: costly work and stalls of a member take no lease away, and keep no cheap write waiting. Method: simulated members
// that spend time on each entry, or are paused.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Index, LeaseId } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import {
  CompareResult,
  CompareTarget,
  createCompare,
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  decodeTxnResponse,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveRequest,
  encodeTxnRequest,
  type RequestOp,
} from "../../wire/generated/etcdserverpb.ts";
import { op, putRequest } from "../client.ts";
import type { ProcessClock } from "../clock.ts";
import type { Machine } from "../machine.ts";
import { others, started } from "../testing/cluster.ts";
import { Serving } from "../testing/member.ts";
import { replicas } from "../testing/replicas.ts";

const txn = (...success: RequestOp[]): Uint8Array => encodeTxnRequest({ compare: [], success, failure: [] });

/** From now on, each entry that changes a key blocks the machine for `millis`. */
function slowDown({ member }: Machine, millis: number): void {
  const { clock, hub } = member.replica;
  const notify = hub.notify.bind(hub);
  hub.notify = (slots) => {
    (clock as ProcessClock).spend(millis);
    notify(slots);
  };
}

/** Returns the longest time for which a frequent timer of the machine has not run. */
function watchTurns({ member }: Machine): () => number {
  const { clock } = member.replica;
  let longest = 0;
  const note = (last: number): void => {
    const now = clock.now();
    longest = Math.max(longest, now - last);
    clock.after(10, () => note(now));
  };
  note(clock.now());
  return () => longest;
}

async function withLeases(...ids: bigint[]): Promise<Serving> {
  const serving = await Serving.start();
  for (const id of ids)
    await serving.call("Lease/LeaseGrant", encodeLeaseGrantRequest({ id, ttl: 4 }), decodeLeaseGrantResponse);
  return serving;
}

const has = ({ machine }: Serving, id: bigint): boolean =>
  machine.member.replica.lessor.lookup(id as LeaseId) !== undefined;

async function stall(serving: Serving, millis: number): Promise<void> {
  serving.machine.pause();
  await serving.pass(millis);
  serving.machine.resume();
}

test("timers run between the entries of a batch that takes seconds, and each entry is applied once", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const { store } = leader.member.replica;
  for (const machine of cluster.machines) slowDown(machine, 50);
  const longestTurn = watchTurns(leader);
  const calls = Array.from(
    { length: 80 },
    () => leader.call("/etcdserverpb.KV/Txn", txn(op.put(putRequest("k", "v"))), () => {})!,
  );
  await cluster.until("all are applied", () => calls.every(({ done }) => done));
  await cluster.pass(5000);
  assert.ok(longestTurn() >= 50 && longestTurn() < 200, `${longestTurn()} ms`);
  assert.deepEqual([store.currentRevision, new Set(await cluster.hashes()).size], [81, 1]);
});

test("a replica on a journal catches up with costly rows over many turns", async () => {
  const { cluster, leader, follower } = await replicas(2);
  cluster.network.partition([[leader.id], [follower.id]]);
  follower.pause();
  for (let i = 0; i < 60; i++) await cluster.put(leader, "k", `${i}`);
  slowDown(follower, 30);
  follower.resume();
  const longestTurn = watchTurns(follower);
  assert.equal(new Set(await cluster.hashes()).size, 1);
  await cluster.pass(3000);
  assert.ok(longestTurn() >= 30 && longestTurn() < 200, `${longestTurn()} ms`);
});

test("a snapshot replaces the committed entries that a slow follower has not applied yet", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const [slow] = others(cluster, leader) as [Machine];
  const { engine } = slow.member.replica;
  slowDown(slow, 50);
  for (let i = 0; i < 300; i++)
    leader.call("/etcdserverpb.KV/Txn", txn(op.put(putRequest("k", "v"))), () => {});
  await cluster.until("it has a backlog", () => engine.committedIndex > engine.appliedIndex + 250);
  cluster.network.partition([[slow.id], others(cluster, slow).map(({ id }) => id)]);
  await cluster.put(leader, "missed", "1");
  await cluster.put(leader, "missed", "2");
  leader.member.replica.log.dropEntriesUpTo(leader.member.replica.engine.appliedIndex as Index);
  await cluster.finish("a checkpoint", leader.member.housekeeping.checkpointNow());
  const old = slow.member.replica.store;
  cluster.network.heal();
  await cluster.until("it installs a snapshot", () => slow.member.replica.store !== old);
  assert.ok(old.currentRevision < 300);
  await cluster.put(slow, "later", "1");
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("a put overtakes costly transactions, and one whose client has left is never applied", async () => {
  const serving = await Serving.start({ txnOpsMax: 20_000 });
  const puts = Array.from({ length: 20_000 }, (_, i) => op.put(putRequest(`k${i}`, "v")));
  await serving.call("KV/Txn", txn(...puts), decodeTxnResponse);
  // Slow fsyncs move to the background, so all transactions could enter the log during the fsync of the first.
  serving.machine.diskMillis.flush = 200;
  let before = 0;
  for (let i = 0; i < 10; i++) before = await serving.put("slow", "");
  const all = {
    key: Buffer.from("k"),
    rangeEnd: Buffer.from("l"),
    target: CompareTarget.VALUE,
    result: CompareResult.GREATER,
  };
  const compare = [{ ...createCompare(), ...all, targetUnion: { case: "value", value: EMPTY } as const }];
  const costly = encodeTxnRequest({ compare, success: [op.put(putRequest("a", ""))], failure: [] });
  const calls = Array.from({ length: 10 }, () => serving.begin("KV/Txn", costly));
  await serving.until(Promise.race(calls.map(({ ended }) => ended)));
  calls.pop()!.cancel(errors.canceled);
  assert.ok((await serving.put("cheap", "")) <= before + 4);
  await serving.until(Promise.all(calls.map(({ ended }) => ended)));
  assert.ok(calls.every(({ error }) => error === undefined));
  await serving.pass(100);
  assert.equal(serving.machine.member.replica.store.currentRevision, before + 10);
});

for (const delay of [0, 700])
  test(`a renewal that is read ${delay} ms after a stall counts, and a lease without one expires`, async () => {
    const serving = await withLeases(1n, 2n);
    const { call, requests } = serving.open("Lease/LeaseKeepAlive");
    await stall(serving, 10_000);
    if (delay > 0) await serving.pass(delay);
    requests.message(encodeLeaseKeepAliveRequest({ id: 1n }));
    await serving.pass(2000);
    assert.equal(decodeLeaseKeepAliveResponse(call.messages[0]!).ttl, 4);
    assert.deepEqual([has(serving, 1n), has(serving, 2n)], [true, false]);
  });

test("a lease expires on a member that stalls again and again", async () => {
  const serving = await withLeases(1n);
  for (let i = 0; i < 20; i++) {
    await stall(serving, 1000);
    await serving.pass(20);
  }
  assert.equal(has(serving, 1n), false);
});

test("a renewal counts while it waits on its stream behind that of an expired lease, on a stalled disk", async () => {
  const serving = await withLeases(1n, 2n);
  const { requests } = serving.open("Lease/LeaseKeepAlive");
  // A member that has seen slow fsyncs makes the next ones in the background.
  serving.machine.diskMillis.flush = 50;
  for (let i = 0; i < 10; i++) await serving.put("k", "v");
  serving.machine.diskMillis.flush = 10_000;
  for (let second = 0; second < 30; second++) {
    if (second === 5) requests.message(encodeLeaseKeepAliveRequest({ id: 2n }));
    if (second === 6) serving.machine.diskMillis.flush = 1;
    if (second === 12) assert.ok(has(serving, 2n), "the revocation waits for the disk");
    requests.message(encodeLeaseKeepAliveRequest({ id: 1n }));
    await serving.pass(1000);
  }
  assert.deepEqual([has(serving, 1n), has(serving, 2n)], [true, false]);
});

test("no lease expires while older input waits to be read", async () => {
  const serving = await withLeases(1n);
  const { clientMemory: input, machine } = serving;
  input.inputWaitsSince = machine.member.replica.clock.now();
  await serving.pass(10_000);
  assert.ok(has(serving, 1n));
  input.inputWaitsSince = Number.POSITIVE_INFINITY;
  await serving.pass(2000);
  assert.ok(!has(serving, 1n));
});
