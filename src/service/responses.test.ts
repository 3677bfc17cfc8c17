// Goal: transactions and deletes are rejected if their response would be too large, and a replay reads no values for
// responses. Method: 30,000 keys on a simulated member, read several times in one request; an applier whose reader must
// not be called.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ResponseBudget } from "../core/apply/response-budget.ts";
import { deleteRequest, op, putRequest, rangeRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import {
  decodeDeleteRangeResponse,
  decodeTxnResponse,
  encodeDeleteRangeRequest,
  encodeTxnRequest,
  type RequestOp,
} from "../wire/generated/etcdserverpb.ts";

const KEYS = 30_000;
const txn = (success: RequestOp[]): Uint8Array => encodeTxnRequest({ compare: [], success, failure: [] });
const TOO_LONG = /^8 grpc: trying to send message larger than max \(\d+ vs\. \d+\)$/;

async function filled(): Promise<Serving> {
  const serving = await Serving.start({ txnOpsMax: KEYS });
  for (let first = 0; first < KEYS; first += 10_000) {
    const puts = Array.from({ length: 10_000 }, (_, i) =>
      op.put(putRequest(`k${first + i}`, "v".repeat(40))),
    );
    assert.ok("responses" in (await serving.call("KV/Txn", txn(puts), decodeTxnResponse)));
  }
  return serving;
}

test("a request whose response would be too large is rejected before it changes anything", async () => {
  const serving = await filled();
  const all = op.range(rangeRequest("k", "l"));
  const put = op.put(putRequest("after", "x"));
  const { store } = serving.machine.member.replica;
  const before = store.currentRevision;
  for (const ops of [
    [put, ...Array<RequestOp>(126).fill(all)],
    [put, op.txn({ compare: [], success: Array<RequestOp>(126).fill(all), failure: [] })],
  ])
    assert.match(await serving.fails("KV/Txn", txn(ops)), TOO_LONG);
  assert.equal(store.currentRevision, before);
  const some = await serving.call("KV/Txn", txn([all, put, all]), decodeTxnResponse);
  assert.ok("responses" in some);
  assert.equal(
    some.responses[2]?.response?.case === "responseRange" && some.responses[2].response.value.kvs.length,
    KEYS,
  );
  const removed = encodeDeleteRangeRequest(deleteRequest("k", "l", true));
  const deleted = await serving.call("KV/DeleteRange", removed, decodeDeleteRangeResponse);
  assert.equal("prevKvs" in deleted && deleted.prevKvs.length, KEYS);
});

test("unread responses leave no memory for further large ones", async () => {
  const serving = await filled();
  const put = op.put(putRequest("a", "b"));
  const long = txn([op.range(rangeRequest("k", "l")), put]);
  const short = txn([op.range(rangeRequest("k1")), put]);
  const { budget } = serving.machine.member.replica.applyContext;
  const call = serving.begin("KV/Txn", long, { reading: false });
  await serving.pass(10);
  budget.hold(200 << 20);
  assert.match(await serving.fails("KV/Txn", long), TOO_LONG);
  assert.ok("responses" in (await serving.call("KV/Txn", short, decodeTxnResponse)));
  budget.release(200 << 20);
  while (!call.done) call.read();
  assert.ok("responses" in (await serving.call("KV/Txn", long, decodeTxnResponse)));
});

test("a response that outgrows its limit after the proposal says that the write was applied", async (t) => {
  const serving = await filled();
  const { replica } = serving.machine.member;
  const { budget } = replica.applyContext;
  const propose = replica.engine.propose.bind(replica.engine);
  t.mock.method(replica.engine, "propose", (...args: Parameters<typeof propose>) => {
    budget.hold(200 << 20);
    return propose(...args);
  });
  const before = replica.store.currentRevision;
  const long = txn([op.range(rangeRequest("k", "l")), op.put(putRequest("a", "b"))]);
  assert.match(await serving.fails("KV/Txn", long), /^8 .*larger than max.*; the request was applied/);
  assert.equal(replica.store.currentRevision, before + 1);
});

test("a replay reads no values for responses", async () => {
  const serving = await filled();
  const all = op.range(rangeRequest("k", "l"));
  const change = txn([
    all,
    op.put(putRequest("k1", "x", { prevKv: true })),
    op.delete(deleteRequest("k2", "k3", true)),
  ]);
  assert.ok("responses" in (await serving.call("KV/Txn", change, decodeTxnResponse)));
  serving.machine.kill();
  const { admits } = ResponseBudget.prototype;
  let rows = 0;
  ResponseBudget.prototype.admits = function (this: ResponseBudget, more: number, bytes: number): boolean {
    const admitted = admits.call(this, more, bytes);
    if (admitted) rows += more;
    return admitted;
  };
  try {
    await serving.boot();
    await serving.put("next", "1");
  } finally {
    ResponseBudget.prototype.admits = admits;
  }
  assert.equal(rows, 0);
});

test("the previous values of a large delete are read in slices, as they were before that delete", async (t) => {
  const serving = await filled();
  const { replica } = serving.machine.member;
  const readsPerTurn = [0];
  const { endOfTurn } = replica.clock;
  const { readValue } = replica.reader;
  t.mock.method(replica.clock, "endOfTurn", (act: () => void) => {
    readsPerTurn.push(0);
    endOfTurn.call(replica.clock, act);
  });
  replica.reader.readValue = (...place) => {
    readsPerTurn[readsPerTurn.length - 1]!++;
    return readValue.apply(replica.reader, place);
  };
  const deletes = [deleteRequest("k1", "k2", true), deleteRequest("k", "l", true)].map(op.delete);
  const result = await serving.call("KV/Txn", txn(deletes), decodeTxnResponse);
  assert.ok("responses" in result);
  const lists = result.responses.map(({ response }) =>
    response?.case === "responseDeleteRange" ? response.value.prevKvs : [],
  );
  assert.deepEqual(
    lists.map((list) => list.length),
    [11_111, KEYS - 11_111],
  );
  assert.ok(lists.flat().every(({ value }) => Buffer.from(value).toString() === "v".repeat(40)));
  assert.ok(readsPerTurn.some((reads) => reads > 0) && readsPerTurn.every((reads) => reads < 1000));
});
