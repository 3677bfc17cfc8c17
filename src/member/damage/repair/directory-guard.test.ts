// Goal: a member whose files are deleted or moved acknowledges nothing, keeps its data, and fills no directory that it has
// not been asked to. Method: a single member on the simulated disk, ending with a power loss.
import assert from "node:assert/strict";
import { test } from "node:test";
import { PUT, prepared, remove, survivesPowerLoss } from "../../../sim/testing/lost-files.ts";
import { localProblems } from "../../health/problems.ts";

test("a request to write the files again does not count for a later deletion", async () => {
  const { cluster, leader } = await prepared(1);
  leader.disk.place("/data/REWRITE", new Uint8Array());
  await cluster.finish("a deletion", remove(leader, /(?<!REWRITE)$/));
  await cluster.pass(60_000);
  assert.deepEqual([...leader.disk.inodes.keys()], []);
});

test("a member creates no file during a slow deletion", async () => {
  const { cluster, leader } = await prepared(1);
  // The member notices a deletion by the files that it has open, so it begins with a segment.
  const paths = [...leader.disk.inodes.keys()].sort();
  for (const path of new Set([paths.find((each) => each.endsWith(".segment"))!, ...paths])) {
    await cluster.finish("a deletion", leader.disk.remove(path));
    await cluster.pass(3000);
    await cluster.finish("a checkpoint", leader.member.housekeeping.checkpointNow());
  }
  assert.deepEqual([...leader.disk.inodes.keys()], []);
});

test("a single member that is stopped right after the deletion of a segment keeps its data", async () => {
  const { cluster, leader } = await prepared(1);
  await cluster.finish("a deletion", remove(leader, /segment$/));
  await cluster.finish("a stop", leader.stop());
  await cluster.start();
  await survivesPowerLoss(cluster);
});

test("a member acknowledges nothing until its directory is moved back", async () => {
  const { cluster, leader } = await prepared(1);
  await cluster.finish("a move", leader.disk.rename("/data", "/away"));
  await cluster.fails(leader, "KV/Put", PUT);
  assert.match(localProblems(leader.member.replica).join(), /deleted, moved or replaced/);
  assert.equal(await leader.disk.exists("/data"), false);
  await cluster.finish("a move", leader.disk.rename("/away", "/data"));
  await cluster.finish("an fsync", leader.disk.syncDirectory("/"));
  await survivesPowerLoss(cluster);
});

test("a member never changes a directory that has taken the place of its own", async () => {
  const { cluster, leader } = await prepared(1);
  await cluster.finish("a deletion", remove(leader, /./));
  const path = "/data/member/cairn/MANIFEST";
  leader.disk.place(path, Uint8Array.of(1));
  await cluster.fails(leader, "KV/Put", PUT);
  await cluster.finish("a stop", leader.stop());
  assert.deepEqual([...leader.disk.inodes.keys()], [path]);
  assert.deepEqual(leader.disk.bytesOf(path), Uint8Array.of(1));
});
