// Goal: every way to serve a read gives the same response, also if values are cold or damaged, and releases what it has
// pinned however it ends. Method: a simulated member whose reader throws, compared with the apply code's response.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ColdDataError } from "../base/cold-data.ts";
import { errors } from "../base/errors.ts";
import { readTxn } from "../core/apply/txn.ts";
import { compare, op, putRequest, rangeRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import { CorruptionError } from "../storage/log/errors.ts";
import * as pb from "../wire/generated/etcdserverpb.ts";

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
