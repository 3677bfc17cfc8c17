// Goal: a value that is not in the page cache delays only the work that needs it, and changes no response. Method:
// simulated clusters in which one member's page cache is emptied, and each read of its disk takes long.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8ToBytes } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import {
  CompareResult,
  CompareTarget,
  createWatchCreateRequest,
  decodeDeleteRangeResponse,
  decodeRangeResponse,
  decodeWatchResponse,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeHashKVRequest,
  encodePutRequest,
  encodeTxnRequest,
  encodeWatchRequest,
  type WatchCreateRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { compare, deleteRequest, op, putRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";
import { COMPARING, evict, filled, NOTHING, READS, range, responseOf, valueOfKey } from "../testing/reads.ts";

const text = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString();

/** Empties the page cache, and lets the member find that out with the one read that may block. */
async function makeCold(cluster: Cluster, machine: Machine, readMillis: number, key = "j0"): Promise<void> {
  machine.diskMillis.coldRead = readMillis;
  machine.disk.evict();
  await cluster.get(machine, key);
  assert.equal(machine.member.replica.log.values.isCold, true);
  assert.equal(machine.threadWaits.slowReads, 1);
  await cluster.pass(readMillis);
  machine.disk.evict();
}

function assertNeverWaited({ threadWaits, member }: Machine): void {
  assert.deepEqual([threadWaits.slowReads, threadWaits.problem], [1, undefined]);
  assert.equal(member.repairer.filesRepaired + member.repairer.damagedFiles, 0);
  assert.equal(member.replica.store.readers, 0);
}

const keyOf = (n: number): string => `o/${String(n).padStart(5, "0")}`;

/** Three members with `count` values, which were not written in the order of their keys. */
async function withObjects(count: number, bytes: number) {
  const cluster = await started(3, { txnOpsMax: 1000, catchUpEntries: 5000 });
  const leader = await cluster.leader();
  await cluster.put(leader, "j0", "j".repeat(70_000));
  for (let from = 0; from < count; from += 100) {
    const keys = Array.from({ length: 100 }, (_, n) => keyOf(((from + n) * 7919) % count));
    const success = keys.map((key) => op.put(putRequest(key, key.padEnd(bytes, "."))));
    await cluster.errorOf(leader, "KV/Txn", encodeTxnRequest({ compare: [], success, failure: [] }));
  }
  await evict(cluster, leader);
  return { cluster, leader, follower: others(cluster, leader)[0]! };
}

function watch(machine: Machine, request: Partial<WatchCreateRequest>) {
  const { call, requests } = machine.open("/etcdserverpb.Watch/Watch", {}, () => {})!;
  const value = { ...createWatchCreateRequest(), ...request };
  requests.message(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
  const responses = () => call.messages.slice(1).map((message) => decodeWatchResponse(message));
  return { call, requests, responses, events: () => responses().flatMap(({ events }) => events) };
}

for (const [what, method, request, large] of READS) {
  test(`${what} gets the same response from a cold store, whose thread does not wait`, async () => {
    const expected = await responseOf(await filled(3, {}, large), method, request);
    const cold = await filled(3, {}, large);
    await makeCold(cold.cluster, cold.follower, 300);
    const { values } = cold.follower.member.replica.log;
    const { reads } = values.cold;
    assert.ok((await responseOf(cold, method, request)).equals(expected));
    assert.ok(values.cold.reads > reads);
    assertNeverWaited(cold.follower);
  });
}

test("a cold list on the leader delays neither writes nor another client's get", async () => {
  const { cluster, leader, follower } = await withObjects(2000, 2000);
  const { term } = leader.member.replica.engine;
  await makeCold(cluster, leader, 200);
  const list = leader.call("/etcdserverpb.KV/Range", range("o/", "o0"), () => {})!;
  await cluster.pass(300);
  const began = cluster.clock.now();
  await cluster.put(follower, "other", "write");
  assert.ok(cluster.clock.now() - began < 50);
  assert.equal((await cluster.get(leader, keyOf(1999)))?.length, 2000);
  assert.ok(cluster.clock.now() - began < 700 && !list.done);
  await cluster.until("the list", () => list.done, 200_000);
  const { kvs } = decodeRangeResponse(list.messages[0]!);
  assert.deepEqual(
    [kvs.length, kvs.every(({ key, value }) => text(value).startsWith(text(key)))],
    [2000, true],
  );
  assert.equal(leader.leadsTerm, term);
  assertNeverWaited(leader);
});

test("cold values that nobody uses are dropped, and reads are synchronous again once the disk is fast", async () => {
  const { cluster, follower } = await withObjects(500, 2000);
  await makeCold(cluster, follower, 20);
  const { values } = follower.member.replica.log;
  const list = follower.call("/etcdserverpb.KV/Range", range("o/", "o0"), () => {})!;
  await cluster.until("a read", () => values.cold.bytes > 100_000);
  list.cancel();
  await cluster.pass(11_000);
  assert.deepEqual([values.cold.bytes, values.isCold], [0, false]);
});

test("a compare of more values than the member may hold is applied, and the leader stays", async () => {
  const { cluster, leader, follower } = await withObjects(1000, 2000);
  await makeCold(cluster, leader, 20);
  const value = { case: "value", value: utf8ToBytes("o".padEnd(2000, "!")) } as const;
  const all = {
    ...compare("o/", CompareTarget.VALUE, CompareResult.GREATER, value),
    rangeEnd: utf8ToBytes("o0"),
  };
  const request = encodeTxnRequest({
    compare: [all],
    success: [op.put(putRequest("all", "yes"))],
    failure: [],
  });
  const { term } = leader.member.replica.engine;
  assert.equal(await cluster.errorOf(follower, "KV/Txn", request), undefined);
  await cluster.until(
    "the leader",
    () => leader.member.replica.engine.raft?.applyState !== "awaitingRead",
    60_000,
  );
  await cluster.hashes();
  assert.deepEqual([await cluster.get(leader, "all"), leader.leadsTerm], ["yes", term]);
  assertNeverWaited(leader);
});

test("a step that needs more values than the member may hold still finishes", async () => {
  const { cluster, follower } = await filled(3, {}, 6);
  await makeCold(cluster, follower, 20);
  const request = encodeDeleteRangeRequest(deleteRequest("j", "k", true));
  const { prevKvs } = await cluster.call(follower, "KV/DeleteRange", request, decodeDeleteRangeResponse);
  assert.deepEqual(
    prevKvs.map(({ value }) => value.length),
    Array(6).fill(900_000),
  );
  assertNeverWaited(follower);
});

test("a compared value is read while its entry is flushed", async () => {
  const millisOfCompare = async (readMillis: number): Promise<number> => {
    const { cluster, leader, follower } = await filled();
    await makeCold(cluster, follower, 80);
    follower.diskMillis.coldRead = readMillis;
    for (const machine of cluster.machines) machine.diskMillis.flush = 100;
    const began = cluster.clock.now();
    const revision = follower.member.replica.store.currentRevision;
    leader.call("/etcdserverpb.KV/Txn", COMPARING, () => {});
    await cluster.until("the entry", () => follower.member.replica.store.currentRevision > revision);
    return cluster.clock.now() - began;
  };
  assert.ok((await millisOfCompare(80)) - (await millisOfCompare(0)) < 10);
});

test("a compaction takes neither events nor previous values from a watcher that waits for the disk", async () => {
  const { cluster, leader, follower } = await filled();
  await makeCold(cluster, follower, 500);
  const live = watch(follower, { key: utf8ToBytes("k2"), prevKv: true });
  const past = watch(follower, { key: utf8ToBytes("k"), rangeEnd: utf8ToBytes("l"), startRevision: 2 });
  await cluster.put(leader, "k2", "new");
  await cluster.put(leader, "k2", "newer");
  const { store } = follower.member.replica;
  const revision = leader.member.replica.store.currentRevision;
  await cluster.errorOf(leader, "KV/Compact", encodeCompactionRequest({ revision, physical: false }));
  await cluster.until("the compaction", () => store.compactedRevision === revision);
  assert.deepEqual(live.events(), []);
  await cluster.until("the events", () => live.events().length === 2 && past.events().length === 5);
  assert.deepEqual(
    live.events().map(({ prevKv }) => text(prevKv?.value)),
    [valueOfKey("k2"), "new"],
  );
  await cluster.until("the end of the compaction", () => store.finishedCompaction === revision);
  const late = watch(follower, { key: utf8ToBytes("k2"), startRevision: 2 });
  await cluster.until("the cancellation", () => late.responses()[0]?.compactRevision === revision);
  assertNeverWaited(follower);
});

test("a watcher gets a revision with more cold previous values than the member may hold", async () => {
  const { cluster, leader, follower } = await withObjects(3000, 2000);
  await makeCold(cluster, follower, 100);
  const watcher = watch(follower, { key: utf8ToBytes("o/"), rangeEnd: utf8ToBytes("o0"), prevKv: true });
  await cluster.errorOf(leader, "KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest("o/", "o0", false)));
  await cluster.until("the events", () => watcher.call.messages.length > 1, 200_000);
  const events = watcher.events();
  assert.deepEqual(
    [events.length, events.every(({ prevKv }) => prevKv?.value.length === 2000)],
    [3000, true],
  );
  assertNeverWaited(follower);
});

for (const [where, neighbours] of [
  ["alone on its stream", []],
  ["beside others", [{ prevKv: false }, { prevKv: true, key: utf8ToBytes(keyOf(50)) }]],
] as const) {
  test(`under steady writes, a watcher of cold previous values gets events and progress ${where}`, async () => {
    const { cluster, leader, follower } = await withObjects(300, 9000);
    await makeCold(cluster, follower, 100);
    const all = { ...createWatchCreateRequest(), key: utf8ToBytes("o/"), rangeEnd: utf8ToBytes("o0") };
    const { requests, responses } = watch(follower, { ...all, prevKv: true });
    for (const other of neighbours)
      requests.message(
        encodeWatchRequest({ requestUnion: { case: "createRequest", value: { ...all, ...other } } }),
      );
    const first = leader.member.replica.store.currentRevision;
    for (let n = 0; n < 100; n++) {
      await cluster.put(leader, keyOf(n), "new");
      requests.message(encodeWatchRequest({ requestUnion: { case: "progressRequest", value: {} } }));
      await cluster.pass(50);
      let [delivered, newest, answered] = [0, first as number, 0];
      for (const { watchId, header, events } of responses()) {
        if (watchId === 0n) delivered += events.length;
        newest = Math.max(newest, events.at(-1)?.kv?.modRevision ?? 0);
        if (watchId !== -1n) continue;
        assert.deepEqual([header?.revision, header?.revision], [first + delivered, newest]);
        answered++;
      }
      assert.ok(n - delivered < 10, `${delivered} of ${n} events`);
      assert.ok(n - answered < 10, `${answered} of ${n} progress responses`);
    }
    assertNeverWaited(follower);
  });
}

test("cold lists leave memory and a thread for a get, a compare, and a watcher", async () => {
  const { cluster, leader, follower } = await withObjects(400, 10_000);
  const large = "v".repeat(100_000);
  for (const key of ["read", "compared", "watched"]) await cluster.put(leader, key, large);
  await evict(cluster, leader);
  await makeCold(cluster, leader, 500);
  const lists = [0, 1, 2].map(() => leader.call("/etcdserverpb.KV/Range", range("o/", "o0"), () => {})!);
  await cluster.pass(100);
  const within = async (millis: number, work: () => Promise<unknown>): Promise<void> => {
    const began = cluster.clock.now();
    await work();
    assert.ok(cluster.clock.now() - began < millis, `${cluster.clock.now() - began} ms`);
  };
  await within(550, () => cluster.get(leader, "read"));
  const value = { case: "value", value: utf8ToBytes(large) } as const;
  const request = encodeTxnRequest({
    compare: [compare("compared", CompareTarget.VALUE, CompareResult.EQUAL, value)],
    success: [op.put(putRequest("done", ""))],
    failure: [],
  });
  await cluster.errorOf(follower, "KV/Txn", request);
  await within(550, () => cluster.put(leader, "small", ""));
  const { events } = watch(leader, { key: utf8ToBytes("watched"), prevKv: true });
  await cluster.put(leader, "watched", "");
  await within(1100, () => cluster.until("the event", () => events().length === 1));
  assert.ok(lists.every(({ done }) => !done));
  await cluster.until("the lists", () => lists.every(({ done }) => done), 200_000);
  assertNeverWaited(leader);
});

for (const [form, catchUpEntries] of [
  ["entries", 5000],
  ["a snapshot", 0],
] as const) {
  test(`a cold leader sends ${form} to a member that is behind`, async () => {
    const cluster = await started(3, { catchUpEntries, checkpointEntries: 10 });
    const leader = await cluster.leader();
    const [behind] = others(cluster, leader);
    behind!.kill();
    for (let n = 0; n < 30; n++) await cluster.put(leader, `j${n}`, "j".repeat(20_000));
    await cluster.pass(2000);
    const { term } = leader.member.replica.engine;
    await makeCold(cluster, leader, 100);
    await cluster.finish("a start", behind!.start());
    assert.equal(new Set(await cluster.hashes()).size, 1);
    assert.equal((await cluster.get(behind!, "j7"))?.length, 20_000);
    assert.deepEqual([leader.leadsTerm, leader.threadWaits.slowReads], [term, 1]);
    assert.equal(
      cluster.lines.some((line) => line.endsWith("sent merged snapshot")),
      form !== "entries",
    );
  });
}

test("reclaim reads a cold store in large pieces, and a hash reads nothing, also after a restart", async () => {
  const { cluster, leader, follower } = await withObjects(1000, 100);
  for (let n = 0; n < 8; n++) await cluster.put(leader, `z${n}`, "");
  const revision = leader.member.replica.store.currentRevision;
  await cluster.errorOf(leader, "KV/Compact", encodeCompactionRequest({ revision, physical: true }));
  for (let n = 0; n < 8; n++) await cluster.put(leader, "y", "y".repeat(70_000));
  await makeCold(cluster, follower, 100);
  assert.equal(await cluster.errorOf(follower, "Maintenance/Defragment", NOTHING), undefined);
  assert.ok(follower.member.replica.log.values.cold.reads < 100);
  assertNeverWaited(follower);
  await cluster.finish("a stop", follower.stop());
  await cluster.start();
  follower.disk.evict();
  const { values } = follower.member.replica.log;
  const { misses } = values;
  assert.equal(
    await cluster.errorOf(follower, "Maintenance/HashKV", encodeHashKVRequest({ revision: 0 })),
    undefined,
  );
  assert.deepEqual([values.misses, values.cold.reads], [misses, 0]);
  assert.equal(new Set(await cluster.hashes()).size, 1);
});

test("damage that an asynchronous read finds is repaired, and its neighbours are served", async () => {
  const { cluster, follower } = await filled();
  await makeCold(cluster, follower, 100);
  const { store, log } = follower.member.replica;
  const slot = store.find(utf8ToBytes("k2"), store.currentRevision);
  follower.disk.flipBit(log.values.fileOf(store.fileOf(slot))!.disk.path, store.offsetOf(slot) + 1, 2);
  const { kvs } = await cluster.call(follower, "KV/Range", range("k", "l"), decodeRangeResponse);
  assert.deepEqual(
    kvs.map(({ value }) => text(value)),
    ["k1", "k2", "k3"].map(valueOfKey),
  );
  await cluster.until("the repair", () => follower.member.repairer.filesRepaired === 1);
});

test("requests that wait for the disk end when the member stops", async () => {
  const { cluster, follower } = await filled();
  await makeCold(cluster, follower, 5000);
  const calls = [
    follower.call("/etcdserverpb.KV/Range", range("k2", "", { serializable: true }), () => {})!,
    follower.call("/etcdserverpb.KV/RangeStream", range("k", "l", { serializable: true }), () => {})!,
  ];
  const put = follower.call(
    "/etcdserverpb.KV/Put",
    encodePutRequest(putRequest("k3", "", { prevKv: true })),
    () => {},
  )!;
  await cluster.pass(100);
  await cluster.finish("a stop", follower.stop());
  assert.deepEqual(
    [...calls, put].map(({ error }) => error),
    [errors.stopped, errors.stopped, errors.stopped],
  );
});
