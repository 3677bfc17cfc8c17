// Goal: watches, informers and locks keep their guarantees under faults. Method: in-process clusters with a manual
// clock. Interop runs the chaos test for a whole simulated hour.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { moduleUrl } from "../node/process/module-url.ts";
import { forEachSeed } from "../sim/testing/seeds.ts";
import { startCairn } from "../testkit/index.ts";
import { Client, CompactedError, LostError } from "./index.ts";
import { shown, shownEvent, take } from "./testing/behaviours.ts";
import { finish, runChaos } from "./testing/chaos.ts";

test("a partitioned holder notices the loss before the next holder gets the lock", async (context) => {
  const cairn = await startCairn({ time: "manual" });
  context.after(() => cairn.close());
  const cut = cairn.client();
  const first = await cut.lock("l", { ttlSeconds: 5 });
  await cairn.simulate(20_000);
  assert.ok(first.held, "it is kept alive");
  await cairn.faults.isolate(cut);
  const reason = cairn
    .client()
    .lock("l")
    .then(() => first.signal.reason);
  assert.ok((await finish(cairn, reason)) instanceof LostError);
});

test("after a compaction a watch throws, and an informer reports the differences", async (context) => {
  const cairn = await startCairn({ time: "manual" });
  context.after(() => cairn.close());
  const [cut, other] = [cairn.client(), cairn.client()];
  for (const key of ["changed", "gone", "same"]) await other.put(key, "1");
  const [watcher, informer] = [await cut.watch("changed"), await cut.informer()];
  const seen: string[] = [];
  informer.on("change", (event) => seen.push(shownEvent(event)));
  await cairn.faults.isolate(cut);
  await cairn.simulate(30_000);
  assert.equal(informer.connected, false);
  await other.put("changed", "2");
  await other.delete("gone");
  await cairn.faults.compact();
  await cairn.faults.heal();
  await assert.rejects(finish(cairn, take(watcher, 1)), CompactedError);
  await finish(cairn, informer.sync());
  assert.deepEqual(seen, ["put changed 2", "delete gone"]);
});

test("a watch on a quiet key survives the compaction of other keys' history", async (context) => {
  const cairn = await startCairn({ time: "manual" });
  context.after(() => cairn.close());
  const client = cairn.client();
  const watcher = await client.watch("quiet");
  for (let n = 0; n < 5; n++) await client.put("busy", "");
  await cairn.simulate(6000);
  await cairn.faults.compact();
  await cairn.faults.disconnect();
  await cairn.client().put("quiet", "1");
  assert.deepEqual((await finish(cairn, take(watcher, 1))).map(shownEvent), ["put quiet 1"]);
});

test("when the revision decreases, a watch throws and an informer lists again", async (context) => {
  const [old, restored] = await Promise.all([startCairn(), startCairn()]);
  const client = new Client(old.endpoint);
  context.after(() => Promise.all([client.close(), old.close(), restored.close()]));
  await restored.client().put("b", "restored");
  for (let n = 0; n < 5; n++) await client.put("a", "old");
  const informer = await client.informer();
  const watcher = await client.watch("a");
  const deleted = new Promise((resolve) => informer.on("delete", resolve));
  client.setEndpoints(restored.endpoints);
  await assert.rejects(take(watcher, 1), /revision fell from 6 to 2/);
  await deleted;
  assert.deepEqual(shown(informer.list()), ["b=restored"]);
});

test("no socket and no timer is left after close", async (context) => {
  const cairn = await startCairn();
  context.after(() => cairn.close());
  // An async hook also detects handles that do not keep the process alive.
  const program = `
    import { createHook } from "node:async_hooks";
    import { Client } from "${moduleUrl("index.ts", import.meta.url)}";
    const open = new Map();
    createHook({
      init: (id, type) => /^(Timeout|TCPWRAP)$/.test(type) && open.set(id, type),
      destroy: (id) => open.delete(id),
    }).enable();
    const client = new Client(["${cairn.endpoint}", "127.0.0.1:1"]);
    await Promise.all([client.watch("a"), client.informer(), client.lock("l"), client.session(), client.sync()]);
    await client.election("e").observe().next();
    const before = open.size;
    await client.close();
    for (let turn = 0; turn < 5; turn++) await new Promise(setImmediate);
    console.log(before > 0, [...open.values()]);`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
  assert.equal(stdout, "true []\n");
});

test("all guarantees hold through faults that outlast the client's timeouts", async () => {
  await forEachSeed({ short: 3, long: 15 }, async (_, seed) => {
    await runChaos(seed, { lingerMillisMax: 25_000 });
  });
});
