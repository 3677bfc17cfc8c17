// Goal: a transaction that writes may sort very many keys, and gets the same rows as in a single step. Method: compare
// its ranges with single range requests at the same revision, while later entries change all keys.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isEtcdError } from "../../base/errors.ts";
import { deleteRequest, op, putRequest, rangeRequest } from "../../sim/client.ts";
import { Serving } from "../../sim/testing/member.ts";
import {
  decodeRangeResponse,
  decodeTxnResponse,
  encodeCompactionRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  type RangeRequest,
  type RangeResponse,
  type RequestOp,
  SortOrder,
  SortTarget,
} from "../../wire/generated/etcdserverpb.ts";

const KEYS = 6000;
const txn = (success: RequestOp[]): Uint8Array => encodeTxnRequest({ compare: [], success, failure: [] });

const RANGES: readonly Partial<RangeRequest>[] = [
  { sortTarget: SortTarget.VALUE, sortOrder: SortOrder.DESCEND, limit: 10 },
  { sortTarget: SortTarget.MOD, sortOrder: SortOrder.ASCEND, limit: 3, keysOnly: true },
  { sortTarget: SortTarget.VERSION, sortOrder: SortOrder.DESCEND },
  { minModRevision: 3, limit: 5 },
];

async function filled(): Promise<Serving> {
  const serving = await Serving.start({ txnOpsMax: KEYS });
  const puts = Array.from({ length: KEYS }, (_, n) => op.put(putRequest(`k${n}`, `${(n * 7919) % KEYS}`)));
  for (const ops of [puts, puts.slice(0, KEYS / 2)])
    assert.ok(!isEtcdError(await serving.call("KV/Txn", txn(ops), decodeTxnResponse)));
  return serving;
}

async function rangeAt(
  serving: Serving,
  fields: Partial<RangeRequest>,
  revision: number,
): Promise<RangeResponse> {
  const message = encodeRangeRequest(rangeRequest("k", "l", { ...fields, revision }));
  const found = await serving.call("KV/Range", message, decodeRangeResponse);
  assert.ok(!isEtcdError(found));
  return found;
}

for (const fields of RANGES) {
  test(`a writing transaction finds the rows of its own revision: ${JSON.stringify(fields)}`, async () => {
    const serving = await filled();
    const { store } = serving.machine.member.replica;
    const before = store.currentRevision;
    const range = op.range(rangeRequest("k", "l", fields));
    const old = op.range(rangeRequest("k", "l", { ...fields, revision: before - 1 }));
    const put = (key: string): RequestOp => op.put(putRequest(key, "99999"));
    // The first range sees the state before the txn, the second sees part of the txn, and the last sees all of it.
    const call = serving.begin("KV/Txn", txn([range, put("k7"), range, old, put("k8"), range]));
    // Waits until the txn is proposed, which takes several steps of checking. The deletion must follow the txn in the
    // log.
    while (serving.machine.member.replica.proposals.size === 0) serving.clock.step();
    const next = serving.begin("KV/Txn", txn([op.delete(deleteRequest("k", "l"))]));
    await serving.until(Promise.all([call.ended, next.ended]));
    assert.equal(call.error ?? next.error, undefined);
    const { responses } = decodeTxnResponse(call.messages[0]!);
    const rows = ({ kvs, more, count }: RangeResponse): unknown => ({ kvs, more, count });
    const rangeOf = (i: number): RangeResponse => {
      const response = responses[i]?.response;
      assert.ok(response?.case === "responseRange");
      return response.value;
    };
    assert.deepEqual(rows(rangeOf(0)), rows(await rangeAt(serving, fields, before)));
    assert.deepEqual(rows(rangeOf(3)), rows(await rangeAt(serving, fields, before - 1)));
    assert.deepEqual(rows(rangeOf(5)), rows(await rangeAt(serving, fields, before + 1)));
    assert.equal(rangeOf(0).header?.revision, before);
    assert.equal(rangeOf(5).header?.revision, before + 1);
    assert.equal(rangeOf(2).count, KEYS);
  });
}

test("ranges between writes see the changes before them, although all are compacted before they are read", async () => {
  const serving = await Serving.start();
  const { store, proposals } = serving.machine.member.replica;
  // Comparing these values takes more turns than the compaction, which hashes them.
  const long = "v".repeat(1_400_000);
  for (const n of [1, 2, 3]) await serving.put(`k${n}`, `${long}${n}`);
  const sorted = { sortTarget: SortTarget.VALUE, sortOrder: SortOrder.DESCEND, keysOnly: true };
  const range = op.range(rangeRequest("k", "l", sorted));
  const nested = (one: RequestOp): RequestOp => op.txn({ compare: [], success: [one], failure: [] });
  // etcd's check for duplicate keys allows a nested delete after a nested put.
  const writes = [
    op.put(putRequest("k1", "w")),
    nested(op.put(putRequest("k4", "a"))),
    op.delete(deleteRequest("k2")),
    nested(op.delete(deleteRequest("k4"))),
    op.put(putRequest("k3", "x")),
  ];
  const before = store.currentRevision;
  const call = serving.begin("KV/Txn", txn(writes.flatMap((write) => [write, range])));
  while (proposals.size === 0) serving.clock.step();
  const next = serving.begin("KV/Txn", txn([op.put(putRequest("k1", "")), op.put(putRequest("k3", ""))]));
  const compaction = serving.begin(
    "KV/Compact",
    encodeCompactionRequest({ revision: before + 2, physical: true }),
  );
  await serving.until(Promise.all([next.ended, compaction.ended]));
  assert.deepEqual([next.error, compaction.error, call.done], [undefined, undefined, false]);
  await serving.until(call.ended);
  const found = decodeTxnResponse(call.messages[0]!).responses.flatMap(({ response }) =>
    response?.case === "responseRange" ? response.value.kvs.map(({ key }) => Buffer.from(key)).join(" ") : [],
  );
  assert.deepEqual(found, ["k1 k3 k2", "k1 k3 k2 k4", "k1 k3 k4", "k1 k3", "k3 k1"]);
  assert.equal(store.readers, 0);
});
