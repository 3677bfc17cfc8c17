// Goal: the watch stream follows etcd's protocol: created, rejected, cancelled, progress, fragments, compacted; and a
// slow client misses no event. Method: a member on a simulated clock, with decoded messages.
import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1ToBytes } from "../base/bytes.ts";
import { errors } from "../base/errors.ts";
import { HeldMemory } from "../base/held-memory.ts";
import { deleteRequest, putRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import { CorruptionError } from "../storage/log/errors.ts";
import {
  createWatchCreateRequest,
  decodeTxnResponse,
  decodeWatchResponse,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodeTxnRequest,
  encodeWatchRequest,
  FilterType,
  type RequestOp,
  type WatchCreateRequest,
  type WatchResponse,
} from "../wire/generated/etcdserverpb.ts";
import type { LocalCall, LocalCallOptions } from "./local-call.ts";
import { ENDED_ID_BYTES, ENDED_IDS_MAX, MESSAGE_OVERHEAD_BYTES, PROGRESS_REQUESTS_MAX } from "./watch.ts";

type Stream = {
  readonly call: LocalCall;
  create(key: string, options?: Partial<WatchCreateRequest>, end?: string): void;
  cancel(id: bigint): void;
  progress(): void;
  /** The messages since the last call, in a short text form. */
  news(): string[];
};

function openStream(serving: Serving, weight = 1, options: LocalCallOptions = {}): Stream {
  const { call, requests } = serving.open("Watch/Watch", { weight, ...options });
  let seen = 0;
  const send = (union: NonNullable<Parameters<typeof encodeWatchRequest>[0]["requestUnion"]>): void =>
    requests.message(encodeWatchRequest({ requestUnion: union }));
  return {
    call,
    create: (key, options = {}, end = "") =>
      send({
        case: "createRequest",
        value: {
          ...createWatchCreateRequest(),
          ...options,
          key: latin1ToBytes(key),
          rangeEnd: latin1ToBytes(end),
        },
      }),
    cancel: (watchId) => send({ case: "cancelRequest", value: { watchId } }),
    progress: () => send({ case: "progressRequest", value: {} }),
    news: () => {
      const lines = call.messages.slice(seen).map((message) => show(decodeWatchResponse(message)));
      seen = call.messages.length;
      return lines;
    },
  };
}

function show(response: WatchResponse): string {
  const { watchId, created, canceled, cancelReason, compactRevision, fragment, events } = response;
  const words = [`${watchId}@${response.header?.revision}`];
  if (created) words.push("created");
  if (canceled) words.push("canceled");
  if (cancelReason !== "") words.push(`(${cancelReason})`);
  if (compactRevision !== 0) words.push(`compacted ${compactRevision}`);
  if (fragment) words.push("fragment");
  for (const { kv, prevKv, type } of events) {
    const was = prevKv === undefined ? "" : ` was ${Buffer.from(prevKv.value)}`;
    const key = Buffer.from(kv!.key).toString();
    words.push(
      type === 1 ? `-${key}${was}` : `${key}=${Buffer.from(kv!.value).toString().slice(0, 8)}${was}`,
    );
  }
  return words.join(" ");
}

/** With this weight, a stream is full while it has any unread message. */
const FULL_AT_ONCE = 1 << 20;

async function readAll(serving: Serving, { call }: Stream): Promise<void> {
  call.reading = true;
  call.read();
  await serving.pass(50);
}

async function compact(serving: Serving, revision: number): Promise<void> {
  await serving.call("KV/Compact", encodeCompactionRequest({ revision, physical: true }), () => undefined);
}

test("a watch is created, gets its events, and is canceled", async () => {
  const serving = await Serving.start();
  const stream = openStream(serving);
  stream.create("a");
  stream.create("a", { prevKv: true }, "c");
  assert.deepEqual(stream.news(), ["0@1 created", "1@1 created"]);
  await serving.put("a", "1");
  await serving.put("b", "1");
  await serving.put("a", "2");
  assert.deepEqual(stream.news().sort(), ["0@2 a=1", "0@4 a=2", "1@2 a=1", "1@3 b=1", "1@4 a=2 was 1"]);
  stream.cancel(0n);
  stream.cancel(99n);
  await serving.put("a", "3");
  assert.deepEqual(stream.news(), ["0@4 canceled", "1@5 a=3 was 2"]);
  assert.equal(serving.machine.member.replica.hub.watcherCount, 1);
  stream.call.cancel();
  assert.equal(serving.machine.member.replica.hub.watcherCount, 0);
});

test("invalid watches are rejected, and the stream continues", async () => {
  const serving = await Serving.start();
  const stream = openStream(serving);
  stream.create("a", { watchId: 5n });
  stream.create("b", { watchId: 5n });
  stream.create("b", {}, "a");
  stream.create("b", { startRevision: -1 });
  stream.create("b", { watchId: 0n });
  stream.create("b", {}, "b");
  for (const watchId of [1n, 0n]) stream.create("b", { watchId }, "\0");
  assert.deepEqual(stream.news(), [
    "5@1 created",
    "-1@1 created canceled (mvcc: duplicate watch ID provided on the WatchStream)",
    "-1@1 created canceled (mvcc: watcher range is empty)",
    "-1@1 created canceled (etcdserver: mvcc: required revision has been compacted)",
    "0@1 created",
    "-1@1 created canceled (mvcc: watcher range is empty)",
    "1@1 created",
    "2@1 created",
  ]);
});

test("a watch from an old revision gets all events since, and a compacted one is canceled", async () => {
  const serving = await Serving.start();
  for (let n = 2; n <= 8; n++) await serving.put("a", String(n));
  await compact(serving, 5);
  const stream = openStream(serving);
  stream.create("a", { startRevision: 6 });
  stream.create("a", { startRevision: 3 });
  stream.create("a", { startRevision: 10 });
  await serving.pass(10);
  assert.deepEqual(stream.news(), [
    "0@8 created",
    "1@8 created",
    "2@8 created",
    "1@0 canceled compacted 5",
    "0@8 a=6 a=7 a=8",
  ]);
  await serving.put("a", "9");
  await serving.put("a", "10");
  assert.deepEqual(stream.news().sort(), ["0@10 a=10", "0@9 a=9", "2@10 a=10"]);
});

test("progress is sent on request once all events are sent, and periodically with progress_notify", async () => {
  const serving = await Serving.start({ watchProgressMillis: 1000 });
  const stream = openStream(serving);
  stream.progress();
  assert.deepEqual(stream.news(), [], "nobody watches");
  stream.create("a", { progressNotify: true });
  stream.create("b");
  await serving.put("other", "1");
  stream.progress();
  assert.deepEqual(stream.news(), ["0@1 created", "1@1 created", "-1@2"]);
  await serving.pass(1200);
  assert.deepEqual(stream.news(), ["0@2"]);
  stream.create("a", { startRevision: 2 });
  stream.progress();
  assert.deepEqual(stream.news(), ["2@2 created"], "one of the watchers is behind");
  await serving.pass(10);
  assert.deepEqual(stream.news(), ["-1@2"]);
});

test("a bounded number of progress requests wait for past events, or until their watcher is canceled", async () => {
  const serving = await Serving.start();
  await serving.put("a", "2");
  const stream = openStream(serving);
  stream.create("a", { startRevision: 2 });
  for (let n = 0; n < 1000; n++) stream.progress();
  await serving.pass(10);
  assert.deepEqual(stream.news(), ["0@2 created", "0@2 a=2", ...Array(PROGRESS_REQUESTS_MAX).fill("-1@2")]);
  stream.create("a", { startRevision: 2 });
  stream.progress();
  stream.cancel(1n);
  assert.deepEqual(stream.news(), ["1@2 created", "1@2 canceled", "-1@2"]);
});

test("a watcher that is catching up gets progress only up to the last event that it was sent", async () => {
  const serving = await Serving.start();
  // Each of these values needs a slice of its own.
  const put = (value: string): Promise<number> => serving.put("a", value.padEnd(600_000, "."));
  await put("2");
  const stream = openStream(serving, FULL_AT_ONCE, { reading: false });
  stream.create("a", { startRevision: 2 });
  stream.progress();
  await put("3");
  await put("4");
  await readAll(serving, stream);
  assert.deepEqual(stream.news(), [
    "0@2 created",
    "0@2 a=2.......",
    "-1@2",
    "0@3 a=3.......",
    "0@4 a=4.......",
  ]);
});

test("a watcher that has fallen behind gets no progress of either kind before its events", async () => {
  const serving = await Serving.start({ watchProgressMillis: 1000 });
  const stream = openStream(serving, FULL_AT_ONCE, { reading: false });
  stream.create("a", { progressNotify: true });
  await serving.put("a", "2");
  stream.progress();
  await serving.pass(1200);
  await readAll(serving, stream);
  assert.deepEqual(stream.news(), ["0@1 created", "0@2 a=2", "-1@2"]);
});

test("each filter of a watcher removes its kind of event", async () => {
  const serving = await Serving.start();
  const stream = openStream(serving);
  const { NOPUT, NODELETE } = FilterType;
  for (const filters of [[NOPUT], [NODELETE], [NOPUT, NODELETE], [NODELETE, NOPUT]])
    stream.create("a", { filters });
  stream.news();
  await serving.put("a", "2");
  await serving.call("KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest("a")), () => undefined);
  assert.deepEqual(stream.news(), ["1@2 a=2", "0@3 -a"]);
});

test("a progress request gets no response if a watcher starts in the future", async () => {
  const serving = await Serving.start();
  await serving.put("a", "2");
  const stream = openStream(serving);
  stream.create("b", { startRevision: 3 });
  stream.progress();
  stream.create("a", { startRevision: 2 });
  stream.progress();
  await serving.pass(10);
  await serving.put("b", "3");
  stream.progress();
  assert.deepEqual(stream.news(), ["0@2 created", "1@2 created", "1@2 a=2", "0@3 b=3", "-1@3"]);
});

test("a stream with a watcher that was compacted sends no progress until that watcher is canceled", async () => {
  const serving = await Serving.start();
  for (let n = 2; n <= 8; n++) await serving.put("a", String(n));
  await compact(serving, 5);
  const stream = openStream(serving);
  stream.create("b");
  stream.create("a", { startRevision: 2 });
  await serving.pass(10);
  stream.progress();
  assert.deepEqual(stream.news(), ["0@8 created", "1@8 created", "1@0 canceled compacted 5"]);
  stream.cancel(1n);
  stream.progress();
  assert.deepEqual(stream.news(), ["1@8 canceled", "-1@8"]);
});

test("of watchers that a compaction has ended, a stream keeps and pays for only the latest ids", async () => {
  const serving = await Serving.start();
  for (let n = 2; n <= 8; n++) await serving.put("a", String(n));
  await compact(serving, 5);
  const memory = new HeldMemory();
  const stream = openStream(serving, 1, { memory });
  stream.create("b");
  const before = memory.requests;
  const count = ENDED_IDS_MAX + 10;
  for (let n = 0; n < count; n++) stream.create("a", { startRevision: 2 });
  await serving.pass(1000);
  assert.equal(stream.news().filter((line) => line.endsWith("compacted 5")).length, count);
  assert.equal(memory.requests - before, ENDED_IDS_MAX * ENDED_ID_BYTES);
  stream.create("a", { watchId: BigInt(count) });
  assert.match(stream.news().join(), /duplicate watch ID/);
  for (let id = 1n; id <= count; id++) stream.cancel(id);
  assert.equal(stream.news().length, ENDED_IDS_MAX);
  assert.equal(memory.requests, before);
  stream.progress();
  assert.deepEqual(stream.news(), ["-1@8"]);
});

test("the events of one revision are split only for watchers that accept fragments", async () => {
  const serving = await Serving.start({ requestBytesMax: 200_000 });
  for (let n = 0; n < 8; n++) await serving.put(`k${n}`, "x".repeat(150_000));
  const [whole, split] = [false, true].map((fragment) => {
    const stream = openStream(serving);
    stream.create("k", { fragment, prevKv: true }, "l");
    return () => stream.call.messages.slice(1).map((message) => decodeWatchResponse(message).events.length);
  });
  await serving.pass(10);
  await serving.call("KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest("k", "l")), () => ({}));
  await serving.pass(10);
  assert.deepEqual(whole!(), [8]);
  assert.deepEqual(split!(), [4, 4]);
});

test("a revision too large to be joined arrives whole and in order", async () => {
  const serving = await Serving.start();
  const keys = Array.from({ length: 100 }, (_, n) => `k${100 + n}`);
  for (const key of keys) await serving.put(key, key.repeat(15_000));
  const streams = [false, true].map((fragment) => {
    const stream = openStream(serving);
    stream.create("k", { fragment, prevKv: true }, "l");
    return stream;
  });
  await serving.pass(10);
  await serving.call("KV/DeleteRange", encodeDeleteRangeRequest(deleteRequest("k", "l")), () => ({}));
  await serving.pass(100);
  for (const { call } of streams) {
    const events = call.messages.flatMap((message) => decodeWatchResponse(message).events);
    assert.ok(
      events.length === 100 &&
        events.every(({ prevKv }, n) => `${Buffer.from(prevKv!.value)}` === keys[n]!.repeat(15_000)),
    );
  }
  assert.equal(streams[0]!.call.messages.length, 2);
  assert.ok(streams[1]!.call.messages.every(({ length }) => length <= 2 << 20));
});

test("a large batch is split between events for watchers that accept fragments", async () => {
  const serving = await Serving.start({ requestBytesMax: 200_000 });
  const stream = openStream(serving);
  stream.create("k", { fragment: true }, "l");
  const success = (from: number): RequestOp[] =>
    Array.from({ length: 4 }, (_, n) => ({
      request: { case: "requestPut", value: putRequest(`k${from + n}`, "x".repeat(40_000)) },
    }));
  for (let n = 0; n < 6; n++)
    await serving.call(
      "KV/Txn",
      encodeTxnRequest({ compare: [], success: success(4 * n), failure: [] }),
      decodeTxnResponse,
    );
  const late = openStream(serving);
  late.create("k", { fragment: true, startRevision: 2 }, "l");
  await serving.pass(10);
  const responses = late.call.messages.slice(1).map((message) => decodeWatchResponse(message));
  assert.deepEqual(
    responses.map(({ fragment }) => fragment),
    [...Array.from({ length: responses.length - 1 }, () => true), false],
  );
  assert.ok(responses.length > 1);
  assert.ok(late.call.messages.every((message) => message.length < 200_000 + (512 << 10)));
  assert.equal(responses.flatMap(({ events }) => events).length, 24);
  assert.equal(stream.news().length, 7, "each revision alone is short enough");
});

test("a stopped reader costs a bounded buffer, and gets all later events from the store", async () => {
  const serving = await Serving.start();
  const stream = openStream(serving, 100);
  stream.create("k");
  stream.call.reading = false;
  const { hub } = serving.machine.member.replica;
  for (let n = 0; n < 400; n++) await serving.put("k", `v${n}`);
  const buffered = stream.call.unread;
  assert.ok(buffered < 400, `${buffered} messages wait`);
  assert.equal(hub.slowWatcherCount, 1);
  stream.call.reading = true;
  stream.call.read();
  await serving.pass(50);
  assert.equal(hub.slowWatcherCount, 0);
  const values = stream
    .news()
    .slice(1)
    .flatMap((line) => line.split(" ").slice(1));
  assert.deepEqual(
    values,
    Array.from({ length: 400 }, (_, n) => `k=v${n}`),
  );
});

test("an invalid message ends the stream with grpc's error and removes its watchers", async () => {
  const serving = await Serving.start();
  const { call, requests } = serving.open("Watch/Watch");
  requests.message(
    encodeWatchRequest({
      requestUnion: {
        case: "createRequest",
        value: { ...createWatchCreateRequest(), key: latin1ToBytes("a") },
      },
    }),
  );
  requests.message(Uint8Array.of(0x0a, 0x05));
  assert.equal(call.error?.code, 13);
  assert.match(call.error?.message ?? "", /^grpc: failed to unmarshal the received message/);
  assert.equal(serving.machine.member.replica.hub.watcherCount, 0);
});

test("an event suppresses only the next periodic progress notification of its watcher", async () => {
  const serving = await Serving.start({ watchProgressMillis: 1000 });
  const stream = openStream(serving);
  for (const key of ["a", "b"]) stream.create(key, { progressNotify: true });
  stream.create("c", { progressNotify: true, startRevision: 3 });
  stream.news();
  await serving.put("a", "2");
  await serving.pass(500);
  for (const expected of [
    ["0@2 a=2", "1@2"],
    ["0@2", "1@2"],
    ["0@2", "1@2"],
  ]) {
    await serving.pass(1000);
    assert.deepEqual(stream.news(), expected);
  }
  const { counters } = serving.machine.member.replica;
  assert.equal(counters.watchStreams.size, 1);
  stream.call.cancel();
  assert.equal(counters.watchStreams.size, 0);
});

test("a response is split from the maximum size on", async () => {
  const serving = await Serving.start();
  for (const key of ["a", "b"]) await serving.put(key, "v");
  const stream = openStream(serving);
  const replay = async (watchId: bigint): Promise<string[]> => {
    stream.create("a", { fragment: true, startRevision: 2, watchId }, "\0");
    await serving.pass(10);
    return stream.news().slice(1);
  };
  await replay(1n);
  const requestBytesMax = stream.call.messages[1]!.length - MESSAGE_OVERHEAD_BYTES;
  const { options } = serving.machine.member.replica;
  Object.assign(options, { requestBytesMax: requestBytesMax + 1 });
  assert.deepEqual(await replay(2n), ["2@3 a=v b=v"]);
  Object.assign(options, { requestBytesMax });
  assert.deepEqual(await replay(3n), ["3@3 fragment a=v", "3@3 b=v"]);
});

test("a watcher waits for the repair of a damaged event, and is canceled if there is none", async (t) => {
  for (const [refusal, expected] of [
    [undefined, "0@2 a=2"],
    [errors.timeout, "0@0 canceled compacted 2"],
    [errors.corrupt, `0@0 canceled (${errors.corrupt.message})`],
  ] as const) {
    const serving = await Serving.start();
    await serving.put("a", "2");
    const { reader, ownDamage } = serving.machine.member.replica;
    t.mock.method(reader, "copyValue", () => {
      throw new CorruptionError("", 0, "");
    });
    const retries: (() => void)[] = [];
    t.mock.method(ownDamage, "retryLater", (_: unknown, retry: () => void) => {
      retries.push(retry);
      return refusal;
    });
    const stream = openStream(serving);
    stream.create("a", { startRevision: 2 });
    await serving.pass(10);
    t.mock.reset();
    for (const retry of retries) retry();
    await serving.pass(10);
    assert.deepEqual([stream.news(), retries.length], [["0@2 created", expected], 1]);
  }
});

test("on a leader, a watch from now starts exactly after the announced entries, and keeps its place", async () => {
  for (const [writes, expected] of [
    [1, ["0@2 created", "0@2 canceled", "1@2 created"]],
    [0, ["0@1 created", "0@1 canceled", "1@1 created"]],
  ] as const) {
    const serving = await Serving.start();
    await serving.pass(10);
    const { engine } = serving.machine.member.replica;
    const announced = engine.appliedIndex + 1;
    Object.defineProperty(engine.raft!.earlyCommit, "announced", { get: () => announced, set: () => {} });
    const memory = new HeldMemory();
    const stream = openStream(serving, 1, { memory });
    stream.create("a");
    stream.cancel(0n);
    stream.create("a");
    assert.deepEqual(stream.news(), []);
    if (writes > 0) await serving.put("a", "announced");
    await serving.pass(writes > 0 ? 0 : 1000);
    await serving.put("a", "later");
    assert.deepEqual(stream.news(), [...expected, `1@${2 + writes} a=later`]);
    stream.cancel(1n);
    assert.equal(memory.requests, 0);
  }
});
