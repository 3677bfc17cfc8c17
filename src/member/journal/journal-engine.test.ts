// Goal: replicas show a write only when the standby has it, serve no stale read, and keep leases through an outage.
// Method: simulated replicas, with one scripted fault of the database at a time.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Journal } from "../../ports/journal.ts";
import { others } from "../../sim/testing/cluster.ts";
import { beginGet, beginPut, names, responseOf } from "../../sim/testing/replicas.ts";
import { encodeLeaseGrantRequest, encodeLeaseRevokeRequest } from "../../wire/generated/etcdserverpb.ts";
import { encodeRequest, RequestField } from "../requests/request.ts";
import { JournalEngine } from "./journal-engine.ts";
import { decodeEnvelope, shortMark } from "./messages.ts";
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

test("a takeover in doubt confirms none of the rows that the dead leader has left in doubt", async () => {
  const { cluster, database, leader, follower } = await quickReplicas(2);
  const { primary } = database;
  primary.hasStandby = false;
  database.conditions.warningOneIn = 1;
  beginPut(leader, "k", "new");
  await cluster.pass(50);
  leader.kill();
  const { epoch } = primary.tables.rows.at(-1)!;
  await cluster.until("a takeover", () => primary.tables.rows.at(-1)!.epoch > epoch);
  await cluster.pass(2 * ELECTION_MILLIS);
  assert.equal(await responseOf(cluster, beginGet(follower, "k", true)), "old");
  assert.equal(follower.leadsTerm, 0);
});

test("an expiry that waits for the next row is dropped when the database fails, because its lease is extended", async () => {
  const { cluster, database, leader } = await quickReplicas(1, { timeoutMillis: 400 });
  await cluster.call(leader, "Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 1n, ttl: 2 }), () => {});
  database.primary.state = "silent";
  beginPut(leader, "k", "new");
  await cluster.pass(10);
  const { replica } = leader.member;
  const expiry = encodeRequest(
    RequestField.LeaseRevoke,
    encodeLeaseRevokeRequest({ id: 1n }),
    replica.proposer.nextRequestId(),
  );
  assert.equal(replica.engine.proposeAsLeader(expiry), undefined);
  await cluster.pass(500);
  database.heal();
  await cluster.put(leader, "other", "");
  assert.equal(replica.lessor.size, 1);
});

test("a follower accepts a read index only from the process that wrote its last row", async (context) => {
  const { cluster, database, leader } = await quickReplicas(3);
  const [reader, other] = others(cluster, leader);
  const { engine, network } = reader!.member.replica;
  const send = context.mock.method(network.transport, "send", () => {});
  const get = beginGet(reader!, "k");
  await cluster.pass(10);
  const asked = decodeEnvelope(send.mock.calls[0]!.arguments[0]![0]!)!;
  assert.ok(asked.message.kind === "read" && engine instanceof JournalEngine);
  const message = { kind: "read response", round: asked.message.round, readIndex: 1 } as const;
  for (const sender of [other!, leader]) {
    const { mark } = database.primary.tables.marks.find(
      ({ replica }) => replica === sender.memberOptions.name,
    )!;
    engine.receive({
      ...asked,
      from: sender.id,
      to: asked.from,
      mark,
      receiverMark: shortMark(asked.mark),
      message,
    });
    await cluster.pass(10);
    assert.equal(get.done, sender === leader);
  }
});

test("a write that is canceled while a lost leader is still reported is never applied", async () => {
  const { cluster, database, leader, follower } = await quickReplicas(2);
  database.cutOff.add(follower.memberOptions.name);
  leader.kill();
  await cluster.pass(2 * ELECTION_MILLIS);
  assert.equal(follower.member.replica.engine.leader, leader.id);
  const put = beginPut(follower, "k", "canceled");
  await cluster.pass(10);
  put.cancel();
  database.heal();
  await cluster.put(follower, "other", "v");
  assert.notEqual(await cluster.get(follower, "k"), "canceled");
});
