// Goal: watches send their options, release what they no longer need, and resume or end for the right reasons. Method: a
// scripted server that sends each response by hand, and a manual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import { Client } from "../index.ts";
import { headerAt, ScriptedServer, type Served } from "../testing/scripted-server.ts";
import { ServiceClient } from "./service-client.ts";

const respond = (call: Served, fields: Partial<pb.WatchResponse>): void =>
  call.send(pb.encodeWatchResponse({ ...pb.createWatchResponse(), header: headerAt(10), ...fields }));

/** Confirms each watch with the id 1, 2 and so on, and records the requests. */
function setUp(version = "3.7.0") {
  const server = new ScriptedServer();
  const sent: string[] = [];
  let watchId = 0n;
  server.handle = (call, message) => {
    if (call.method === "Status")
      return call.end(pb.encodeStatusResponse({ ...pb.createStatusResponse(), version }));
    if (call.method === "Range")
      return call.end(pb.encodeRangeResponse({ ...pb.createRangeResponse(), header: headerAt(20) }));
    const request = pb.decodeWatchRequest(message).requestUnion!;
    if (request.case === "progressRequest") sent.push(`progress@${server.now}`);
    if (request.case === "cancelRequest") sent.push(`cancel ${request.value.watchId}`);
    if (request.case !== "createRequest") return;
    sent.push(`from ${request.value.startRevision}`);
    respond(call, { created: true, watchId: ++watchId });
  };
  return { server, sent, client: new ServiceClient(server.options) };
}

test("a watch sends its options, is canceled on the server, and the last one closes the stream", async () => {
  const { server, sent, client } = setUp();
  const options = { prevKv: true, progressNotify: true, fragment: true, filters: [pb.FilterType.NOPUT] };
  const [first, second] = [client.watch("k", { ...options, prefix: true, revision: 3 }), client.watch("k")];
  client.watch("k", { requireLeader: true, revision: 4 });
  client.requestProgress();
  await server.pass();
  const value = {
    ...options,
    key: Buffer.from("k"),
    rangeEnd: Buffer.from("l"),
    startRevision: 3,
    watchId: 0n,
  };
  const expected = pb.encodeWatchRequest({ requestUnion: { case: "createRequest", value } });
  assert.equal(server.calls[0]!.messages[0]!.join(), expected.join());
  client.watch("k", { revision: 5 }).cancel();
  await first[Symbol.asyncIterator]().return!();
  await server.pass();
  assert.deepEqual(sent, ["from 3", "from 0", "progress@0", "from 4", "from 5", "cancel 1", "cancel 4"]);
  second.cancel();
  const last = client.watch("k");
  await server.pass();
  const streams = server.calls.map(({ headers, isReset }) => `${headers["hasleader"]} ${isReset}`);
  assert.deepEqual(streams, ["undefined true", "true false", "undefined false"]);
  client.close();
  assert.deepEqual([last.ended, last.error], [true, undefined]);
  assert.throws(() => client.watch("k"), /canceled/);
});

test("the server's cancellation ends only that watch, with its reason, and it is not resumed", async () => {
  for (const [fields, code] of [
    [{ canceled: true }, undefined],
    [{ canceled: true, compactRevision: 5 }, errors.compacted.code],
    [{ canceled: true, cancelReason: errors.permissionDenied.message }, errors.permissionDenied.code],
  ] as const) {
    const { server, sent, client } = setUp();
    const [ended, other] = [client.watch("k"), client.watch("k")];
    await server.pass();
    respond(server.calls[0]!, { ...fields, watchId: 1n });
    respond(server.calls[0]!, { watchId: -1n, header: headerAt(11) });
    server.calls[0]!.end(errors.timeout);
    await server.pass(1);
    assert.deepEqual(
      [ended.ended, ended.error?.code, other.ended, sent.slice(2)],
      [true, code, false, ["from 12"]],
    );
  }
});

test("a broken stream is resumed, and an owner learns whether another member may serve its watch", async () => {
  for (const [status, isResumed, isTemporary] of [
    [errors.timeout, true, true],
    [{ code: 13, message: "reset" }, true, true],
    [errors.noLeader, false, true],
    [errors.notSupportedForLearner, false, true],
    [{ code: 0, message: "" }, false, true],
    [{ code: 1, message: "canceled" }, false, true],
    [errors.permissionDenied, false, false],
  ] as const) {
    const { server, client } = setUp();
    const [plain, owned] = [client.watch("k"), client.watch("k", { isResumedByOwner: true })];
    await server.pass();
    server.calls[0]!.end(status);
    await server.pass(6000);
    const seen = [plain.error === undefined, server.calls.length, owned.error?.temporary];
    assert.deepEqual(seen, [isResumed, isResumed ? 2 : 1, isTemporary], status.message);
  }
});

test("1,024 unread responses pause the stream, until half are read or their watch is canceled", async () => {
  const { server, client } = setUp();
  const [slow, other] = [client.watch("k"), client.watch("k")];
  const nextAfter = async (unread: number) => {
    for (let n = 0; n < unread; n++) respond(server.calls[0]!, { watchId: 1n });
    respond(server.calls[0]!, { watchId: 2n });
    const done = other.next().then(({ done }) => done);
    return [await server.outcome(done), done] as const;
  };
  await server.pass();
  assert.equal((await nextAfter(1023))[0], false);
  const [paused, read] = await nextAfter(1);
  for (let n = 0; n < 512; n++) await slow.next();
  assert.deepEqual([paused, await server.outcome(read)], ["pending", false]);
  const [pausedAgain, canceled] = await nextAfter(512);
  slow.cancel();
  assert.deepEqual([pausedAgain, await server.outcome(canceled)], ["pending", false]);
});

test("progress is requested every five seconds on each new stream, and lets a watch pass a compaction", async () => {
  for (const [version, compactRevision, expected] of [
    ["3.7.0", 21, "from 3,progress@5000,progress@10000,from 21,progress@15000"],
    ["3.5.12", 4, "from 3,from 4"],
    ["3.5.12", 22, "from 3"],
    ["3.5.12", 3, "from 3"],
  ] as const) {
    const { server, sent } = setUp(version);
    const watcher = await new Client({ ...server.options, keepaliveTimeMillis: 0 }).watch("k", {
      revision: 3,
    });
    await server.pass(10_000);
    for (const revision of [20, 15]) respond(server.calls[0]!, { watchId: 1n, header: headerAt(revision) });
    respond(server.calls[0]!, { watchId: 1n, canceled: true, compactRevision });
    await server.pass(5000);
    assert.deepEqual([sent.join(), watcher.connected], [expected, expected !== "from 3"]);
    assert.equal(server.calls[0]!.headers["hasleader"], "true");
  }
});
