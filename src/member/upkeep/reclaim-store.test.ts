// Goal: reclaim moves each live value to its own row, and not while a checkpoint describes the old places. Method: a real
// member with several values in each revision.
import assert from "node:assert/strict";
import { test } from "node:test";
import { op, putRequest, rangeRequest } from "../../sim/client.ts";
import { Serving } from "../../sim/testing/member.ts";
import {
  decodeRangeResponse,
  encodeCompactionRequest,
  encodeRangeRequest,
  encodeTxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { reclaimStore } from "./reclaim-store.ts";

test("Defragment moves the values of transactions and changes none, also for a restart", async () => {
  const serving = await Serving.start();
  const send = (method: string, request: Uint8Array) => serving.until(serving.begin(method, request).ended);
  for (let n = 0; n < 12; n++) {
    const success = [`a${n}`, "dead", `b${n}`].map((key) =>
      op.put(putRequest(key, `${key}/${n}`.repeat(400))),
    );
    await send("KV/Txn", encodeTxnRequest({ compare: [], success, failure: [] }));
  }
  const list = async () => {
    const response = await serving.call(
      "KV/Range",
      encodeRangeRequest(rangeRequest("a", "z")),
      decodeRangeResponse,
    );
    assert.ok("kvs" in response && response.count === 25);
    return response.kvs;
  };
  const { store } = serving.machine.member.replica;
  const [before, file] = [await list(), store.fileOf(store.slotAt(2, 2))];
  await send("KV/Compact", encodeCompactionRequest({ revision: 13, physical: true }));
  await send("Maintenance/Defragment", new Uint8Array());
  assert.deepEqual(
    [await list(), store.liveBytesOf(file), reclaimStore(store).relocatable],
    [before, 0, true],
  );
  serving.machine.powerLoss();
  await serving.boot();
  assert.deepEqual(await list(), before);
  const restarted = serving.machine.member.replica.store;
  restarted.checkpoint();
  assert.equal(reclaimStore(restarted).relocatable, false);
});
