// Goal: a transaction that would block the members is rejected before it is proposed, and large ones are decoded and
// compared in steps with the same results as small ones. Method: a simulated member with some thousand keys.

import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { finish, UNPACED } from "../../base/pace.ts";
import { describeTxn } from "../../member/observe/describe-request.ts";
import { compare, deleteRequest, op, putRequest, rangeRequest } from "../../sim/client.ts";
import { Serving } from "../../sim/testing/member.ts";
import {
  type Compare,
  CompareResult,
  CompareTarget,
  createAuthUserAddRequest,
  createTxnRequest,
  decodeLeaseLeasesResponse,
  decodeTxnRequest,
  decodeTxnResponse,
  encodeAuthUserAddRequest,
  encodeAuthUserGrantRoleRequest,
  encodeCompactionRequest,
  encodeTxnRequest,
  type RequestOp,
  readTxnRequest,
  SortTarget,
  type TxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { Reader } from "../../wire/reader.ts";

const KEYS = 4000;
const times = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));
const txnOf = (compares: Compare[], success: RequestOp[], failure: RequestOp[] = []): TxnRequest => ({
  compare: compares,
  success,
  failure,
});
const ALL_EXIST = compare(
  "k",
  CompareTarget.VERSION,
  CompareResult.EQUAL,
  { case: "version", value: 1 },
  "l",
);
const ALL_VALUES = compare(
  "k",
  CompareTarget.VALUE,
  CompareResult.EQUAL,
  { case: "value", value: Buffer.from("v") },
  "l",
);
const WRITE = op.put(putRequest("a", ""));
const NESTED = txnOf(
  [],
  times(30, (i) =>
    op.txn(
      txnOf(
        [],
        times(150, (j) => op.put(putRequest(`n${i}/${j}`, ""))),
      ),
    ),
  ),
);

async function filled(): Promise<Serving> {
  const serving = await Serving.start({ txnOpsMax: KEYS });
  const puts = times(KEYS, (i) => op.put(putRequest(`k${i}`, "v")));
  await serving.call("KV/Txn", encodeTxnRequest(txnOf([], puts)), () => 0);
  return serving;
}

async function succeeded(serving: Serving, request: TxnRequest): Promise<unknown> {
  return serving.call("KV/Txn", encodeTxnRequest(request), (bytes) => decodeTxnResponse(bytes).succeeded);
}

test("a transaction that writes is rejected before it is proposed if it scans the store too often", async () => {
  const serving = await filled();
  const { engine, store } = serving.machine.member.replica;
  const deletes = times(300, () => op.delete(deleteRequest("k", "l")));
  const sorts = times(5, () => op.range(rangeRequest("k", "l", { sortTarget: SortTarget.VALUE, limit: 1 })));
  const ownKeys = times(1500, (i) => op.put(putRequest(`z${i}`, "")));
  const index = engine.appliedIndex;
  const nothing = op.txn(txnOf([], []));
  const limits: string[] = [];
  serving.machine.member.replica.counters.onLimit = (limit) => void limits.push(limit);
  for (const request of [
    txnOf(
      [],
      times(130, () =>
        op.txn(
          txnOf(
            [],
            times(130, () => nothing),
          ),
        ),
      ),
    ),
    txnOf(
      times(300, () => ALL_EXIST),
      [WRITE],
    ),
    txnOf(
      times(20, () => ALL_VALUES),
      [WRITE],
    ),
    txnOf([], [], [op.txn(txnOf([], [], deletes))]),
    txnOf([], [...ownKeys, ...times(1500, () => op.delete(deleteRequest("z", "\0")))]),
  ])
    assert.deepEqual(
      [await succeeded(serving, request), limits.splice(0)],
      [errors.tooManyOps, ["transaction-size"]],
    );
  assert.equal(engine.appliedIndex, index);
  assert.equal(
    await succeeded(
      serving,
      txnOf(
        times(128, () => ALL_EXIST),
        [WRITE, ...sorts, op.put(putRequest("b", ""))],
      ),
    ),
    true,
  );
  assert.equal(await succeeded(serving, txnOf([ALL_VALUES], deletes.slice(0, 128))), true);
  // Until they are compacted, deleted keys cost as much as live keys.
  assert.equal(await succeeded(serving, txnOf([], deletes)), errors.tooManyOps);
  assert.equal(store.readers, 0);
});

