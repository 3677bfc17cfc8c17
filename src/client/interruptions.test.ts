// Goal: the client does the right thing when a fault strikes at one exact moment, which drawn faults rarely hit. Method:
// one member with a manual clock, and one fault in each test.
import assert from "node:assert/strict";
import { test } from "node:test";
import { enableAuthentication, jwtFlag, ROOT } from "../testkit/testing/authentication.ts";
import { started } from "../testkit/testing/started.ts";
import { CompactedError, LostError, type RpcError, SortTarget } from "./index.ts";
import { shown, take } from "./testing/behaviours.ts";
import { finish } from "./testing/chaos.ts";

test("a watch throws if only the first revision that it needs is compacted", async (t) => {
  const { cairn, client, faults } = await started(t);
  const cut = cairn.client();
  const watcher = await cut.watch("a");
  faults.isolate(cut);
  faults.disconnect(cut);
  await client.put("a", "compacted");
  await client.put("a", "kept");
  await faults.compact();
  faults.heal();
  await assert.rejects(finish(cairn, take(watcher, 1)), CompactedError);
});

test("the sync of an informer waits for a deletion, which leaves no newer key", async (t) => {
  const { cairn, client, faults } = await started(t);
  await client.put("a", "1");
  const informer = await client.informer();
  faults.disconnect(client);
  await cairn.client().delete("a");
  assert.deepEqual([informer.connected, informer.size], [false, 1]);
  const size = informer.sync().then(() => informer.size);
  assert.equal(await finish(cairn, size), 0);
});

test("a write that has timed out may be applied, so neither a put nor an stm is repeated", async (t) => {
  const { cairn, client, faults } = await started(t);
  for (const write of [() => client.put("a", "1"), () => client.stm((stm) => stm.put("a", "1"))]) {
    faults.refuseWrites({ error: "timeout", times: 1 });
    await assert.rejects(finish<unknown>(cairn, write()), { maybeApplied: true, retryable: false });
  }
  faults.refuseWrites({ error: "tooManyRequests", times: 1 });
  await assert.rejects(client.put("a", "1"), { maybeApplied: false, retryable: true });
});

test("an stm starts again if its revision is compacted between two reads", async (t) => {
  const { client } = await started(t);
  let runs = 0;
  const value = await client.stm(async (stm) => {
    await stm.get("a");
    if (++runs === 1) await client.kv.compact((await client.put("b", "new")).revision);
    return await stm.get("b").text();
  });
  assert.deepEqual([runs, value], [2, "new"]);
});

test("a mirror repeats a write that its destination has refused", async (t) => {
  const { cairn, client, faults } = await started(t);
  const reasons: string[] = [];
  const copy = client.namespace("copy/");
  const mirror = await client.mirror("from/", copy, {
    onInterrupted: ({ message }) => reasons.push(message),
  });
  faults.refuseWrites({ prefix: "copy/", error: "noLeader", times: 1 });
  await client.put("from/a", "1");
  await finish(cairn, mirror.sync());
  assert.deepEqual([reasons, shown(await copy.list())], [["etcdserver: no leader"], ["from/a=1"]]);
});

test("a caller whose key was written without a response gets the lock with that key", async (t) => {
  const { cairn, faults } = await started(t);
  const failures: RpcError[] = [];
  const client = cairn.client({ onFailedAttempt: ({ error }) => failures.push(error) });
  // The lease is granted after one flush, and the key is written after the next.
  faults.slowDisk(100);
  const locking = client.lock("l");
  await cairn.simulate(150);
  faults.disconnect(client);
  faults.heal();
  const lock = await finish(cairn, locking);
  assert.ok(failures[0]?.maybeApplied);
  const keys = (await client.list("l/")).map(({ key, version, createRevision }) => [
    key,
    version,
    createRevision,
  ]);
  assert.deepEqual(keys, [[lock.key, 1, lock.fencingToken]]);
});

