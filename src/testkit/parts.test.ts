// Goal: the parts of a test cluster keep their rules at each boundary. Method: each part alone, without members.
import assert from "node:assert/strict";
import { test } from "node:test";
import { op } from "../client/services/kv.ts";
import type { UnaryMethod } from "../ports/call.ts";
import { LocalCall } from "../service/local-call.ts";
import { SimDisk } from "../sim/disk.ts";
import { SeededRandom } from "../sim/random.ts";
import { encodeTxnRequest } from "../wire/generated/etcdserverpb.ts";
import { checkOptions } from "./plan.ts";
import { Refusals } from "./refusals.ts";
import { Sandbox } from "./sandbox.ts";
import { SlowFlushes } from "./slow-flushes.ts";
import { Timeline } from "./timeline.ts";

test("a write is refused if it can change a key with the prefix, in either branch and at any depth", () => {
  const refusals = new Refusals();
  refusals.add({ prefix: "b/" });
  const passed: UnaryMethod = { kind: "unary", handle: () => {} };
  const table = new Map(["Put", "DeleteRange", "Txn"].map((name) => [`/etcdserverpb.KV/${name}`, passed]));
  const txn = refusals.methods(table).get("/etcdserverpb.KV/Txn") as UnaryMethod;
  const ranges = [op.delete("a", { rangeEnd: "b/0" }), op.delete("a", { fromKey: true })];
  const refused = [op.put("b/", ""), op.txn({ failure: [op.delete("b/1")] }), ...ranges];
  const outside = [op.delete("a", { rangeEnd: "b/" }), op.delete("b0", { fromKey: true })];
  for (const each of [...refused, ...outside, op.get("b/"), op.put("b", ""), op.delete("a")]) {
    const call = new LocalCall({});
    txn.handle(call, encodeTxnRequest({ compare: [], success: [op.put("z", ""), each], failure: [] }));
    assert.equal(call.error !== undefined, refused.includes(each));
  }
  assert.throws(() => refusals.add({ times: 0 }), RangeError);
});

test("flags for names, addresses, directories and TLS are refused, and similar ones are not", () => {
  const reserved =
    "-name --data-dir=a --wal-dir --listen-peer-urls=a --peer-cert-file --initial-cluster --key-file";
  for (const flag of reserved.split(" "))
    assert.throws(() => checkOptions({ flags: ["--a", flag] }), /use embed/);
  checkOptions({ flags: ["--names", "--initial-election-tick-advance", "--log-level=--name"] });
  assert.throws(() => checkOptions({ storage: "memory", dataDir: "d" }), /needs storage/);
});

test("timers with one time run in the order of creation, and canceled ones never", async () => {
  const timeline = new Timeline(false);
  const seen: string[] = [];
  const add = (millis: number, name: string) =>
    timeline.after(millis, () => seen.push(name + timeline.now()), "exact");
  for (const name of "abc") add(5, name);
  add(0, "now");
  add(0, "canceled").cancel();
  // So many canceled timers make the queue rebuild its heap.
  for (let n = 0; n < 1100; n++) add(1, "canceled").cancel();
  add(6, "late");
  await timeline.run(5);
  assert.deepEqual(seen, ["now0", "a5", "b5", "c5"]);
});

test("an ended sandbox runs no timer, writes nothing and releases its locks", async () => {
  const [timeline, real] = [new Timeline(false), new SimDisk({ random: new SeededRandom(1) })];
  const seen: unknown[] = [];
  const [sandbox, flushes] = [
    new Sandbox(timeline, (error) => seen.push(`${error}`)),
    new SlowFlushes(timeline),
  ];
  const disk = sandbox.disk(real, flushes.wait);
  await disk.makeDirectory("/d");
  await disk.lock("/d/lock");
  const file = await disk.open("/d/file", "create");
  flushes.set(100);
  void file.sync().then(() => seen.push("synced"));
  for (const millis of [1, 2]) sandbox.clock.after(millis, () => assert.fail(new Error(`at ${millis}`)));
  await timeline.run(1);
  flushes.set(0);
  await timeline.settle();
  await sandbox.end();
  file.writeSync([Uint8Array.of(1)], 0);
  void disk.remove("/d/file").then(() => seen.push("removed"));
  await timeline.run(5);
  await real.lock("/d/lock");
  assert.deepEqual([seen, await real.exists("/d/file")], [["Error: at 1", "synced"], true]);
});

test("a jump stops at an exact timer that causes work, and time waits for tracked work", async () => {
  const timeline = new Timeline(false);
  const seen: string[] = [];
  const note = (name: string) => () => seen.push(name + timeline.now());
  const work = async (): Promise<void> => {
    for (let n = 0; n < 10; n++) await new Promise(setImmediate);
  };
  timeline.after(1, note("routine"), "routine");
  timeline.after(2, note("idle"), "exact");
  timeline.after(3, () => timeline.track(work()).then(note("work")), "exact");
  timeline.after(9, note("last"), "exact");
  await timeline.jump(8);
  assert.deepEqual([seen, timeline.now()], [["idle2", "work3", "routine3"], 3]);
  assert.deepEqual([await timeline.run(99, () => seen.length > 3), timeline.now()], [true, 9]);
  timeline.close();
  assert.deepEqual([await timeline.run(99), timeline.now()], [false, 9]);
});

test("flowing time never passes a timer, and does not count the time of a hold", async (t) => {
  let real = 1000;
  t.mock.method(performance, "now", () => real);
  const timeline = new Timeline(true);
  t.after(() => timeline.close());
  const after = (millis: number): number => {
    real += millis;
    return timeline.now();
  };
  timeline.after(50, () => {}, "routine");
  assert.deepEqual(
    [after(10), await timeline.hold(async () => after(500)), after(5), after(99)],
    [10, 10, 15, 50],
  );
});