test("compares in steps see one revision, whatever is written and compacted meanwhile", async () => {
  const serving = await filled();
  const { store } = serving.machine.member.replica;
  const request = txnOf(
    times(200, () => ALL_EXIST),
    [op.range(rangeRequest("k999"))],
  );
  const call = serving.begin("KV/Txn", encodeTxnRequest(request));
  const revision = await serving.put("k999", "new");
  await serving.call("KV/Compact", encodeCompactionRequest({ revision, physical: false }), () => 0);
  await serving.until(call.ended);
  const { succeeded: held, header, responses } = decodeTxnResponse(call.messages[0]!);
  assert.deepEqual([held, header?.revision], [true, revision - 1]);
  const { response } = responses[0]!;
  assert.equal(response?.case === "responseRange" && response.value.kvs[0]?.version, 1);
  assert.equal(await succeeded(serving, request), false);
  assert.equal(await succeeded(serving, txnOf([ALL_VALUES], [])), false);
  const future = op.range(rangeRequest("k", "", { revision: 99 }));
  assert.equal(await succeeded(serving, txnOf([ALL_EXIST], [], [future])), errors.futureRevision);
  assert.equal(await succeeded(serving, txnOf([ALL_EXIST], [future])), false);
  assert.equal(store.readers, 0);
});

test("a large transaction without credentials is checked in steps and never proposed", async () => {
  const serving = await Serving.start({ txnOpsMax: 200, requestBytesMax: 100_000 });
  const root = { ...createAuthUserAddRequest(), name: "root", options: { noPassword: true } };
  await serving.call("Auth/UserAdd", encodeAuthUserAddRequest(root), () => 0);
  await serving.call(
    "Auth/UserGrantRole",
    encodeAuthUserGrantRoleRequest({ user: "root", role: "root" }),
    () => 0,
  );
  await serving.call("Auth/AuthEnable", new Uint8Array(0), () => 0);
  const { engine } = serving.machine.member.replica;
  const index = engine.appliedIndex;
  const call = serving.begin("KV/Txn", encodeTxnRequest(NESTED));
  assert.equal(call.done, false);
  await serving.until(call.ended);
  assert.equal(call.error, errors.userEmpty);
  // etcd checks for these errors first.
  assert.equal(
    await succeeded(serving, txnOf([], [op.txn(NESTED), ...times(20, () => WRITE)])),
    errors.tooManyOps,
  );
  const twice = txnOf([], [...NESTED.success, op.put(putRequest("n7/7", ""))]);
  assert.equal(await succeeded(serving, twice), errors.duplicateKey);
  const large = txnOf([], [op.put(putRequest("k", "v".repeat(100_000)))]);
  assert.equal(await succeeded(serving, large), errors.requestTooLarge);
  const cut = encodeTxnRequest(NESTED).subarray(0, 40_000);
  assert.match(await serving.fails("KV/Txn", cut), /cannot parse invalid wire-format data/);
  assert.equal(engine.appliedIndex, index);
});

test("decoding in steps gives the same request", () => {
  const bytes = Buffer.concat([NESTED, txnOf([ALL_VALUES], [], [op.txn(NESTED)])].map(encodeTxnRequest));
  const steps = new Reader(bytes, 0, bytes.length).readInSteps(readTxnRequest, createTxnRequest(), UNPACED);
  assert.deepEqual(encodeTxnRequest(finish(steps)), encodeTxnRequest(decodeTxnRequest(bytes)));
});

test("the log shows only the start of a large transaction and of a long key", () => {
  assert.ok(describeTxn(NESTED).length < 20_000);
  assert.ok(describeTxn(txnOf([], [op.put(putRequest("\0".repeat(100_000), ""))])).length < 3000);
});

test("a long list of leases is built in steps, the next to expire first", async () => {
  const serving = await Serving.start();
  const { lessor, clock } = serving.machine.member.replica;
  const ttls = times(3000, (i) => 1000 + ((i * 7919) % 1500));
  for (const [i, ttl] of ttls.entries()) lessor.grant(leaseId(BigInt(i + 1)), ttl, clock.now());
  const call = serving.begin("Lease/LeaseLeases", new Uint8Array(0));
  assert.equal(call.done, false);
  await serving.until(call.ended);
  const expected = times(3000, (i) => i).sort((a, b) => ttls[a]! - ttls[b]!);
  const { leases } = decodeLeaseLeasesResponse(call.messages[0]!);
  assert.deepEqual(
    leases.map(({ id }) => Number(id) - 1),
    expected,
  );
});

test("the limit on ranges at a revision also holds for single keys, if --max-txn-ops allows that many", async () => {
  const serving = await Serving.start({ txnOpsMax: 20_000, requestBytesMax: 1 << 20 });
  const old = op.range(rangeRequest("none", "", { revision: await serving.put("a", "") }));
  const errorOf = async (count: number): Promise<unknown> => {
    const call = serving.begin("KV/Txn", encodeTxnRequest(txnOf([], [WRITE, ...times(count, () => old)])));
    await serving.until(call.ended);
    return call.error;
  };
  assert.deepEqual([await errorOf(16_384), await errorOf(16_385)], [undefined, errors.tooManyOps]);
});