test("a session is lost 90 % of its TTL after the last renewal was sent, however late the response", async (t) => {
  const { cairn, client, faults } = await started(t);
  const session = await client.session({ ttlSeconds: 3 });
  // The first renewal is sent after 1,000 ms, and gets its response 400 ms later.
  faults.isolate(client);
  await cairn.simulate(1400);
  faults.heal();
  await cairn.simulate(100);
  faults.isolate(client);
  await cairn.simulate(2190);
  assert.ok(session.alive);
  await cairn.simulate(20);
  assert.ok(session.signal.reason instanceof LostError);
});

test("a renewal reports an expiry that counts from its request, not from its late response", async (t) => {
  const { cairn, client, faults } = await started(t);
  const { id } = await client.lease.grant(3);
  const sent = cairn.clock.now();
  faults.isolate(client);
  const renewals = take(client.lease.keepAlive(id), 1);
  await cairn.simulate(400);
  faults.heal();
  assert.equal((await renewals)[0]?.expires, sent + 3000);
});

test("a session and a watch outlive a change of roles and the expiry of a JSON web token", async (t) => {
  const { cairn, client, faults } = await started(t, { flags: [jwtFlag(3)] });
  await enableAuthentication(client);
  const refusals: string[] = [];
  const root = cairn.client({ ...ROOT, onFailedAttempt: ({ error }) => refusals.push(error.message) });
  const session = await root.session({ ttlSeconds: 3 });
  const watcher = await root.watch("a");
  await root.auth.roleAdd("new");
  await finish(cairn, root.put("b", "1", { lease: session.lease }));
  assert.deepEqual(refusals, ["etcdserver: revision of auth store is old"]);
  await cairn.simulate(7000);
  assert.ok(session.alive);
  await finish(cairn, session.close());
  await cairn.advance(4000);
  faults.disconnect(root);
  await finish(cairn, cairn.client(ROOT).put("a", "1"));
  assert.equal((await finish(cairn, take(watcher, 1)))[0]?.key, "a");
});

test("a waiter fails as soon as its session or its key is lost, and a held lock outlives its signal", async (t) => {
  const { cairn, client } = await started(t);
  const abort = new AbortController();
  const lock = await client.lock("l", { signal: abort.signal, timeoutMillis: 10 });
  abort.abort();
  const [expired, deleted] = [3, 60].map((ttlSeconds) =>
    assert.rejects(client.lock("l", { ttlSeconds }), LostError),
  );
  await cairn.simulate(0);
  const [, first, second] = await client.list("l/", { sortTarget: SortTarget.CREATE });
  await client.delete(second!.key);
  await client.lease.revoke(first!.lease);
  await finish(cairn, Promise.all([expired, deleted]));
  assert.deepEqual([lock.held, (await client.lease.list()).leases], [true, [{ id: lock.lease }]]);
});

test("a holder keeps its lock through an interruption, and notices a deletion that was compacted", async (t) => {
  const { cairn, client, faults } = await started(t);
  const cut = cairn.client();
  const [kept, lost] = [await cut.lock("kept"), await cut.lock("lost")];
  await cairn.simulate(0);
  faults.isolate(cut);
  faults.disconnect(cut);
  await client.delete(lost.key);
  await client.put("a", "");
  await faults.compact();
  faults.heal();
  await cairn.simulate(500);
  assert.deepEqual([kept.held, lost.held], [true, false]);
});

test("a lock waits for a holder that uses the package etcd3, and on request keeps such holders out", async (t) => {
  const { cairn, client } = await started(t);
  const { id } = await client.lease.grant(3600);
  await client.put("old", "", { lease: id });
  await client.put("data", "1", { lease: id });
  assert.equal(await client.tryLock("old"), undefined);
  assert.equal(await client.tryLock("old", { excludeEtcd3: true }), undefined);
  await (await client.lock("data")).release();
  const waiting = client.lock("old", { excludeEtcd3: true });
  await cairn.simulate(100);
  await client.lease.revoke(id);
  const lock = await finish(cairn, waiting);
  assert.equal((await client.get("old"))?.lease, lock.lease);
  await lock.release();
  assert.equal(await client.get("old"), undefined);
});
