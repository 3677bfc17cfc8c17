// Goal: a member relies only on what its next start will find: after a failed fsync, with a shortened log, and when its
// files lose their names. Method: the shortest history for each on the simulated disk, ending with a power loss.
import assert from "node:assert/strict";
import { test } from "node:test";
import { copiesOf } from "../check/damage.ts";
import type { Machine } from "../machine.ts";
import { others } from "../testing/cluster.ts";
import { PUT, prepared, remove, survivesPowerLoss, VALUE } from "../testing/lost-files.ts";

test("a restart after a failed fsync stores the records that only the page cache has", async () => {
  const { cluster, leader } = await prepared(1);
  leader.fault = (kind, path) => (kind === "sync" && path.endsWith(".segment") ? { code: "EIO" } : undefined);
  leader.call("/etcdserverpb.KV/Put", PUT, () => {});
  await cluster.until("it exits", () => !leader.on);
  leader.fault = undefined;
  await cluster.start();
  await survivesPowerLoss(cluster);
});

test("the flush mark is durable soon after a write, and an idle member leaves the disk alone", async () => {
  const { cluster, leader } = await prepared(1);
  await cluster.pass(300);
  assert.equal(leader.disk.inodes.get("/data/member/cairn/FLUSHED")!.dirty().size, 0);
  await cluster.pass(8000);
  const { operations } = leader.disk;
  await cluster.pass(10_000);
  assert.equal(leader.disk.operations, operations);
});

test("a member with a shortened segment and a stale flush mark does not elect a lagging peer", async () => {
  const { cluster, leader } = await prepared(3);
  const [behind, damaged] = others(cluster, leader) as [Machine, Machine];
  await cluster.pass(300);
  behind.kill();
  const mark = damaged.disk.bytesOf("/data/member/cairn/FLUSHED");
  await cluster.put(leader, "new", "the newest value");
  for (const machine of [leader, damaged]) machine.powerLoss();
  const { path, from } = copiesOf(damaged, "the newest value")[0]!;
  damaged.disk.place(path, damaged.disk.bytesOf(path).slice(0, from));
  damaged.disk.place("/data/member/cairn/FLUSHED", mark);
  await cluster.finish("two starts", Promise.all([behind.start(), damaged.start()]));
  await cluster.pass(8000);
  assert.equal(behind.member.replica.engine.leader, 0n);
  await cluster.start();
  assert.equal(await cluster.get(await cluster.leader(), "new"), "the newest value");
});

const LAST_WRITE_DAMAGE: Readonly<Record<string, (bytes: Uint8Array, from: number) => Uint8Array>> = {
  garbled: (bytes, from) => bytes.fill(0x5a, from + 2, from + 6),
  zeroed: (bytes, from) => bytes.fill(0, from),
  "cut off": (bytes, from) => bytes.slice(0, from),
};

for (const [kind, damage] of Object.entries(LAST_WRITE_DAMAGE))
  test(`a single member names the salvage if its last acknowledged write is ${kind}`, async () => {
    const { cluster, leader } = await prepared(1);
    leader.kill();
    const { path, from } = copiesOf(leader, VALUE)[0]!;
    leader.disk.place(path, damage(leader.disk.bytesOf(path), from));
    // A refusal keeps the proof, so a supervisor's restart is refused too.
    for (let start = 0; start < 2; start++)
      await assert.rejects(cluster.finish("a start", leader.start()), /fsynced.*cairn restore --from-member/);
  });

for (const members of [1, 3])
  for (const pattern of [/FLUSHED/, /segment$/, /image$|manifest$/i])
    test(`${members} running members write the deleted files ${pattern} again`, async () => {
      const { cluster, leader } = await prepared(members);
      await cluster.finish("a checkpoint", leader.member.housekeeping.checkpointNow());
      await cluster.put(leader, "later", "");
      // A simulated lock has no file.
      for (const { disk } of cluster.machines) disk.place("/data/member/cairn/LOCK", new Uint8Array());
      for (const machine of cluster.machines) await cluster.finish("a deletion", remove(machine, pattern));
      await cluster.pass(10_000);
      await survivesPowerLoss(cluster);
      assert.ok(cluster.lines.some((line) => line.includes("resuming writes")));
    });

for (const members of [1, 3]) {
  for (const millis of [0, 310_000])
    test(`the emptied directory of one of ${members} members stays empty until a stop after ${millis} ms`, async () => {
      const { cluster, leader } = await prepared(members);
      await cluster.finish("a deletion", remove(leader, /./));
      if (millis > 0) {
        leader.call("/etcdserverpb.KV/Put", PUT, () => {});
        leader.call("/etcdserverpb.Maintenance/Defragment", new Uint8Array(), () => {});
        await cluster.pass(millis);
      }
      assert.deepEqual([leader.on, ...leader.disk.inodes.keys()], [true]);
      await cluster.finish("a stop", leader.stop());
      assert.deepEqual([...leader.disk.inodes.keys()], []);
    });

  test(`${members} members with emptied directories acknowledge nothing until they are asked to fill them`, async () => {
    const { cluster, leader } = await prepared(members);
    for (const machine of cluster.machines) await cluster.finish("a deletion", remove(machine, /./));
    await cluster.fails(leader, "KV/Put", PUT);
    await cluster.pass(60_000);
    assert.ok(cluster.lines.some((line) => line.includes("has lost its data directory")));
    assert.match(cluster.advice.join(), /snapshot save (\/var\/backups\/rescued-\d+\.db)".* restore \1 /);
    for (const { disk } of cluster.machines) disk.place("/data/REWRITE", new Uint8Array());
    await cluster.pass(4000);
    assert.equal(await leader.disk.exists("/data/REWRITE"), false);
    await survivesPowerLoss(cluster);
  });
}
