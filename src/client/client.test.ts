// Goal: the public client behaves as documented, and reports its caller's mistakes. Method: run the shared test cases
// against an in-process member.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { startCairn } from "../testkit/index.ts";
import { Client, compare, op } from "./index.ts";
import { reportsProgressInOrder } from "./services/watch-progress.ts";
import { checkedSnapshot } from "./snapshot.ts";
import { behaviours } from "./testing/behaviours.ts";

const cairn = await startCairn();
const client = new Client({ endpoints: cairn.endpoint, timeoutMillis: 0, connectTimeoutMillis: 0 });

test("behaviours", async (context) => {
  for (const [name, behaviour] of Object.entries(behaviours)) {
    const within = client.namespace(`${name}/`);
    await context.test(name, () => behaviour(within).finally(() => within.close()));
  }
});

test("mistakes that would write the wrong data throw a TypeError", async () => {
  assert.throws(() => new Client({ hosts: "a:1" } as never), /no option "hosts"/);
  await assert.rejects(client.put("a", 1 as never), /not number: use String/);
  await assert.rejects(client.txn({ if: [] } as never), /not "if"/);
  assert.throws(() => new Client({ timeoutMillis: Number.NaN }), /timeoutMillis must be/);
  await assert.rejects(client.session(5 as never), /must be an object with ttlSeconds/);
  await assert.rejects(client.tryLock("l", { ttlSeconds: 0 }), /ttlSeconds: 10/);
  assert.throws(() => compare.version("a", ">=" as never, 1), /not ">="/);
});

test("a delete rejects the options with which a read selects fewer keys", async () => {
  for (const options of [{ limit: 1 }, { maxModRevision: 1 }, { countOnly: true }, { revision: 1 }]) {
    await assert.rejects(client.delete("a", options as never), /has no option/);
    await assert.rejects(client.kv.delete("a", options as never), /has no option/);
    assert.throws(() => op.delete("a", options as never), /has no option/);
  }
});

test("a nested namespace lies inside its parent", async () => {
  await client.namespace("outer/").namespace("inner/").put("key", "value");
  assert.equal(await client.get("outer/inner/key").text(), "value");
});

test("every call rejects an unknown option, and changes nothing", async () => {
  const wrong = { ttl: 5 } as never;
  const own = client.namespace("options/");
  const election = own.election("e");
  const leadership = await election.campaign("a");
  const informer = await own.informer("from/");
  const mirror = await own.mirror("from/", own.namespace("to/"));
  const calls = [
    ...(["get", "delete", "list", "count", "watch", "informer", "lock", "tryLock"] as const).map(
      (name) => () => own[name]("a", wrong),
    ),
    ...[own, informer, mirror].map((each) => () => each.sync(wrong)),
    () => own.put("a", "", wrong),
    () => own.scan("a", wrong).next(),
    () => own.txn({}, wrong),
    () => own.stm(() => {}, wrong),
    () => own.stm((stm) => stm.put("a", "", wrong)),
    () => own.session(wrong),
    () => own.mirror("a", client, wrong),
    () => own.kv.put("a", "", wrong),
    () => election.campaign("a", wrong),
    () => election.leader(wrong),
    () => election.observe(wrong).next(),
    () => leadership.proclaim("b", wrong),
    () => startCairn(wrong),
  ];
  const immediate = [
    () => own.snapshot(wrong),
    () => op.get("a", wrong),
    () => op.put("a", "", wrong),
    () => op.delete("a", wrong),
    () => compare.version("a", "=", 1, wrong),
    () => new Client({ tls: wrong }),
    () => cairn.client(wrong),
    () => cairn.faults.refuseWrites(wrong),
  ];
  const expected = { name: "TypeError", message: /has no option "ttl"; its options are \w/ };
  const { revision } = await own.list();
  for (const call of calls) await assert.rejects(call, expected, String(call));
  for (const call of immediate) assert.throws(call, expected, String(call));
  for (const service of [own.kv, own.lease, own.cluster, own.maintenance, own.auth]) {
    const methods = Object.getOwnPropertyNames(service.constructor.prototype);
    for (const name of methods.filter((each) => each !== "constructor")) {
      const call = async () => await Reflect.get(service, name)(wrong, wrong, wrong, wrong);
      await assert.rejects(call, expected, name);
    }
  }
  assert.equal((await own.list()).revision, revision);
  await own.close();
});

test("no call waits forever for an unreachable server", async () => {
  const lone = new Client({ endpoints: "127.0.0.1:1", connectTimeoutMillis: 300, timeoutMillis: 1000 });
  const calls = [
    lone.put("a", ""),
    lone.watch("a"),
    lone.watch("a", { revision: 1 }),
    lone.informer("a"),
    lone.lock("a"),
    lone.election("a").observe().next(),
    lone.lease.keepAliveOnce(1n),
    lone.snapshot().next(),
    client.mirror("", lone),
  ];
  await Promise.all(calls.map((call) => assert.rejects(call, { name: "RpcError", retryable: true })));
  await assert.rejects(lone.get("a"), /ECONNREFUSED 127\.0\.0\.1:1\b/);
  await lone.close();
  for (const call of [
    () => lone.get("a"),
    () => lone.watch("a"),
    () => lone.informer(),
    () => lone.lock("a"),
  ])
    await assert.rejects(call(), /the client is closed/);
});

test("a snapshot is verified however it is chunked, and a changed or missing byte is an error", async () => {
  const data = Buffer.alloc(100, 7);
  const file = Buffer.concat([data, createHash("sha256").update(data).digest()]);
  const read = (...parts: Buffer[]) =>
    buffer(checkedSnapshot(Readable.from(parts.map((blob) => ({ blob })))));
  for (let at = 0; at <= file.length; at++)
    assert.deepEqual(await read(file.subarray(0, at), file.subarray(at)), file);
  await assert.rejects(read(file.subarray(0, -1)), /checksum/);
  await assert.rejects(read(Buffer.of(8), file.subarray(1)), /checksum/);
});

test("progress is not requested from releases of etcd that report it too early", () => {
  const versions = ["", "3.3.40", "3.4.30", "3.4.31", "3.5.12", "3.5.13", "3.6.0-rc.1"];
  assert.deepEqual(versions.filter(reportsProgressInOrder), ["3.4.31", "3.5.13", "3.6.0-rc.1"]);
});

test("closing twice is harmless", async () => {
  await Promise.all([client.close(), client.close()]);
  await cairn.close();
  await assert.rejects(client.get("a"), /the client is closed/);
});
