// Goal: invalid KV requests are rejected with etcd's codes and messages, in etcd's order, before they are proposed, and
// valid ones wait for what they need and are counted as load. Method: single requests to a member on a simulated clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CANNOT_KEEP_UP, errors, isEtcdError } from "../base/errors.ts";
import { compare, deleteRequest, op, putRequest, rangeRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import {
  CompareResult,
  CompareTarget,
  decodePutResponse,
  decodeRangeResponse,
  decodeTxnResponse,
  encodeAuthUserGrantRoleRequest,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeLeaseGrantRequest,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  type RequestOp,
} from "../wire/generated/etcdserverpb.ts";
import { LOAD_PATH } from "../wire/load.ts";
import { FairQueue } from "./admission/fair-queue.ts";
import { AuthenticatedMember } from "./testing/authenticated-member.ts";

const txn = (success: RequestOp[], failure: RequestOp[] = []): Uint8Array =>
  encodeTxnRequest({ compare: [], success, failure });
const put = (key: string): RequestOp => op.put(putRequest(key, "v"));
const remove = (key: string, end = ""): RequestOp => op.delete(deleteRequest(key, end));
const nested = (success: RequestOp[], failure: RequestOp[] = []): RequestOp =>
  op.txn({ compare: [], success, failure });

test("invalid requests are rejected with etcd's messages", async () => {
  const serving = await Serving.start();
  const cases: [string, Uint8Array, string][] = [
    ["KV/Put", encodePutRequest(putRequest("", "v")), "3 etcdserver: key is not provided"],
    ["KV/Range", encodeRangeRequest(rangeRequest("")), "3 etcdserver: key is not provided"],
    ["KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest("")), "3 etcdserver: key is not provided"],
    [
      "KV/Put",
      encodePutRequest(putRequest("a", "v", { ignoreValue: true })),
      "3 etcdserver: value is provided",
    ],
    [
      "KV/Put",
      encodePutRequest(putRequest("a", "", { ignoreLease: true, lease: 1n })),
      "3 etcdserver: lease is provided",
    ],
    ["KV/Put", encodePutRequest(putRequest("a", "", { ignoreValue: true })), "3 etcdserver: key not found"],
    [
      "KV/Put",
      encodePutRequest(putRequest("a", "v", { lease: 1n })),
      "5 etcdserver: requested lease not found",
    ],
    [
      "KV/Put",
      encodePutRequest(putRequest("a", "v".repeat(1_572_865))),
      "3 etcdserver: request is too large",
    ],
    [
      "KV/Range",
      encodeRangeRequest(rangeRequest("a", "", { sortOrder: 3 })),
      "3 etcdserver: invalid sort option",
    ],
    [
      "KV/Range",
      encodeRangeRequest(rangeRequest("a", "", { sortTarget: 5 })),
      "3 etcdserver: invalid sort option",
    ],
    [
      "KV/Range",
      encodeRangeRequest(rangeRequest("a", "", { revision: 9 })),
      "11 etcdserver: mvcc: required revision is a future revision",
    ],
    [
      "KV/Compact",
      encodeCompactionRequest({ revision: 9, physical: false }),
      "11 etcdserver: mvcc: required revision is a future revision",
    ],
    [
      "KV/Put",
      Uint8Array.of(0x0a, 0x05, 0x61),
      "13 grpc: error unmarshalling request: proto: cannot parse invalid wire-format data",
    ],
    [
      "KV/RangeStream",
      encodeRangeRequest(rangeRequest("a", "b", { sortOrder: 2 })),
      "12 RangeStream does not support custom sort orders",
    ],
    [
      "KV/RangeStream",
      encodeRangeRequest(rangeRequest("a", "b", { minModRevision: 1 })),
      "12 RangeStream does not support revision filters",
    ],
  ];
  for (const [method, message, expected] of cases)
    assert.equal(await serving.fails(method, message), expected, method);
  assert.equal(serving.machine.member.replica.store.currentRevision, 1);
});

test("a transaction with too many or empty operations, or duplicate keys, is rejected as a whole", async () => {
  const serving = await Serving.start();
  const many = (count: number): RequestOp[] => Array.from({ length: count }, (_, n) => put(`k${n}`));
  const tooMany = "3 etcdserver: too many operations in txn request";
  const twice = "3 etcdserver: duplicate key given in txn request";
  const refused: [Uint8Array, string][] = [
    [txn(many(129)), tooMany],
    [txn([], many(129)), tooMany],
    [txn([...many(127), nested(many(2))]), tooMany],
    [txn([{ request: undefined }]), "3 etcdserver: key not found"],
    [txn([put("")]), "3 etcdserver: key is not provided"],
    [
      encodeTxnRequest({
        compare: [compare("", CompareTarget.MOD, CompareResult.EQUAL, { case: "modRevision", value: 0 })],
        success: [],
        failure: [],
      }),
      "3 etcdserver: key is not provided",
    ],
    [txn([], [nested([], [remove("")])]), "3 etcdserver: key is not provided"],
    [
      txn([nested([]), op.range(rangeRequest("a", "", { sortOrder: -1 }))]),
      "3 etcdserver: invalid sort option",
    ],
    [txn([op.range(rangeRequest("a", "", { sortTarget: -1 }))]), "3 etcdserver: invalid sort option"],
    [
      encodeTxnRequest({
        compare: Array(129).fill(compare("a", 0, 0, { case: "version", value: 0 })),
        success: [],
        failure: [],
      }),
      tooMany,
    ],
    [txn([put("a"), put("a")]), twice],
    [txn([put("b"), remove("a", "c")]), twice],
    [txn([put("a"), nested([put("a")])]), twice],
    [txn([remove("a", "c"), nested([], [put("b")])]), twice],
    [txn([], [put("a"), put("a")]), twice],
  ];
  for (const [message, expected] of refused) assert.equal(await serving.fails("KV/Txn", message), expected);
  assert.equal(serving.machine.member.replica.store.currentRevision, 1);
  const allowed = [
    // Allowed, because etcd's duplicate check treats an open range end as the literal key "\\0".
    txn([remove("a", "\0"), put("b")]),
    txn(many(128)),
    txn([put("a")], [put("a")]),
    txn([nested([put("a")], [put("a")])]),
    txn([remove("a", "c"), remove("b", "d"), put("d")]),
  ];
  for (const message of allowed)
    assert.ok(!isEtcdError(await serving.call("KV/Txn", message, decodeTxnResponse)));
});

test("a write above the quota is rejected and raises the alarm; deleting and compacting clears it", async () => {
  const serving = await Serving.start({ quotaBytes: 120_000 });
  const big = "x".repeat(20_000);
  for (let n = 0; n < 4; n++) await serving.put(`k${n}`, big);
  const noSpace = "8 etcdserver: mvcc: database space exceeded";
  assert.equal(await serving.fails("KV/Put", encodePutRequest(putRequest("more", big))), noSpace);
  assert.equal(await serving.fails("KV/Put", encodePutRequest(putRequest("small", ""))), noSpace);
  const { alarms } = serving.machine.member.replica.applyContext;
  assert.equal(alarms.get(1).length, 1);
  await serving.call("KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest("k", "l")), () => undefined);
  await serving.call("KV/Compact", encodeCompactionRequest({ revision: 6, physical: true }), () => undefined);
  await serving.pass(1000);
  await serving.put("more", big);
});

test("the alarm stays until space was freed, even if the store is below the quota", async () => {
  const serving = await Serving.start({ quotaBytes: 120_000 });
  const { alarms } = serving.machine.member.replica.applyContext;
  const remove = (key: string) =>
    serving.call("KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest(key, "")), () => undefined);
  const compact = (revision: number) =>
    serving.call("KV/Compact", encodeCompactionRequest({ revision, physical: true }), () => undefined);
  for (const key of ["a", "b", "c", "d"]) await serving.put(key, "x".repeat(10_000));
  const refused = encodePutRequest(putRequest("big", "x".repeat(70_000)));
  assert.equal(await serving.fails("KV/Put", refused), "8 etcdserver: mvcc: database space exceeded");
  await serving.pass(3000);
  assert.equal(alarms.get(1).length, 1, "half of the quota is free, but nothing was freed");
  await remove("a");
  await compact(6);
  await serving.pass(3000);
  assert.equal(alarms.get(1).length, 0, "something was freed, and half of the quota is free");
});

test("only serializable reads are served without a read index, and a waiting read keeps its keys", async (t) => {
  const serving = await Serving.start();
  for (const key of ["a", "b", "c"]) await serving.put(key, "v");
  const { engine } = serving.machine.member.replica;
  const waiting: (() => void)[] = [];
  t.mock.getter(engine, "canReadNow", () => false);
  t.mock.method(engine, "barrier", (ready: () => void) => void waiting.push(ready));
  const [stale, fresh] = [rangeRequest("a", "c", { serializable: true }), rangeRequest("a", "c")];
  const bytes = encodeRangeRequest(fresh);
  const calls = [
    serving.begin("KV/Range", bytes),
    serving.begin("KV/Range", encodeRangeRequest(stale)),
    serving.begin("KV/Txn", txn([op.range(stale)], [op.range(fresh)])),
    serving.begin("KV/Txn", txn([op.range(stale)], [op.range(stale)])),
  ];
  // A socket reuses its buffer.
  bytes.fill(0);
  await serving.pass(10);
  assert.deepEqual(
    calls.map(({ done }) => done),
    [false, true, false, true],
  );
  for (const ready of waiting) ready();
  await serving.until(Promise.all(calls.map(({ ended }) => ended)));
  assert.equal(decodeRangeResponse(calls[0]!.messages[0]!).count, 2);
});

test("reads fail without a read index, and after a restart even serializable ones need it", async (t) => {
  const serving = await Serving.start();
  const { replica } = serving.machine.member;
  t.mock.getter(replica.engine, "canReadNow", () => false);
  t.mock.method(replica, "read", (waiter: Parameters<typeof replica.read>[0]) =>
    waiter.failed(errors.timeout),
  );
  for (const [serializable, starting] of [
    [false, false],
    [true, false],
    [true, true],
  ] as const) {
    replica.conditions.set("starting", starting);
    const range = rangeRequest("a", "", { serializable });
    const calls = ["KV/Range", "KV/RangeStream"].map((method) =>
      serving.begin(method, encodeRangeRequest(range)),
    );
    for (const { error } of [...calls, serving.begin("KV/Txn", txn([op.range(range)]))])
      assert.equal(error, serializable && !starting ? undefined : errors.timeout);
  }
});

test("every kind of write above the quota is rejected before it is proposed", async (t) => {
  const serving = await Serving.start();
  const { alarms, replica } = serving.machine.member;
  t.mock.method(alarms, "admits", () => false);
  const { mock } = t.mock.method(alarms, "whenRaised", (fail: () => void) => fail());
  for (const [method, message] of [
    ["KV/Put", encodePutRequest(putRequest("a", ""))],
    ["KV/Txn", txn([put("a")])],
    ["KV/Txn", txn([put("a"), remove("b", "c")])],
    ["Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 0n, ttl: 5 })],
  ] as const)
    assert.equal(await serving.call(method, message, () => 0), errors.noSpace);
  assert.deepEqual([mock.callCount(), replica.store.currentRevision], [4, 1]);
});

test("writes in one batch have their own revisions in complete headers, and only a physical compaction waits", async (t) => {
  const serving = await Serving.start();
  const { compaction, replica } = serving.machine.member;
  t.mock.method(compaction, "whenDone", () => {});
  const calls = [
    serving.begin("KV/Put", encodePutRequest(putRequest("a", "old"))),
    serving.begin("KV/Put", encodePutRequest(putRequest("a", "", { prevKv: true }))),
    serving.begin("KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest("a"))),
    serving.begin("KV/Txn", txn([put("a")])),
    ...[false, true].map((physical, at) =>
      serving.begin("KV/Compact", encodeCompactionRequest({ revision: 2 + at, physical })),
    ),
  ];
  await serving.pass(100);
  const header = {
    clusterId: replica.membership.clusterId,
    memberId: replica.localId,
    raftTerm: replica.engine.term,
  };
  // All responses begin with their header.
  const headers = calls.map(
    ({ messages: [bytes] }) => bytes && decodePutResponse(bytes.subarray(0, 2 + bytes[1]!)).header,
  );
  assert.deepEqual(headers, [...[2, 3, 4, 5, 5].map((revision) => ({ ...header, revision })), undefined]);
  assert.equal(Buffer.from(decodePutResponse(calls[1]!.messages[0]!).prevKv!.value).toString(), "old");
});

test("a read that waits for its turn keeps its keys, and is refused if the member then sends its clients away", async (t) => {
  const serving = await Serving.start();
  await serving.put("key", "value");
  const { engine, conditions } = serving.machine.member.replica;
  const waiting: (() => void)[] = [];
  t.mock.getter(engine, "canReadNow", () => false);
  t.mock.method(engine, "barrier", (ready: () => void) => void waiting.push(ready));
  const range = rangeRequest("k", "l");
  const health = () => serving.begin("/grpc.health.v1.Health/Check", new Uint8Array(0)).messages[0]![1];
  for (const isLagging of [false, true]) {
    const calls = ["Range", "RangeStream", "Txn"].map((name) => {
      const bytes = name === "Txn" ? txn([op.range(range)]) : encodeRangeRequest(range);
      const call = serving.begin(`KV/${name}`, bytes);
      bytes.fill(0);
      return call;
    });
    const { mock } = t.mock.getter(FairQueue.prototype, "hasTime", () => false);
    for (const ready of waiting.splice(0)) ready();
    mock.restore();
    assert.ok(calls.every(({ done }) => !done));
    conditions.set("lagging", isLagging);
    assert.equal(health(), isLagging ? 2 : 1);
    await serving.until(Promise.all(calls.map(({ ended }) => ended)));
    for (const { error, messages } of calls)
      assert.equal(error ?? Buffer.concat(messages).includes("value"), isLagging ? CANNOT_KEEP_UP : true);
  }
});

test("writes wait for a backlog or near the quota, locks only for their own backlog, and reads for neither", async (t) => {
  const serving = await Serving.start({ quotaBytes: 1 << 20 });
  const { proposals } = serving.machine.member.replica;
  for (const [state, expected] of [
    [{ backlog: 3000, lockBacklog: 0 }, [false, true, true]],
    [{ backlog: 1500, lockBacklog: 1500 }, [true, false, true]],
    [{ backlog: 1, bytes: 1 << 19 }, [false, true, true]],
  ] as const) {
    for (const [name, value] of Object.entries(state)) t.mock.getter(proposals, name as "bytes", () => value);
    const calls = ["KV/DeleteRange", "/v3lockpb.Lock/Unlock", "KV/Range"].map((method) =>
      serving.begin(method, encodeRangeRequest(rangeRequest("a"))),
    );
    await serving.pass(30);
    t.mock.reset();
    assert.deepEqual(
      calls.map(({ done }) => done),
      expected,
    );
    await serving.until(Promise.all(calls.map(({ ended }) => ended)));
  }
});

test("only root sees the load, and a member that may lag denies a costly transaction only after a read index", async (t) => {
  const member = await AuthenticatedMember.start();
  const { serving } = member;
  const { replica } = serving.machine.member;
  await member.asRoot("KV/Range", encodeRangeRequest(rangeRequest("a/1", "a/2")));
  const load = (user: string) => member.call(LOAD_PATH, new Uint8Array(0), user);
  assert.equal((await load("ada")).error, errors.permissionDenied);
  const { prefixes, callers } = JSON.parse(Buffer.concat((await load("root")).messages).toString());
  assert.deepEqual([prefixes[0].name, prefixes[0].lists > 0, callers[0].name], ["a", true, "root@127.0.0.1"]);
  t.mock.getter(replica.engine, "canReadNow", () => false);
  const { mock } = t.mock.method(replica, "read", (_: Parameters<typeof replica.read>[0]) => {});
  for (const expected of [errors.permissionDenied, undefined]) {
    const call = serving.begin("KV/Txn", txn([put("a"), remove("b", "c")]), member.optionsOf("ada"));
    await serving.pass(10);
    assert.equal(call.done, false);
    if (expected === undefined)
      await member.asRoot(
        "Auth/UserGrantRole",
        encodeAuthUserGrantRoleRequest({ user: "ada", role: "root" }),
      );
    mock.calls.at(-1)!.arguments[0]!.ready();
    await serving.until(call.ended);
    assert.equal(call.error, expected);
  }
});
