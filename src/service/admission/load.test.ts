// Goal: the load estimate is exact for few requests, close for many, bounded in memory, and drops old requests. Method:
// requests through the counter, on a manual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8ToBytes } from "../../base/bytes.ts";
import type { ServerCall, UnaryMethod } from "../../ports/call.ts";
import type { Clock } from "../../ports/clock.ts";
import { op, putRequest, rangeRequest } from "../../sim/client.ts";
import { createPutRequest, encodePutRequest, encodeTxnRequest } from "../../wire/generated/etcdserverpb.ts";
import { pipelineOf } from "../testing/requests.ts";
import { LoadCounter, watchesByCaller } from "./load.ts";

function start() {
  const time = { now: 0, handled: 0, sampled: 0 };
  const clock = { now: () => time.now } as Pick<Clock, "now">;
  const counter = new LoadCounter(clock);
  const pipeline = pipelineOf({ count: counter }, { clock });
  const sender = (key: string, host: string, name = "", method = "Put", request?: Uint8Array) => {
    const { handle } = pipeline.method(`/etcdserverpb.KV/${method}`, {
      kind: "unary",
      handle: () => void time.handled++,
    }) as UnaryMethod;
    const peer = { remoteAddress: `${host}:5000`, commonName: undefined };
    const call = {
      peer,
      get caller() {
        time.sampled++;
        return { name };
      },
    } as ServerCall;
    const message = request ?? encodePutRequest({ ...createPutRequest(), key: utf8ToBytes(key) });
    return () => handle(call, message);
  };
  return { time, counter, sender };
}

test("a few requests are counted exactly, and forgotten after a minute", () => {
  const { time, counter, sender } = start();
  for (let count = 0; count < 20; count++) sender("/registry/pods/a/b", "10.0.0.1", "ada")();
  time.now = 8000;
  const row = { reads: 0, lists: 0, writes: 2.5, bytes: 50 };
  assert.deepEqual(counter.report(), {
    prefixes: [{ name: "/registry/pods", ...row }],
    callers: [{ name: "ada@10.0.0.1", ...row }],
  });
  time.now = 70_000;
  assert.deepEqual(counter.report(), { prefixes: [], callers: [] });
});

test("the reads of a prefix add nothing to its written bytes", () => {
  const { counter, sender } = start();
  // A read has its key in the same field as a put.
  for (const method of ["Put", "Range", "Range"]) sender("/shop/a", "10.0.0.1", "", method)();
  assert.deepEqual(counter.report().prefixes, [{ name: "/shop", reads: 2, lists: 0, writes: 1, bytes: 9 }]);
});

test("a transaction counts as a write only if a branch writes", () => {
  const { counter, sender } = start();
  const [get, put] = [op.range(rangeRequest("/shop/a")), op.put(putRequest("/shop/a", ""))];
  const txns = [[get], [], [put]].map((failure) =>
    encodeTxnRequest({ compare: [], success: [get], failure }),
  );
  for (const txn of txns) sender("", "10.0.0.1", "", "Txn", txn)();
  assert.deepEqual(counter.report().prefixes, [
    { name: "/shop", reads: 2, lists: 0, writes: 1, bytes: txns[2]!.length },
  ]);
});

test("of a million requests few are sampled, and callers that take turns get their shares", () => {
  const { time, counter, sender } = start();
  const [often, seldom] = [sender("a/1", "10.0.0.1"), sender("b/1", "10.0.0.2")];
  for (let count = 0; count < 1_000_000; count++) (count % 4 === 0 ? seldom : often)();
  time.now = 10_000;
  const [first, second] = counter.report().callers;
  assert.ok(Math.abs(first!.writes - 75_000) < 10_000 && Math.abs(second!.writes - 25_000) < 10_000);
  assert.ok(time.handled === 1_000_000 && time.sampled < 2000, `${time.sampled} samples`);
  // A flood lowers the sampling rate, but the few requests that follow the flood must still be counted.
  sender("c/1", "10.0.0.3")();
  assert.equal(counter.report().prefixes[2]!.name, "c");
});

test("the watches of all streams of a caller are summed, and the caller with the most comes first", () => {
  const stream = (remoteAddress: string, watchCount: number) => ({
    call: { peer: { remoteAddress } } as ServerCall,
    watchCount,
  });
  const streams = [stream("10.0.0.1:1", 5), stream("10.0.0.2:1", 4), stream("10.0.0.2:2", 3)];
  assert.deepEqual(watchesByCaller(new Set(streams)), [
    { name: "10.0.0.2", count: 7 },
    { name: "10.0.0.1", count: 5 },
  ]);
});
