// Goal: a read that is computed in steps and sent in chunks gives the same response as one in a single step,
// at one revision, despite concurrent writes. Method: compare all kinds of ranges over many keys, alone and
// in a transaction, with the apply code's response.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isEtcdError } from "../base/errors.ts";
import { readTxn } from "../core/apply/txn.ts";
import { rangeRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import {
  decodeRangeResponse,
  decodeTxnResponse,
  encodeRangeRequest,
  encodeTxnRequest,
  type RangeRequest,
  type RangeResponse,
  type RequestOp,
  type TxnRequest,
} from "../wire/generated/etcdserverpb.ts";

const KEYS = 3000;
const all = (fields: Partial<RangeRequest>): RangeRequest => ({ ...rangeRequest("k", "l"), ...fields });

function requests(): RangeRequest[] {
  const orders = [0, 1, 2].flatMap((sortOrder) =>
    [0, 1, 2, 3, 4].flatMap((sortTarget) => [0, 7, 2999].map((limit) => ({ sortOrder, sortTarget, limit }))),
  );
  const others: Partial<RangeRequest>[] = [
    { minModRevision: 20, maxCreateRevision: 25 },
    { minModRevision: 20, limit: 5, sortOrder: 2 },
    { revision: 15, limit: 3 },
    { revision: 15, countOnly: true },
    { countOnly: true },
    { keysOnly: true, sortTarget: 4, sortOrder: 1 },
    { keysOnly: true },
  ];
  return [...orders, ...others].map(all);
}

async function filled(): Promise<Serving> {
  const serving = await Serving.start({ txnOpsMax: 200 });
  for (let first = 0; first < KEYS; first += 100) {
    const success = Array.from({ length: 100 }, (_, i): RequestOp => {
      const key = Buffer.from(`k${String(((first + i) * 7) % KEYS).padStart(5, "0")}`);
      const value = Buffer.from(`a value like others ${(first * i) % 500}`.repeat(1 + (i % 3)));
      const put = { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
      return { request: { case: "requestPut", value: put } };
    });
    await serving.call("KV/Txn", encodeTxnRequest({ compare: [], success, failure: [] }), () => 0);
  }
  return serving;
}

function txnOf(ranges: readonly RangeRequest[]): TxnRequest {
  const success = ranges.map((range): RequestOp => ({ request: { case: "requestRange", value: range } }));
  return { compare: [], success, failure: [] };
}

/** The response of the apply code, computed in a single step. */
function expectedOf(serving: Serving, ranges: readonly RangeRequest[]): RangeResponse[] {
  const answer = readTxn(serving.machine.member.replica.applyContext, txnOf(ranges));
  assert.ok(!isEtcdError(answer));
  return answer.responses.map(({ response }) => {
    assert.ok(response?.case === "responseRange");
    return response.value;
  });
}

const rowsOf = ({ kvs, more, count }: RangeResponse) => ({
  more,
  count,
  rows: kvs.map(({ key, value, modRevision, version, createRevision }) =>
    [key, value, modRevision, version, createRevision].map(String).join(" "),
  ),
});

test("a range in steps returns the same rows, order, count and `more` as in a single step", async () => {
  const serving = await filled();
  for (const request of requests()) {
    const [expected] = expectedOf(serving, [request]);
    const call = serving.begin("KV/Range", encodeRangeRequest(request));
    await serving.put("k00000", "changed");
    await serving.until(call.ended);
    const { sortOrder, sortTarget, limit } = request;
    const name = `order ${sortOrder}, target ${sortTarget}, limit ${limit}`;
    assert.deepEqual(rowsOf(decodeRangeResponse(call.messages[0]!)), rowsOf(expected!), name);
  }
});

test("a txn of long ranges returns the same as in one step, and is encoded only as the client reads", async () => {
  const serving = await filled();
  const ranges = requests();
  const expected = expectedOf(serving, ranges);
  let chunks = 0;
  const call = serving.begin("KV/Txn", encodeTxnRequest(txnOf(ranges)), {
    reading: false,
    onChunk: () => chunks++,
  });
  await serving.put("k00000", "changed");
  await serving.pass(50);
  assert.deepEqual([chunks, call.bufferedBytes], [0, 0]);
  while (!call.done) call.read(1);
  const { succeeded, responses, header } = decodeTxnResponse(call.messages[0]!);
  assert.equal(succeeded, true);
  assert.equal(responses.length, expected.length);
  responses.forEach(({ response }, i) => {
    assert.ok(response?.case === "responseRange");
    assert.deepEqual(rowsOf(response.value), rowsOf(expected[i]!), `range ${i}`);
    assert.equal(response.value.header?.revision, header?.revision);
  });
});
