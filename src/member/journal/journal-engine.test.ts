// Goal: replicas show a write only when the standby has it, serve no stale read, and keep leases through an outage.
// Method: simulated replicas, with one scripted fault of the database at a time.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Journal } from "../../ports/journal.ts";
import { others } from "../../sim/testing/cluster.ts";
import { beginGet, beginPut, names, responseOf } from "../../sim/testing/replicas.ts";
import { encodeLeaseGrantRequest } from "../../wire/generated/etcdserverpb.ts";
import { ELECTION_MILLIS, quickReplicas, restart } from "./testing/replicas.ts";

for (const outcome of ["kept", "lost"])
  test(`a write that the standby lacks is visible nowhere, and is applied once if a failover has ${outcome} its row`, async () => {
    const { cluster, database, leader, follower } = await quickReplicas(2);
    const revisions = () => cluster.machines.map(({ member }) => member.replica.store.currentRevision);
    const { primary } = database;
    primary.hasStandby = false;
    database.conditions.warningOneIn = 1;
    const put = beginPut(follower, "k", "new");
    await cluster.pass(2.5 * ELECTION_MILLIS);
    assert.ok(primary.tables.rows.length > primary.durable.rows.length + 1, "rows in doubt can be read");
    assert.deepEqual([put.done, ...revisions()], [false, 2, 2]);
    database.promote(outcome === "kept" ? primary.tables : primary.durable);
    database.heal();
    await cluster.until("a response", () => put.done);
    assert.equal(put.error, undefined);
    assert.equal(await cluster.get(leader, "k"), "new");
    assert.deepEqual(revisions(), [3, 3]);
  });

test("a deposed leader confirms no read with a commit that began before the read arrived", async () => {
  let holdsNext = false;
  let respond: (() => void) | undefined;
  const wrap = (journal: Journal): Journal => ({
    ...journal,
    append: async (row, previousHash) => {
      const outcome = await journal.append(row, previousHash);
      if (!holdsNext) return outcome;
      holdsNext = false;
      return new Promise((resolve) => {
        respond = () => resolve(outcome);
      });
    },
  });
  const { cluster, database, leader } = await quickReplicas(3, { wrap });
  const [reader, successor] = others(cluster, leader);
  holdsNext = true;
  await cluster.until("a commit", () => respond !== undefined);
  database.cutOff.add(reader!.memberOptions.name);
  cluster.network.partition([[leader.id, reader!.id], [successor!.id]]);
  await cluster.leader([successor!]);
  await cluster.put(successor!, "k", "new");
  const gets = [beginGet(reader!, "k"), beginGet(leader, "k")];
  await cluster.pass(100);
  respond!();
  await cluster.pass(100);
  database.heal();
  cluster.network.heal();
  for (const get of gets) assert.notEqual(await responseOf(cluster, get), "old");
});

test("a follower that has missed a row serves a linearizable read only with that row", async () => {
  const { cluster, leader, follower } = await quickReplicas(2);
  cluster.network.cut(leader.id, follower.id);
  await cluster.put(leader, "k", "new");
  await cluster.pass(10);
  cluster.network.heal();
  assert.equal(await cluster.get(follower, "k"), "new");
});

for (const state of ["down", "silent"] as const)
  test(`a lease outlasts a database that is ${state}, and expires afterwards`, async () => {
    const { cluster, database, leader } = await quickReplicas(1);
    await cluster.call(leader, "Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 1n, ttl: 2 }), () => {});
    const { lessor } = leader.member.replica;
    database.primary.state = state;
    await cluster.pass(3500);
    database.heal();
    await cluster.put(leader, "k", "new");
    await cluster.pass(1000);
    assert.equal(lessor.size, 1);
    await cluster.until("the expiry", () => lessor.size === 0, 3000);
  });

test("a replica that registers with the peer URL of another takes its place in the member list", async () => {
  const all = await quickReplicas(2);
  const { cluster, leader, follower } = all;
  follower.memberOptions = { ...follower.memberOptions, name: "renamed" };
  await restart(all, follower, "wiped");
  await cluster.until("its registration", () => names(follower).includes("renamed"));
  for (const machine of cluster.machines)
    assert.deepEqual(names(machine), [leader.memberOptions.name, "renamed"]);
});
