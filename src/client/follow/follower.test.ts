// Goal: informers and mirrors hold exactly the keys of their source, and report each change once. Method: one member with
// a manual clock, and a client that is cut off while the keys change.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "../../base/errors.ts";
import { started } from "../../testkit/testing/started.ts";
import { op, RpcError } from "../index.ts";
import { Kv } from "../services/kv.ts";
import { shown, shownEvent } from "../testing/behaviours.ts";
import { finish } from "../testing/chaos.ts";

test("an informer lists in byte order, and after a compaction reports only the differences", async (t) => {
  const { cairn, client, faults } = await started(t);
  const cut = cairn.client();
  let interruptions = 0;
  const informer = await cut.informer("", { onInterrupted: () => interruptions++ });
  for (const key of ["b", "\u{10000}", "a_b", "\uffff", "B", "a/b", "a"]) await client.put(key, "1");
  await informer.sync();
  assert.deepEqual(shown(informer.list()), shown(await client.list()));
  assert.deepEqual(
    [shown(informer.list("b")), informer.list().revision, informer.connected],
    [["b=1"], 8, true],
  );
  const seen: string[] = [];
  for (const type of ["put", "delete"] as const)
    informer.on(type, (event) =>
      seen.push(`${type}: ${shownEvent(event)} ${event.previous?.text()} ${event.revision}`),
    );
  informer.on("change", () => seen.push("removed"))();
  await client.delete("B");
  await informer.sync();
  faults.isolate(cut);
  faults.disconnect(cut);
  await client.put("a", "1");
  await client.delete("b");
  await client.put("c", "2");
  await faults.compact();
  faults.heal();
  await finish(cairn, informer.sync());
  assert.deepEqual(seen, [
    "delete: delete B 1 9",
    "put: put a 1 1 10",
    "put: put c 2 undefined 12",
    "delete: delete b 1 12",
  ]);
  assert.deepEqual([informer.revision, informer.size, interruptions], [12, 6, 2]);
  await informer.close();
  assert.throws(() => informer.get("a"), /is closed/);
});

test("a mirror writes at most 128 keys or 1 MiB at once, and its sync fails while it lags", async (t) => {
  const { cairn, client, faults } = await started(t);
  const [from, to] = [client.namespace("from/"), client.namespace("to/")];
  await from.txn({ success: Array.from({ length: 128 }, (_, n) => op.put(`a${n}`, "")) });
  for (const key of "bcd") await from.put(key, new Uint8Array(key === "d" ? 0 : (1 << 19) - 1));
  const mirror = await from.mirror("", to);
  const revisions = (await to.list("", { keysOnly: true })).map(({ modRevision }) => modRevision);
  assert.deepEqual([revisions, mirror.revision], [[...Array(128).fill(6), 7, 7, 8], 5]);
  faults.refuseWrites({ prefix: "to/", error: "noLeader" });
  await from.put("d", "new");
  await assert.rejects(finish(cairn, mirror.sync({ timeoutMillis: 50 })), /did not catch up within 50 ms/);
  faults.heal();
  faults.refuseWrites({ prefix: "to/" });
  await assert.rejects(finish(cairn, mirror.done), /space exceeded/);
  await assert.rejects(mirror.sync(), /space exceeded/);
});

for (const [late, later, expected, first = "a=zero b=zero"] of [
  ["a=one", "a=two", "a=two b=zero"],
  ["new=one", "new", "a=zero b=zero"],
  ["a", "a=two", "a=two b=zero"],
  ["a=one", "a b", ""],
  ["job=one", "job", "", "nothing"],
  ["job=one", "job=two", "job=two", "nothing"],
] as const)
  test(`a mirror's late first attempt at "${late}" does not undo "${later}"`, async (t) => {
    const { cairn, client } = await started(t);
    const from = client.namespace("from/");
    const to = cairn.client().namespace("to/");
    const write = async (changes: string): Promise<void> => {
      for (const [key, value] of changes.split(" ").map((change) => change.split("=")))
        await (value === undefined ? from.delete(key!) : from.put(key!, value));
    };
    await write(first);
    const mirror = await from.mirror("", to);
    const { txn } = Kv.prototype;
    let deliver: (() => Promise<unknown>) | undefined;
    t.mock.method(Kv.prototype, "txn", function (this: Kv, ...args: Parameters<Kv["txn"]>) {
      if (deliver !== undefined) return txn.apply(this, args);
      deliver = () => txn.apply(this, args);
      return Promise.reject(new RpcError(Code.Unavailable, "the connection was reset"));
    });
    await write(`${late} ${later} c=1 c`);
    await finish(cairn, mirror.sync());
    await cairn.simulate(1000);
    await deliver!().catch((error) => assert.match(error.message, /lease not found/));
    assert.equal(shown(await to.list()).join(" "), expected);
  });

test("a mirror's first key stays, also if the copy was empty for long", async (t) => {
  const { cairn, client } = await started(t);
  const [from, to] = [client.namespace("from/"), client.namespace("to/")];
  const mirror = await from.mirror("", to);
  await client.lease.revoke((await client.lease.list()).leases[0]!.id);
  await from.put("a", "one");
  await finish(cairn, mirror.sync());
  await client.lease.revoke((await client.lease.list()).leases[0]!.id);
  assert.deepEqual(shown(await to.list()), ["a=one"]);
});

test("a mirror that ends while it writes its first keys leaves no part of a revision", async (t) => {
  const { cairn, client } = await started(t);
  const [from, to] = [client.namespace("from/"), client.namespace("to/")];
  const mirror = await from.mirror("", to);
  const { txn } = Kv.prototype;
  let calls = 0;
  t.mock.method(Kv.prototype, "txn", function (this: Kv, ...args: Parameters<Kv["txn"]>) {
    return ++calls === 3 ? Promise.reject(new Error("ended")) : txn.apply(this, args);
  });
  await from.kv.txn({ success: [op.put("a", "one"), op.put("b", "one")] });
  await assert.rejects(finish(cairn, mirror.done), /ended/);
  await client.lease.revoke((await client.lease.list()).leases[0]!.id);
  assert.deepEqual(shown(await to.list()), []);
});
