// Goal: a long list needs little memory for a slow reader, and shows one revision despite concurrent changes.
// Method: values on a simulated disk, and a reader that takes one chunk at a time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isEtcdError } from "../base/errors.ts";
import { deleteRequest, rangeRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import {
  decodeRangeResponse,
  decodeRangeStreamResponse,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeRangeRequest,
  SortTarget,
} from "../wire/generated/etcdserverpb.ts";
import { LocalCall } from "./local-call.ts";

const KEYS = 300;
const VALUE_BYTES = 20_000;
const ALL = encodeRangeRequest(rangeRequest("k/", "k0"));
const name = (n: number): string => `k/${String(n).padStart(4, "0")}`;

async function filled(): Promise<Serving> {
  const serving = await Serving.start();
  for (let n = 0; n < KEYS; n++) await serving.put(name(n), String(n).padEnd(VALUE_BYTES, "."));
  return serving;
}

async function deleteAndCompact(serving: Serving): Promise<void> {
  await serving.call("KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest("k/", "k0")), () => undefined);
  // A tombstone is deleted when a later revision is compacted.
  const revision = await serving.put("later", "");
  await serving.call("KV/Compact", encodeCompactionRequest({ revision, physical: true }), () => undefined);
}

test("chunks are requested one at a time, and the list keeps its revision despite a compaction", async () => {
  const serving = await filled();
  let chunks = 0;
  const call = serving.begin("KV/Range", ALL, { reading: false, onChunk: () => chunks++ });
  await serving.pass(50);
  assert.equal(chunks, 0, "nothing is encoded before the client reads");
  assert.equal(call.bufferedBytes, 0, "nothing waits in memory");
  call.read(1);
  assert.equal(chunks, 1);
  await deleteAndCompact(serving);
  for (let pieces = 2; !call.done; pieces++) {
    call.read(1);
    assert.equal(chunks, pieces);
  }
  assert.ok(chunks > 10, `${chunks} pieces`);
  const { kvs, count, more } = decodeRangeResponse(call.messages[0]!);
  assert.deepEqual([kvs.length, count, more], [KEYS, KEYS, false]);
  kvs.forEach((kv, n) => {
    assert.equal(Buffer.from(kv.key).toString(), name(n));
    assert.equal(Buffer.from(kv.value).toString(), String(n).padEnd(VALUE_BYTES, "."));
  });
});

test("a disconnected reader releases its pinned rows", async () => {
  const serving = await filled();
  const { store } = serving.machine.member.replica;
  const call = serving.begin("KV/Range", ALL, { reading: false });
  await serving.pass(50);
  call.read(2);
  await deleteAndCompact(serving);
  assert.ok(store.rows >= KEYS, "the reader's rows are kept");
  call.cancel();
  await serving.pass(1000);
  assert.ok(store.rows < 5, `${store.rows} rows are left`);
});

test("RangeStream returns the same as Range in growing chunks; the last has header and count", async () => {
  const serving = await filled();
  const call = serving.begin("KV/RangeStream", ALL);
  await serving.until(call.ended);
  const chunks = call.messages.map((message) => decodeRangeStreamResponse(message).rangeResponse!);
  assert.deepEqual(
    chunks.map(({ kvs }) => kvs.length),
    [10, 20, 40, 40, 40, 40, 40, 40, 30],
  );
  assert.ok(chunks.slice(0, -1).every(({ header, count }) => header === undefined && count === 0));
  const last = chunks.at(-1)!;
  assert.deepEqual([last.header!.revision, last.count, last.more], [KEYS + 1, KEYS, false]);
  assert.deepEqual(
    chunks.flatMap(({ kvs }) => kvs.map((kv) => Buffer.from(kv.key).toString())),
    Array.from({ length: KEYS }, (_, n) => name(n)),
  );
});

test("RangeStream waits for a slow reader, and a compaction in the meantime ends it", async () => {
  const serving = await filled();
  const call = serving.begin("KV/RangeStream", ALL, { reading: false, weight: 20 });
  await serving.pass(50);
  const waiting = call.unread;
  assert.ok(waiting < 4, `${waiting} chunks were made for a reader that takes none`);
  await deleteAndCompact(serving);
  call.reading = true;
  call.read();
  await serving.until(call.ended);
  assert.equal(call.error?.message, "etcdserver: mvcc: required revision has been compacted");
});

test("RangeStream continues counting from its last row, as etcd does, even if a sort has changed that row", async () => {
  const serving = await Serving.start();
  for (const key of ["b", "a", "c"]) await serving.put(key, "");
  const counts: number[] = [];
  for (const sortTarget of [SortTarget.KEY, SortTarget.MOD]) {
    const call = serving.begin(
      "KV/RangeStream",
      encodeRangeRequest(rangeRequest("a", "z", { limit: 2, sortTarget })),
    );
    await serving.until(call.ended);
    counts.push(decodeRangeStreamResponse(call.messages[0]!).rangeResponse!.count);
  }
  assert.deepEqual(counts, [3, 4]);
});

test("RangeStream reads at the compacted revision, but not below it", async () => {
  const serving = await Serving.start();
  for (const value of ["2", "3", "4"]) await serving.put("a", value);
  await serving.call("KV/Compact", encodeCompactionRequest({ revision: 3, physical: true }), () => undefined);
  const at = (revision: number): Uint8Array => encodeRangeRequest(rangeRequest("a", "b", { revision }));
  const chunk = await serving.call("KV/RangeStream", at(3), decodeRangeStreamResponse);
  assert.equal(isEtcdError(chunk) ? chunk : chunk.rangeResponse!.kvs[0]!.modRevision, 3);
  assert.match(await serving.fails("KV/RangeStream", at(2)), /has been compacted/);
});

test("a streamed list has its announced length, even if the term needs another byte before it is read", async (t) => {
  const serving = await Serving.start();
  // Only a list of more than 4 MiB is streamed.
  for (const n of [1, 2, 3]) await serving.put(name(n), ".".repeat(1_400_000));
  const sendFrom = t.mock.method(LocalCall.prototype, "sendFrom");
  const call = serving.begin("KV/Range", ALL, { reading: false });
  await serving.pass(10);
  const { totalBytes } = sendFrom.mock.calls[0]!.arguments[0];
  t.mock.getter(serving.machine.member.replica.engine, "term", () => 128);
  call.read(100);
  assert.equal(call.messages[0]?.length, totalBytes);
});

test("a get at an old revision returns the key as it was then", async () => {
  const serving = await Serving.start();
  for (const key of ["a", "b", "a"]) await serving.put(key, "");
  const found: number[][] = [];
  for (const revision of [1, 2, 3, 4]) {
    const request = encodeRangeRequest(rangeRequest("a", "", { revision }));
    const response = await serving.call("KV/Range", request, decodeRangeResponse);
    assert.ok(!isEtcdError(response));
    found.push(response.kvs.map(({ modRevision }) => modRevision));
  }
  assert.deepEqual(found, [[], [2], [2], [4]]);
});
