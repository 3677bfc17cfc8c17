// Goal: every way to serve a read gives the same response, also if values are cold or damaged, and releases what it has
// pinned however it ends. Method: a simulated member whose reader throws, compared with the apply code's response.
import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseId, type Revision } from "../base/brand.ts";
import { ColdDataError } from "../base/cold-data.ts";
import { errors } from "../base/errors.ts";
import type { Applied } from "../core/apply/applier.ts";
import { laterRange } from "../core/apply/later-range.ts";
import { readTxn } from "../core/apply/txn.ts";
import type { FileNumber } from "../core/mvcc/contract.ts";
import { newSlotList } from "../core/mvcc/slot-list.ts";
import { compare, op, putRequest, rangeRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import { CorruptionError } from "../storage/log/errors.ts";
import * as pb from "../wire/generated/etcdserverpb.ts";
import { LocalCall } from "./local-call.ts";
import { LaterRowsWaiter } from "./txn/later-rows.ts";
import { isLongTxn } from "./txn/txn-reply.ts";

const ABSENT = compare("k10", pb.CompareTarget.VERSION, pb.CompareResult.EQUAL, {
  case: "version",
  value: 0,
});
const list = (fields: Partial<pb.RangeRequest> = {}) => rangeRequest("k", "l", fields);
const txnOf = (range: pb.RangeRequest) => ({
  compare: [ABSENT],
  success: [op.range(list({ revision: 2 }))],
  failure: [op.range(range)],
});
const rangeIn = ({ responses }: pb.TxnResponse) => responses[0]!.response!.value as pb.RangeResponse;
const encode = (method: string, range: pb.RangeRequest) =>
  method === "KV/Txn" ? pb.encodeTxnRequest(txnOf(range)) : pb.encodeRangeRequest(range);

/** Revision 2 has 80 keys, revision 3 adds a large one, and revision 4 changes one. */
async function filled(): Promise<Serving> {
  const serving = await Serving.start();
  const success = Array.from({ length: 80 }, (_, n) => op.put(putRequest(`k${10 + n}`, `${n}`.padEnd(900))));
  await serving.call("KV/Txn", pb.encodeTxnRequest({ compare: [], success, failure: [] }), () => 0);
  await serving.put("kz", "z".repeat(270_000));
  await serving.put("k11", "new");
  return serving;
}

function responseOf(method: string, messages: Uint8Array[]): pb.RangeResponse {
  if (method === "KV/Txn") return rangeIn(pb.decodeTxnResponse(messages[0]!));
  if (method === "KV/Range") return pb.decodeRangeResponse(messages[0]!);
  const chunks = messages.map((bytes) => pb.decodeRangeStreamResponse(bytes).rangeResponse!);
  return { ...chunks.at(-1)!, kvs: chunks.flatMap(({ kvs }) => kvs) };
}

test("reads and snapshots are the same if memory is short, or a value is cold or is being repaired", async () => {
  const serving = await filled();
  const { reader, ownDamage, clock, store, applyContext } = serving.machine.member.replica;
  const later = (retry: () => void): undefined => void clock.endOfTurn(retry);
  class Cold extends ColdDataError {
    add = () => true;
    whenRead = (retry: () => void) => later(retry) ?? true;
  }
  let [reads, fault]: [number, Error | undefined] = [0, undefined];
  const copyValue = reader.copyValue.bind(reader);
  reader.copyValue = (...place) => {
    if (fault !== undefined && [1, 2, 75].includes(++reads)) throw fault;
    copyValue(...place);
  };
  // Without a read window, a snapshot also copies each value.
  Object.assign(reader, { readRange: () => 0 });
  ownDamage.retryLater = (_, retry) => later(retry);
  const ranges = [
    rangeRequest("kz"),
    list(),
    list({ limit: 70 }),
    list({ limit: 3, revision: 3 }),
    list({ keysOnly: true, limit: 80 }),
    list({ countOnly: true, revision: 2 }),
    list({ sortOrder: 2 }),
    list({ minModRevision: 4 }),
  ];
  const expected = ranges.map((range) => rangeIn(readTxn(applyContext, txnOf(range)) as pb.TxnResponse));
  const bytesOf = (response: pb.RangeResponse) =>
    Buffer.from(pb.encodeRangeResponse({ ...response, header: undefined }));
  const read = async (method: string, message: Uint8Array): Promise<Uint8Array[]> => {
    reads = 0;
    const call = serving.begin(method, message);
    await serving.until(call.ended);
    assert.deepEqual(
      [call.error, store.readers, store.compactionHeld, serving.clientMemory.lists],
      [undefined, 0, false, 0],
    );
    return call.messages;
  };
  const digests = new Set<string>();
  serving.clientMemory.limits = { ...serving.clientMemory.limits, rowCacheBytesMax: 0 };
  for (fault of [undefined, new Cold(), new CorruptionError("", 0, "")]) {
    // Damage is met while lists are streamed.
    if (fault instanceof CorruptionError)
      serving.clientMemory.limits = { ...serving.clientMemory.limits, listBytesMax: -1 };
    for (const [at, range] of ranges.entries())
      for (const method of ["KV/Range", "KV/Txn", ...(at < 6 ? ["KV/RangeStream"] : [])]) {
        const response = responseOf(method, await read(method, encode(method, range)));
        assert.ok(
          response.header?.revision === 4 && bytesOf(response).equals(bytesOf(expected[at]!)),
          `${method} ${at} ${fault?.name}`,
        );
      }
    digests.add(`${(await read("Maintenance/Snapshot", new Uint8Array(0))).at(-1)}`);
  }
  assert.equal(digests.size, 1);
});

test("a read in steps ends and releases its revision if users change, its store is replaced or its client leaves", async (t) => {
  const serving = await filled();
  const { callers, replica } = serving.machine.member;
  serving.clientMemory.limits = { ...serving.clientMemory.limits, listBytesMax: 0 };
  for (const [method, range] of [
    ["KV/Range", list()],
    ["KV/Range", list({ sortOrder: 2 })],
    ["KV/Txn", list()],
    ["KV/RangeStream", list()],
  ] as const)
    for (const error of [errors.authOldRevision, errors.compacted, errors.canceled]) {
      if (error === errors.authOldRevision) t.mock.method(callers, "recheckAuth", () => error);
      else if (method === "KV/RangeStream") continue;
      const call = serving.begin(method, encode(method, range), { reading: false });
      await serving.pass(1);
      if (error === errors.compacted) t.mock.getter(replica.store, "retired", () => true);
      if (error === errors.canceled) call.cancel();
      call.read();
      t.mock.reset();
      assert.deepEqual(
        [call.cancellation.reason, call.messages.length, replica.store.readers],
        [error, 0, 0],
        method,
      );
    }
});

test("RangeStream halves its chunks while they have more than twice the maximum size of a request", async () => {
  const serving = await Serving.start({ requestBytesMax: 2000 });
  for (let n = 0; n < 21; n++) await serving.put(`k${n}`, "v".repeat(1000));
  const call = serving.begin("KV/RangeStream", pb.encodeRangeRequest(list({ limit: 20 })));
  await serving.until(call.ended);
  assert.deepEqual(
    call.messages.map((bytes) => pb.decodeRangeStreamResponse(bytes).rangeResponse!.kvs.length),
    [10, 5, 2, 2, 1],
  );
});

const expectedOf = (serving: Serving, range: pb.RangeRequest) =>
  rangeIn(
    readTxn(serving.machine.member.replica.applyContext, { ...txnOf(range), success: [] }) as pb.TxnResponse,
  );
const isSame = (a: pb.RangeResponse, b: pb.RangeResponse): boolean =>
  Buffer.compare(pb.encodeRangeResponse({ ...a, header: b.header }), pb.encodeRangeResponse(b)) === 0;

test("a read of an old revision pins that revision, and is complete although it is compacted meanwhile", async (t) => {
  const serving = await filled();
  const { store, longReads } = serving.machine.member.replica;
  serving.clientMemory.limits = { ...serving.clientMemory.limits, listBytesMax: 0 };
  const [pin, send] = [t.mock.method(store, "pin").mock, t.mock.method(longReads, "send").mock];
  for (const [method, fields] of [
    ["KV/Range", {}],
    ["KV/Range", { sortOrder: 2 }],
    ["KV/RangeStream", { countOnly: true }],
    ["KV/Txn", {}],
  ] as const) {
    const revision = store.currentRevision;
    const range = list({ ...fields, revision });
    const latest = await serving.put("k11", `after ${revision}`);
    const expected = expectedOf(serving, range);
    for (const mock of [pin, send]) mock.resetCalls();
    const txn = { ...txnOf(range), success: [] };
    const bytes = method === "KV/Txn" ? pb.encodeTxnRequest(txn) : pb.encodeRangeRequest(range);
    const call = serving.begin(method, bytes, { reading: false });
    bytes.fill(0);
    const pinned = pin.calls.map(({ arguments: [at] }) => at);
    assert.deepEqual(pinned, method === "KV/Txn" ? [revision, latest] : [revision], method);
    await serving.put("k11", "");
    await serving.call(
      "KV/Compact",
      pb.encodeCompactionRequest({ revision: latest, physical: true }),
      () => 0,
    );
    call.read();
    const response = responseOf(method, call.messages);
    assert.ok(isSame(response, expected), method);
    assert.deepEqual(
      [response.header!.revision, store.readers, send.calls.map(({ arguments: given }) => given[3])],
      [latest, 0, range.countOnly ? [] : [revision]],
    );
  }
});

test("a long transaction succeeds only if all its compares hold, and is long only beyond 1,000 keys or 4 MiB", async () => {
  const serving = await filled();
  const { applyContext } = serving.machine.member.replica;
  const exists = { ...ABSENT, result: pb.CompareResult.GREATER };
  const success = [op.range(list({ revision: 2, limit: 1 })), op.range(rangeRequest("absent"))];
  for (const compares of [
    [],
    [exists, exists],
    [ABSENT, exists],
    [exists, ABSENT],
    [exists, ABSENT, exists],
  ]) {
    const request = {
      compare: compares,
      success,
      failure: compares.length > 2 ? [] : [op.range(rangeRequest("k11"))],
    };
    const response = (await serving.call(
      "KV/Txn",
      pb.encodeTxnRequest(request),
      pb.decodeTxnResponse,
    )) as pb.TxnResponse;
    const expected = { ...(readTxn(applyContext, request) as pb.TxnResponse), header: response.header };
    assert.equal(response.succeeded, !compares.includes(ABSENT));
    assert.deepEqual(pb.encodeTxnResponse(response), pb.encodeTxnResponse(expected));
  }
  const isLong = (count: number, range: pb.RangeRequest) =>
    isLongTxn(applyContext, { compare: [], success: [], failure: Array(count).fill(op.range(range)) });
  for (const [most, range] of [
    [12, rangeRequest("k", "kz")],
    [15, rangeRequest("kz")],
    [1, rangeRequest("k10", "", { revision: 2 })],
    [0, list({ revision: 2 })],
  ] as const)
    assert.deepEqual([isLong(most, range), isLong(most + 1, range)], [false, true]);
  const wide = { ...ABSENT, rangeEnd: Buffer.from("kz") };
  assert.deepEqual(
    [12, 13].map((count) =>
      isLongTxn(applyContext, { compare: Array(count).fill(wide), success: [], failure: [] }),
    ),
    [false, true],
  );
});

test("lists of very many keys, or of very many deleted ones, are the same with and without cached blocks", async () => {
  const serving = await Serving.start();
  const { store, replaced } = serving.machine.member.replica;
  const { clientMemory } = serving;
  await serving.put("k10", "");
  const name = (n: number): string => `k${200_000 + n}`;
  const write = store.write();
  for (let n = 0; n < 16_400; n++) write.put(Buffer.from(name(n)), leaseId(0n), 1 as FileNumber, 0, 0);
  write.end();
  const read = async (range: pb.RangeRequest) =>
    (await serving.call(
      "KV/Range",
      pb.encodeRangeRequest(range),
      pb.decodeRangeResponse,
    )) as pb.RangeResponse;
  const { kvs, more, count } = await read(list({ limit: 16_390 }));
  assert.deepEqual([kvs.length, more, count], [16_390, true, 16_401]);
  assert.ok(kvs.every(({ key }, at) => at === 0 || String.fromCharCode(...key) === name(at - 1)));
  const removal = store.write();
  removal.delete(Buffer.from(name(0)), Buffer.from(name(16_000)), newSlotList());
  removal.end();
  for (const listBytesMax of [1 << 20, -1]) {
    clientMemory.limits = { ...clientMemory.limits, listBytesMax };
    for (const limit of [0, 0, 400, 333]) {
      const { kvs, more, count } = await read(list({ limit }));
      assert.deepEqual([kvs.length, more, count], [limit || 401, limit > 0, 401]);
      assert.ok(kvs.every(({ key }, at) => at === 0 || String.fromCharCode(...key) === name(15_999 + at)));
    }
  }
  assert.ok(clientMemory.rowCache!.bytes > 0);
  replaced.emit();
  assert.equal(clientMemory.rowCache!.bytes, 0);
});

test("the deferred rows of a write are read in a later turn, and its pins and memory are released however it ends", async (t) => {
  const serving = await filled();
  const { replica } = serving.machine.member;
  const { store, reader, clock, applyContext } = replica;
  class Cold extends ColdDataError {
    add = () => true;
    whenRead(retry: () => void): boolean {
      clock.endOfTurn(retry);
      return true;
    }
  }
  const request = rangeRequest("k", "kz", { limit: 70, sortOrder: 2 });
  const expected = expectedOf(serving, request);
  for (const [event, outcome] of [
    ["none", ["applied"]],
    ["cold", ["applied"]],
    ["error", ["applied"]],
    ["large", [errors.noSpace.code]],
    ["replaced", [errors.timeout.code]],
    ["canceled", []],
  ] as const) {
    const [call, seen, filledIn, held] = [new LocalCall(), [] as unknown[], [] as boolean[], [] as number[]];
    t.mock.method(applyContext.budget, "hold", (bytes: number) => void held.push(bytes));
    t.mock.method(applyContext.budget, "release", (bytes: number) => void held.push(-bytes));
    const range = laterRange(
      request,
      (rows) => filledIn.push(isSame({ ...rows, header: undefined }, expected)),
      4 as Revision,
      undefined,
    );
    range.pins.push(store.pin(range.at));
    const later = { ranges: [range], bytes: event === "large" ? (256 << 20) - 70 * 2048 - 1000 : 0 };
    const result = { response: { later }, error: event === "error" ? errors.timeout : undefined };
    const next = {
      applied: () => seen.push("applied"),
      failed: ({ code }: { code: number }) => seen.push(code),
    };
    new LaterRowsWaiter(replica, call, next).applied(result as unknown as Applied);
    assert.deepEqual(filledIn, []);
    if (event === "cold")
      t.mock.method(reader, "readValue").mock.mockImplementationOnce(() => {
        throw new Cold();
      }, 20);
    if (event === "replaced") t.mock.getter(store, "retired", () => true);
    if (event === "canceled") call.cancel();
    await serving.pass(10);
    t.mock.reset();
    const isRead = event === "none" || event === "cold";
    assert.deepEqual([seen, filledIn, store.readers], [outcome, isRead ? [true] : [], 0], event);
    assert.deepEqual(held, isRead ? [70 * 903, -70 * 903] : []);
  }
});
