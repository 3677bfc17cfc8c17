// Goal: watches, informers and mirrors detect a restore, even after the revision has caught up. Method: two clusters
// get the same first writes and then different ones, and the client is moved from one to the other. The
// comparison itself reads from a table.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { type EtcdError, errors } from "../base/errors.ts";
import { startCairn } from "../testkit/index.ts";
import { createResponseHeader } from "../wire/generated/etcdserverpb.ts";
import { createKeyValue } from "../wire/generated/mvccpb.ts";
import { deleteEvent, Entry, putEvent } from "./entry.ts";
import { History } from "./history.ts";
import { Client, type GetOptions, RpcError } from "./index.ts";
import { rangeOf } from "./keys.ts";
import { shown, shownEvent, take } from "./testing/behaviours.ts";
import { finish } from "./testing/chaos.ts";

/** "a=1" writes a key, "a" deletes it. */
async function write(client: Client, changes: string): Promise<void> {
  for (const [key, value] of changes.split(" ").map((change) => change.split("=")))
    await (value === undefined ? client.delete(key!) : client.put(key!, value));
}

async function clusters(t: TestContext) {
  const [old, next] = await Promise.all([startCairn(), startCairn()]);
  const client = new Client(old.endpoint);
  const restored = next.client();
  t.after(() => client.close().then(() => Promise.all([old.close(), next.close()])));
  // A restore with the same cluster token keeps the cluster id, so these tests must not rely on a changed id.
  const { addHeader } = History.prototype;
  t.mock.method(
    History.prototype,
    "addHeader",
    function (this: History, header: Parameters<typeof addHeader>[0]) {
      addHeader.call(this, { ...header, clusterId: 0n });
    },
  );
  for (const each of [client, restored]) await write(each, "k/a=1 k/b=1");
  return { old, client, restored, restore: () => client.setEndpoints(next.endpoints) };
}

for (const [what, lost, written] of [
  ["a lost key", "k/lost=1 k/lost=2", "k/new=1 x=1 x=2"],
  ["a lost deletion", "k/a", "x=1 x=2"],
  ["another value at the same revision", "k/a=2 k/b=2", "k/a=3 k/b=2"],
] as const) {
  test(`watches, informers and mirrors notice ${what}`, async (t) => {
    const { old, client, restored, restore } = await clusters(t);
    const watcher = await client.watch("k/", { prefix: true });
    const early = await client.informer("k/");
    await write(client, lost);
    const late = await client.informer("k/");
    const copy = old.client().namespace("copy/");
    const mirror = await client.mirror("k/", copy, { followRestores: true });
    const kept = old.client().namespace("kept/");
    const stopped = assert.rejects((await client.mirror("k/", kept)).done, /source was restored or replaced/);
    const before = shown(await client.list("k/"));
    await early.sync();
    await write(restored, `${written} x=3 x=4 x=5`);
    restore();
    await Promise.all([early.sync(), late.sync(), mirror.sync()]);
    const expected = shown(await restored.list("k/"));
    for (const listing of [early.list(), late.list(), await copy.list()])
      assert.deepEqual(shown(listing), expected);
    await assert.rejects(take(watcher, 9), { name: "CompactedError", message: /history has changed/ });
    await stopped;
    assert.deepEqual(shown(await kept.list()), before);
  });
}

test("an informer notices a difference that is older than the newest changes", async (t) => {
  const { client, restored, restore } = await clusters(t);
  const informer = await client.informer("k/");
  const same = Array.from({ length: 12 }, (_, n) => `k/${n}=1`).join(" ");
  await write(client, `k/a=lost ${same}`);
  await write(restored, `k/a=other ${same}`);
  await informer.sync();
  const changed = new Promise((resolve) => informer.on("put", resolve));
  restore();
  await changed;
  assert.equal(informer.get("k/a")?.text(), "other");
});

test("a mirror notices a restore whose history is compacted", async (t) => {
  const { old, client, restored, restore } = await clusters(t);
  await write(client, "k/a=2");
  const copy = old.client().namespace("copy/");
  const mirror = await client.mirror("k/", copy);
  await write(restored, "x=1 x=2 x=3");
  await restored.kv.compact(6);
  restore();
  await assert.rejects(mirror.done, /source was restored or replaced/);
  assert.deepEqual(shown(await copy.list()), ["k/a=2", "k/b=1"]);
});

