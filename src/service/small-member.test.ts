// Goal: on a member with little memory, large responses and writes wait for it or are refused, small ones pass, and nothing
// waits for good. Method: a simulated member with the limits for 160 MiB. The test plays the clients that do not read.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../base/errors.ts";
import { memoryLimits } from "../base/held-memory.ts";
import { READ_ABORTED } from "../member/reads/long-reads.ts";
import { deleteRequest, op, putRequest, rangeRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import * as pb from "../wire/generated/etcdserverpb.ts";
import { LocalCall } from "./local-call.ts";

const MIB = 1 << 20;
const VALUE = "v".repeat(1_000_000);
const WRITE = op.put(putRequest("written", ""));
const ALL = rangeRequest("k", "l");
const txn = (...success: pb.RequestOp[]): Uint8Array =>
  pb.encodeTxnRequest({ compare: [], success, failure: [] });
const get = (key: string): pb.RequestOp => op.range(rangeRequest(key));
const bytesOf = ({ messages }: LocalCall): number => messages.reduce((sum, { length }) => sum + length, 0);

/** Has `count` large values, from `k0` on. */
async function smallMember(count: number): Promise<Serving> {
  const serving = await Serving.start({ quotaBytes: 1024 * MIB, requestBytesMax: 1.5 * MIB });
  serving.clientMemory.limits = memoryLimits(160 * MIB, 2 * MIB);
  for (let n = 0; n < count; n++) await serving.put(`k${n}`, VALUE);
  return serving;
}

/** Returns the function with which the client reads them. */
function fillWithUnread({ clientMemory: memory }: Serving): () => void {
  const bytes = memory.limits.responseBytesMax + 1;
  memory.responses += bytes;
  return () => {
    memory.responses -= bytes;
    memory.wakeIfRoom();
  };
}

function watch(serving: Serving, fields: Partial<pb.WatchCreateRequest>, reading = true): LocalCall {
  const { call, requests } = serving.open("Watch/Watch", { reading });
  const value = { ...pb.createWatchCreateRequest(), key: ALL.key, rangeEnd: ALL.rangeEnd, ...fields };
  requests.message(pb.encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
  return call;
}

const LARGE_RESPONSES: Record<string, readonly [string, Uint8Array, megabytes: number]> = {
  "a list": ["KV/Range", pb.encodeRangeRequest(ALL), 3],
  "a sorted list": ["KV/Range", pb.encodeRangeRequest({ ...ALL, sortOrder: pb.SortOrder.DESCEND }), 3],
  "a streamed list": ["KV/RangeStream", pb.encodeRangeRequest(ALL), 3],
  "a transaction that reads": ["KV/Txn", txn(get("k0"), get("k1")), 2],
  "a transaction that writes": ["KV/Txn", txn(WRITE, get("k0"), get("k1")), 2],
  "a put with prev_kv": ["KV/Put", pb.encodePutRequest(putRequest("k0", "", { prevKv: true })), 1],
  "a delete with prev_kv": ["KV/DeleteRange", pb.encodeDeleteRangeRequest(deleteRequest("k", "l", true)), 3],
};

for (const [name, [method, request, megabytes]] of Object.entries(LARGE_RESPONSES))
  test(`the response to ${name} waits while unread ones fill the memory, and small ones pass it`, async () => {
    const serving = await smallMember(3);
    const read = fillWithUnread(serving);
    const call = serving.begin(method, request);
    await serving.pass(500);
    const revision = await serving.put("small", "x");
    const small = await serving.call("KV/Txn", txn(WRITE, get("small")), pb.decodeTxnResponse);
    assert.equal("header" in small && small.header?.revision, revision + 1);
    assert.deepEqual([call.done, bytesOf(call)], [false, 0]);
    read();
    await serving.until(call.ended);
    assert.deepEqual([call.error, Math.floor(bytesOf(call) / 1e6)], [undefined, megabytes]);
    assert.deepEqual([serving.clientMemory.responses, serving.clientMemory.hasRoom], [0, true]);
  });

test("a write whose response waits is applied, and keeps no revision once its client has left", async () => {
  const serving = await smallMember(1);
  const { store } = serving.machine.member.replica;
  const read = fillWithUnread(serving);
  const before = store.currentRevision;
  const call = serving.begin("KV/Put", pb.encodePutRequest(putRequest("k0", "", { prevKv: true })));
  await serving.pass(500);
  assert.deepEqual([call.done, store.currentRevision], [false, before + 1]);
  call.cancel();
  read();
  await serving.pass(100);
  const compaction = pb.encodeCompactionRequest({ revision: store.currentRevision, physical: true });
  await serving.call("KV/Compact", compaction, pb.decodeCompactionResponse);
  assert.ok(store.liveBytes < VALUE.length);
});

test("a response to a write that exceeds the member's limit is refused before anything changes", async () => {
  const serving = await smallMember(20);
  const { store } = serving.machine.member.replica;
  const before = store.currentRevision;
  const keys = Array.from({ length: 20 }, (_, n) => `k${n}`);
  for (const [method, request] of [
    ["KV/DeleteRange", pb.encodeDeleteRangeRequest(deleteRequest("k", "l", true))],
    ["KV/Txn", txn(WRITE, op.range(ALL))],
    ["KV/Txn", txn(WRITE, ...keys.map(get))],
    ["KV/Txn", txn(...keys.map((key) => op.put(putRequest(key, "", { prevKv: true }))))],
  ] as const)
    assert.match(await serving.fails(method, request), /larger than max \(\d+ vs\. 4473924\)$/);
  assert.equal(store.currentRevision, before);
});

test("a transaction that only reads is not refused, however many responses to writes are unread", async () => {
  const serving = await smallMember(4);
  serving.begin("KV/Txn", txn(WRITE, op.range(ALL)), { reading: false });
  await serving.pass(500);
  const call = serving.begin("KV/Txn", txn(op.range(ALL)));
  await serving.until(call.ended);
  assert.deepEqual([call.error, Math.floor(bytesOf(call) / 1e6)], [undefined, 4]);
});

test("a long message of a streamed list is encoded while it is read, and has the same bytes", async () => {
  const serving = await smallMember(3);
  const request = pb.encodeRangeRequest({ ...ALL, limit: 2 });
  let chunks = 0;
  const lazy = serving.begin("KV/RangeStream", request, { onChunk: () => chunks++ });
  await serving.until(lazy.ended);
  serving.clientMemory.limits = memoryLimits(4096 * MIB);
  const whole = serving.begin("KV/RangeStream", request, { onChunk: () => assert.fail("it is whole") });
  await serving.until(whole.ended);
  assert.equal(chunks, 2);
  assert.ok(Buffer.concat(lazy.messages).equals(Buffer.concat(whole.messages)));
});

test("past events wait for memory, and so do new ones for a client that is behind", async () => {
  const serving = await smallMember(1);
  const read = fillWithUnread(serving);
  const [past, behind] = [watch(serving, { startRevision: 1 }), watch(serving, {}, false)];
  for (const key of ["k1", "k2"]) await serving.put(key, VALUE.slice(0, 100_000));
  assert.deepEqual([past.messages.length, behind.unread], [1, 2]);
  read();
  await serving.pass(500);
  assert.deepEqual([Math.floor(bytesOf(past) / 1e5), behind.unread], [12, 3]);
});

test("a watcher is canceled if its events of one revision do not fit, and the others get theirs", async () => {
  const serving = await smallMember(18);
  const [greedy, plain] = [watch(serving, { prevKv: true }), watch(serving, {})];
  await serving.call("KV/DeleteRange", pb.encodeDeleteRangeRequest(deleteRequest("k", "l")), () => {});
  await serving.pass(500);
  const { canceled, compactRevision } = pb.decodeWatchResponse(greedy.messages.at(-1)!);
  assert.deepEqual(
    [canceled, compactRevision],
    [true, serving.machine.member.replica.store.currentRevision + 1],
  );
  assert.equal(pb.decodeWatchResponse(plain.messages.at(-1)!).events.length, 18);
});

test("writes wait while a quarter of the memory for entries is proposed, and none is rejected", async () => {
  const serving = await smallMember(0);
  const { proposals } = serving.machine.member.replica;
  serving.clientMemory.limits = { ...serving.clientMemory.limits, entryBytesMax: 400_000 };
  const put = pb.encodePutRequest(putRequest("k", VALUE.slice(0, 50_000)));
  const calls = Array.from({ length: 20 }, () => serving.begin("KV/Put", put));
  assert.equal(proposals.size, 2);
  await serving.until(Promise.all(calls.map(({ ended }) => ended)));
  assert.deepEqual(
    calls.filter(({ error }) => error !== undefined),
    [],
  );
});

test("the buffers of snapshots count as requests", async () => {
  const serving = await smallMember(3);
  const memory = serving.clientMemory;
  memory.limits = { ...memory.limits, requestBytesMax: 2 * MIB };
  const [first, second] = [1, 2].map(() =>
    serving.begin("Maintenance/Snapshot", new Uint8Array(0), { memory }),
  );
  await serving.until(Promise.all([first!.ended, second!.ended]));
  assert.deepEqual([first!.error, second!.error, memory.requests], [undefined, errors.tooManyRequests, 0]);
  assert.ok(bytesOf(first!) > 3e6);
});

test("calls that have waited for a compaction, after a slow snapshot was aborted for it, all begin", async () => {
  const serving = await Serving.start({ quotaBytes: 16 * MIB, requestBytesMax: 1.5 * MIB });
  const { longReads, store } = serving.machine.member.replica;
  for (let n = 0; n < 6; n++) await serving.put("k", VALUE);
  const slow = serving.begin("Maintenance/Snapshot", new Uint8Array(0), { reading: false });
  const hold = store.hold();
  const compaction = pb.encodeCompactionRequest({ revision: store.currentRevision, physical: false });
  await serving.call("KV/Compact", compaction, () => {});
  for (let n = 0; n < 7; n++) await serving.put("k", VALUE);
  await serving.pass(10_000);
  slow.read();
  assert.equal(slow.error, READ_ABORTED);
  let begun = 0;
  for (let n = 0; n < 1000; n++) longReads.admit(new LocalCall(), () => begun++);
  assert.equal(begun, 0);
  hold.release();
  await serving.pass(10_000);
  assert.equal(begun, 1000);
});
