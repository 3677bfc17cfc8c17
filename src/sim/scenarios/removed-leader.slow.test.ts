// Goal: a removed leader transfers its leadership first and exits promptly without an error, even when its data
// directory has been deleted. Method: real members on a simulated clock.

import assert from "node:assert/strict";
import { test } from "node:test";
import { proposeMemberChange } from "../../member/membership/member-change.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";

/** Removes a member; resolves when `through` has applied the change. */
async function remove(cluster: Cluster, { id }: Machine, through: Machine): Promise<void> {
  let changed = false;
  proposeMemberChange(
    through.member.replica,
    { kind: "remove", id },
    {
      changed: () => {
        changed = true;
      },
      failed: (error) => assert.fail(error.message),
    },
  );
  await cluster.until("the member is removed", () => changed, 2000);
}

/** Removes the leader; resolves when it is ready to exit. */
async function removeLeader(cluster: Cluster, leader: Machine, through: Machine): Promise<void> {
  let ready = false;
  leader.endsWhenRemoved = false;
  leader.member.departure.announced.add(() => {
    ready = true;
  });
  await remove(cluster, leader, through);
  await cluster.until("it hears of its removal", () => ready, 2000);
}

for (const asked of ["itself", "a follower"]) {
  test(`a leader removed through ${asked} transfers its leadership first and exits promptly`, async () => {
    const cluster = await started();
    const leader = await cluster.leader();
    const rest = others(cluster, leader);
    await cluster.put(leader, "k", "v");
    const { term } = leader.member.replica.engine;
    const began = cluster.clock.now();
    await removeLeader(cluster, leader, asked === "itself" ? leader : rest[0]!);
    const next = await cluster.leader(rest);
    assert.equal(next.member.replica.engine.term, term + 1, "one transfer, and no election after a timeout");
    assert.equal(leader.member.replica.engine.isLeader, false);
    assert.equal(await cluster.finish("it ends", leader.stop()), true);
    // etcd delays the exit by one second, so that the other members learn of the removal.
    assert.ok(cluster.clock.now() - began < 2000, `${cluster.clock.now() - began} ms`);
    assert.equal(leader.fatals, 0);
    assert.ok(cluster.lines.some((line) => line.endsWith("data-dir used by this member must be removed")));
    await cluster.put(next, "k", "v");
  });
}

test("a removed member exits without an error when its data directory was deleted", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  for (let n = 0; n < 20; n++) await cluster.put(leader, `k${n}`, "v".repeat(2000));
  await removeLeader(cluster, leader, others(cluster, leader)[0]!);
  // Open files can still be written; no file can be created, renamed or deleted.
  leader.fault = (kind) =>
    kind === "write" || kind === "sync" || kind === "read" ? undefined : { code: "ENOENT" };
  assert.equal(await cluster.finish("it ends", leader.stop()), true);
  assert.equal(leader.fatals, 0);
});

test("a removed member exits promptly and without an error when an fsync fails", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  let ready = false;
  leader.endsWhenRemoved = false;
  leader.member.departure.announced.add(() => {
    ready = true;
  });
  await remove(cluster, leader, others(cluster, leader)[0]!);
  await cluster.until(
    "it applies its removal",
    () => leader.member.replica.membership.isRemoved(leader.id),
    500,
  );
  leader.member.replica.fatal(new Error("a flush failed"));
  assert.equal(ready, true);
  assert.equal(leader.fatals, 0);
});
