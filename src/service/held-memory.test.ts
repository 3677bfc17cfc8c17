// Goal: memory that services hold for clients is counted per server and is limited. Method: a real member on
// a simulated disk, small limits, and clients that do not read.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../base/errors.ts";
import { HeldMemory } from "../base/held-memory.ts";
import type { BidiMethod, UnaryMethod } from "../ports/call.ts";
import { putRequest, rangeRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import {
  decodeRangeResponse,
  decodeWatchResponse,
  encodePutRequest,
  encodeRangeRequest,
  encodeWatchRequest,
  SortOrder,
} from "../wire/generated/etcdserverpb.ts";
import { HealthService } from "./health.ts";
import { LocalCall, type LocalCallOptions } from "./local-call.ts";
import { methodTable } from "./methods.ts";

const ALL = encodeRangeRequest(rangeRequest("k", "l"));

function list(
  serving: Serving,
  memory: HeldMemory,
  options: LocalCallOptions = {},
  request = ALL,
): LocalCall {
  const { member } = serving.machine;
  const method = methodTable(member, new HealthService(), memory).get(
    "/etcdserverpb.KV/Range",
  ) as UnaryMethod;
  const call = new LocalCall(options);
  method.handle(call, request);
  return call;
}

test("unread lists count against their server's limit until they are read", async () => {
  const serving = await Serving.start();
  for (let n = 0; n < 10; n++) await serving.put(`k${n}`, "v".repeat(50_000));
  const full = new HeldMemory({ listBytesMax: 600_000 });
  const other = new HeldMemory({ listBytesMax: 600_000 });
  const first = list(serving, full, { reading: false });
  assert.ok(full.lists > 500_000, `${full.lists} bytes`);
  const second = list(serving, full, { reading: false });
  assert.ok(full.lists < 600_000, "above the limit, a list is encoded while it is read");
  assert.equal(other.lists, 0);
  list(serving, other, { reading: false });
  assert.ok(other.lists > 500_000);
  await serving.pass(50);
  for (const call of [first, second]) {
    while (!call.done) call.read(1);
    assert.equal(decodeRangeResponse(call.messages[0]!).kvs.length, 10);
  }
  assert.equal(full.lists, 0);
});

test("with many unread responses, short lists are also encoded while they are read", async () => {
  const serving = await Serving.start();
  for (let n = 0; n < 10; n++) await serving.put(`k${n}`, "v".repeat(1000));
  const memory = new HeldMemory({ listBytesMax: 100_000 });
  memory.responses = 100_001;
  let chunks = 0;
  const call = list(serving, memory, { reading: false, onChunk: () => chunks++ });
  await serving.pass(50);
  assert.equal(chunks, 0, "nothing is encoded before the client reads");
  while (!call.done) call.read(1);
  assert.equal(decodeRangeResponse(call.messages[0]!).kvs.length, 10);
});

test("the rows of a sorted list count until its client has read them", async () => {
  const serving = await Serving.start();
  for (let n = 0; n < 2000; n++)
    serving.begin("KV/Put", encodePutRequest(putRequest(`k${n}`, "v".repeat(100))));
  await serving.pass(1000);
  const memory = new HeldMemory({ requestBytesMax: 10_000 });
  const sorted = encodeRangeRequest(rangeRequest("k", "l", { sortOrder: SortOrder.DESCEND }));
  const [first, second] = [1, 2].map(() => list(serving, memory, { reading: false, memory }, sorted));
  await serving.pass(50);
  assert.deepEqual([first!.error, second!.error], [undefined, errors.tooManyRequests]);
  for (const call of [first!, second!]) call.read();
  assert.deepEqual([decodeRangeResponse(first!.messages[0]!).kvs.length, memory.requests], [2000, 0]);
});

test("a watcher above the memory limit is rejected on its stream, and cancelling one frees memory", async () => {
  const serving = await Serving.start();
  const table = methodTable(serving.machine.member, new HealthService());
  const method = table.get("/etcdserverpb.Watch/Watch") as BidiMethod;
  let kept = 0;
  class Call extends LocalCall {
    override keep(bytes: number): boolean {
      kept += bytes;
      return kept <= 2000;
    }
  }
  const call = new Call();
  const stream = method.open(call);
  const create = encodeWatchRequest({
    requestUnion: {
      case: "createRequest",
      value: {
        key: Buffer.alloc(1000, "k"),
        rangeEnd: new Uint8Array(0),
        startRevision: 0,
        progressNotify: false,
        filters: [],
        prevKv: false,
        watchId: 0n,
        fragment: false,
      },
    },
  });
  stream.message(create);
  stream.message(create);
  stream.message(encodeWatchRequest({ requestUnion: { case: "cancelRequest", value: { watchId: 0n } } }));
  assert.equal(kept, 0);
  stream.message(create);
  const answers = call.messages.map((bytes) => decodeWatchResponse(bytes));
  assert.deepEqual(
    answers.map(({ created, canceled, cancelReason }) => [created, canceled, cancelReason]),
    [
      [true, false, ""],
      [true, true, "etcdserver: too many requests"],
      [false, true, ""],
      [true, false, ""],
    ],
  );
});
