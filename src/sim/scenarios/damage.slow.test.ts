// Goal: keep the faults fixed that `npm run sim -- --damage` has found. Method: the shortest history for each, without
// a seed.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReopenError } from "../../member/membership/advice.ts";
import type { MemberOptions } from "../../member/options.ts";
import { copiesOf, dataFiles } from "../check/damage.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";
import { converges, replicas } from "../testing/replicas.ts";

async function prepared(settings: Partial<MemberOptions> = {}) {
  const cluster = await started(3, { scrubMillis: 1000, ...settings });
  const leader = await cluster.leader();
  const [follower, third] = others(cluster, leader) as [Machine, Machine];
  await cluster.put(leader, "a", "first value");
  await cluster.pass(300);
  return { cluster, leader, follower, third };
}

function flip(machine: Machine, text: string): void {
  const { path, from } = copiesOf(machine, text)[0]!;
  machine.disk.inodes.get(path)!.damage({ kind: "flipped bit", from, to: from + 1 });
}

async function repaired(cluster: Cluster): Promise<void> {
  const isSound = (machine: Machine): boolean =>
    machine.up &&
    !machine.member.replica.conditions.has("rebuilding") &&
    dataFiles(machine).every((path) => machine.disk.inodes.get(path)!.damages.length === 0);
  await cluster.until("the repair", () => cluster.machines.every(isSound));
  assert.equal(new Set(await cluster.hashes()).size, 1);
}

test("a member fetches a damaged entry although it cannot read the entries that add its peers", async () => {
  const { cluster, follower } = await prepared();
  follower.kill();
  flip(follower, "first value");
  await cluster.start();
  await repaired(cluster);
});

test("the scrubber replaces a damaged segment that is only prepared", async () => {
  const { cluster, leader, follower } = await prepared();
  const before = dataFiles(follower);
  await cluster.put(leader, "b", "b".repeat(9000));
  await cluster.pass(300);
  const spare = dataFiles(follower).find((path) => !before.includes(path))!;
  follower.disk.inodes.get(spare)!.damage({ kind: "bad sector", from: 0, to: 512 });
  await repaired(cluster);
  await cluster.until("the repair is counted", () => follower.member.repairer.filesRepaired === 1);
});

test("a member takes a copy if what looked like a torn write had been acknowledged", async () => {
  const { cluster, leader, follower } = await prepared();
  const value = "b".repeat(2000);
  const markPath = "/data/member/cairn/FLUSHED";
  const mark = follower.disk.bytesOf(markPath).slice();
  await cluster.put(leader, "b", value);
  await cluster.pass(10);
  follower.powerLoss();
  follower.disk.place(markPath, mark);
  const { path, from, to } = copiesOf(follower, value)[0]!;
  follower.disk.inodes.get(path)!.damage({ kind: "zeroed block", from, to: to + 512 });
  await cluster.finish("a start", follower.start());
  await cluster.until("it gives up its log", () => follower.fatal instanceof ReopenError);
  await cluster.start();
  await repaired(cluster);
});

test("a replica rebuilds if the file that names its journal is on a bad sector", async () => {
  const { cluster, leader } = await replicas(1);
  await cluster.put(leader, "a", "1");
  leader.kill();
  leader.disk.inodes.get("/data/member/journal")!.damage({ kind: "bad sector", from: 0, to: 10 });
  await converges(cluster);
  assert.equal(await cluster.get(leader, "a"), "1");
});

for (const [catchUpEntries, zeroed] of [
  [0, "c"],
  [100, "bc"],
] as const)
  test(`zeros in records that the checkpoint includes are no torn write, with ${catchUpEntries} entries retained`, async () => {
    const { cluster, leader, follower } = await prepared({ catchUpEntries });
    const markPath = "/data/member/cairn/FLUSHED";
    const mark = follower.disk.bytesOf(markPath);
    for (const key of "bxc") await cluster.put(leader, key, key.repeat(1500));
    await cluster.pass(10);
    await cluster.finish("a checkpoint", follower.member.housekeeping.checkpointNow());
    follower.kill();
    // A power loss may leave an old flush mark. Then only the checkpoint shows how far the log was durable.
    follower.disk.place(markPath, mark);
    for (const key of zeroed) {
      const { path, from, to } = copiesOf(follower, key.repeat(1500))[0]!;
      follower.disk.inodes
        .get(path)!
        .damage({ kind: "zeroed block", from: from - 60, to: key === "c" ? to + 512 : to });
    }
    await cluster.start();
    await cluster.put(leader, "d", "d".repeat(3000));
    await repaired(cluster);
    assert.equal(await cluster.get(follower, "c"), "c".repeat(1500));
  });

test("a member keeps its log if only the flush mark is on a bad sector", async () => {
  const { cluster, follower } = await prepared();
  follower.kill();
  follower.disk.inodes.get("/data/member/cairn/FLUSHED")!.damage({ kind: "bad sector", from: 0, to: 64 });
  await cluster.start();
  assert.equal(follower.member.repairer.copiesTaken, 0);
  assert.equal(new Set(await cluster.hashes()).size, 1);
});