test("a watch continues on a cluster with the same history", async (t) => {
  const { client, restored, restore } = await clusters(t);
  const watcher = await client.watch("k/", { prefix: true, only: "put" });
  const informer = await client.informer("k/");
  for (const each of [client, restored]) await write(each, "k/a=2 k/a k/b=2");
  await informer.sync();
  await write(restored, "k/c=1");
  restore();
  assert.deepEqual((await take(watcher, 3)).map(shownEvent), ["put k/a 2", "put k/b 2", "put k/c 1"]);
});

test("a watch detects events in revisions that it had skipped as empty", async (t) => {
  const { old } = await clusters(t);
  const timed = await startCairn({ time: "manual" });
  t.after(() => timed.close());
  const client = timed.client();
  const watcher = await client.watch("k/a");
  await write(client, "x=1 x=2");
  await timed.simulate(6000);
  client.setEndpoints(old.endpoints);
  await assert.rejects(finish(timed, take(watcher, 1)), /history has changed/);
});

test("a holder learns that a restore has removed its lock, although the lease still exists", async (t) => {
  const { client, restored, restore } = await clusters(t);
  const lock = await client.lock("l", { ttlSeconds: 3600 });
  await restored.lease.grant(3600, { id: lock.lease });
  await write(restored, "x=1 x=2");
  restore();
  await once(lock.signal, "abort");
});

test("a different cluster id counts as a different history", async (t) => {
  const client = new Client();
  t.after(() => client.close());
  const history = new History(client.kv, rangeOf("k", {}));
  const header = (clusterId: bigint) => ({ ...createResponseHeader(), clusterId });
  history.addHeader(header(10n));
  assert.ok(await history.verify({}, header(10n)));
  await assert.rejects(history.verify({}, header(11n)), /id changed from a to b/);
});

test("a history compares its size and its eight newest keys, and is undecided after a compaction", async () => {
  const entry = (key: string, modRevision: number, version = 1) =>
    new Entry({ ...createKeyValue(), key: Buffer.from(key), modRevision, version });
  const listed = [..."abcdefghij"].map((key, n) => entry(key, 20 - n));
  const events = [deleteEvent(Buffer.from("a"), 21), putEvent(entry("b", 22, 2)), putEvent(entry("k", 23))];
  const stored = [...listed.slice(2), entry("b", 22, 2), entry("k", 23)];
  const header = { ...createResponseHeader(), revision: 23 };
  const verdict = (
    change: { count?: number; revision?: number; kv?: object; error?: EtcdError },
    key = "",
  ) => {
    const get = async (asked: Uint8Array, { revision }: GetOptions) => {
      if (revision === undefined) return { header: { ...header, revision: change.revision } };
      if (change.error !== undefined) throw new RpcError(change.error.code, change.error.message);
      const found = stored.filter((each) => revision === 23 && each.key === `${Buffer.from(asked)}`);
      const kvs = found.map((each) => ({ ...each, key: asked, ...(each.key === key && change.kv) }));
      return { kvs, count: change.count ?? 10 };
    };
    const history = new History({ get } as never, rangeOf("", { prefix: true }));
    for (const page of [listed.slice(0, 1), listed.slice(1)])
      history.addPage(
        page.map((each) => putEvent(each)),
        20,
      );
    history.addEvents(events);
    for (const revision of [23, 5]) history.addHeader({ ...header, revision });
    return history.verify({}, { ...header, revision: change.revision ? 1 : 23 }).catch(({ name }) => name);
  };
  const fields = [
    { lease: 1n },
    { version: 9 },
    { createRevision: 1 },
    { modRevision: 1 },
    { value: Buffer.of(1) },
  ];
  for (const change of [{ count: 9 }, { count: 11 }, { revision: 22 }, { error: errors.futureRevision }])
    assert.equal(await verdict(change), "CompactedError");
  for (const kv of fields)
    assert.deepEqual([await verdict({ kv }, "g"), await verdict({ kv }, "h")], ["CompactedError", true]);
  const others = [
    { revision: 23 },
    { error: errors.compacted },
    { error: errors.emptyKey },
    { error: errors.noLeader },
  ];
  assert.deepEqual(await Promise.all(others.map((change) => verdict(change))), [
    true,
    false,
    true,
    "RpcError",
  ]);
});
