// A cluster with one key, the deletion of its files, and the check that it still survives a power loss.
import assert from "node:assert/strict";
import { encodePutRequest } from "../../wire/generated/etcdserverpb.ts";
import { putRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, started } from "./cluster.ts";

export const VALUE = "v".repeat(3000);
export const PUT = encodePutRequest(putRequest("unlucky", "u".repeat(3000)));

export async function prepared(members: number) {
  const cluster = await started(members);
  const leader = await cluster.leader();
  await cluster.put(leader, "before", VALUE);
  return { cluster, leader };
}

export async function survivesPowerLoss(cluster: Cluster): Promise<void> {
  await cluster.put(await cluster.leader(), "after", VALUE);
  for (const machine of cluster.machines) machine.powerLoss();
  await cluster.start();
  const leader = await cluster.leader();
  for (const key of ["before", "after"]) assert.equal(await cluster.get(leader, key), VALUE);
  for (const { member } of cluster.machines) assert.equal(member.repairer.copiesTaken, 0);
}

export async function remove({ disk }: Machine, pattern: RegExp): Promise<void> {
  await Promise.all(
    [...disk.inodes.keys()].filter((path) => pattern.test(path)).map((path) => disk.remove(path)),
  );
}
