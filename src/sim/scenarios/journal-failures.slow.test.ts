// Goal: replicas on a journal handle each failure of the database, the leader and the network as docs/postgres.md
// describes. Method: one scripted failure at a time, on the simulated clock and database.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { NONE } from "../../core/raft/message.ts";
import type { Journal } from "../../ports/journal.ts";
import { decodeWatchResponse, encodeLeaseGrantRequest } from "../../wire/generated/etcdserverpb.ts";
import { EMPTY_TABLES, lastSeq } from "../journal/tables.ts";
import {
  beginGet,
  beginPut,
  collectIn,
  converges,
  names,
  refusal,
  refuses,
  replicas,
  responseOf,
  statusOf,
  watch,
} from "../testing/replicas.ts";

test("a follower takes over from a dead leader after three seconds, and serves alone", async () => {
  const { cluster, leader, follower } = await replicas(2);
  leader.powerLoss();
  await cluster.until("a takeover", () => follower.leadsTerm > 0, 5000);
  assert.equal(await cluster.get(follower, "k"), "old");
  await cluster.put(follower, "k", "new");
  await converges(cluster);
});

test("a write that was canceled while it waited for a leader is not applied", async () => {
  const { cluster, database, follower } = await replicas(2);
  database.primary.state = "down";
  await cluster.until("it has no leader", () => follower.member.replica.engine.leader === NONE, 90_000);
  const [canceled, patient] = [beginPut(follower, "k", "late"), beginPut(follower, "other", "")];
  await cluster.pass(100);
  canceled.cancel();
  database.heal();
  await cluster.until("the other write ends", () => patient.done);
  assert.deepEqual([patient.error, await cluster.get(follower, "k")], [undefined, "old"]);
});

test("a paused leader is fenced at its next linearizable read", async () => {
  const { cluster, database, leader, follower } = await replicas(2);
  leader.pause();
  cluster.network.partition([[leader.id], [follower.id]]);
  await cluster.leader([follower]);
  await cluster.put(follower, "k", "new");
  assert.ok(leader.leadsTerm > 0);
  database.counts.clear();
  const get = beginGet(leader, "k");
  leader.resume();
  assert.notEqual(await responseOf(cluster, get), "old");
  assert.equal(leader.leadsTerm, 0);
  assert.ok(database.counts.has("appends fenced"));
});

for (const failure of ["down", "silent", "full", "without its standby"] as const) {
  test(`while the database is ${failure}, only serializable reads work, and leases are extended`, async () => {
    for (const count of [1, 2]) {
      const { cluster, database, leader, follower } = await replicas(count);
      await cluster.call(leader, "Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 1n, ttl: 8 }), () => {});
      if (failure === "without its standby") database.primary.hasStandby = false;
      else database.primary.state = failure;
      await refuses(cluster, follower);
      await refuses(cluster, leader);
      await cluster.pass(10_000);
      assert.equal(await responseOf(cluster, beginGet(follower, "k", true)), "old");
      assert.notEqual(statusOf(leader).unavailable, undefined);
      database.heal();
      await cluster.pass(7500);
      assert.equal(statusOf(leader).unavailable, undefined);
      assert.equal(follower.member.replica.lessor.size, 1);
      await cluster.until("the lease expires", () => follower.member.replica.lessor.size === 0);
      await converges(cluster);
    }
  });

  test(`while the database is ${failure}, watches that require a leader stay open for a minute`, async () => {
    const { cluster, database } = await replicas(2);
    const watches = cluster.machines.map((machine) =>
      watch(machine, "k", { metadata: { hasleader: "true" } }),
    );
    if (failure === "without its standby") database.primary.hasStandby = false;
    else database.primary.state = failure;
    await cluster.pass(55_000);
    assert.ok(watches.every(({ done }) => !done));
    await cluster.until("the watches end", () => watches.every(({ error }) => error === errors.noLeader));
    for (const { member } of cluster.machines) assert.equal(member.replica.engine.leader, NONE);
    database.heal();
    await converges(cluster);
  });
}

for (const fate of ["survives", "vanishes"]) {
  test(`a row that ${fate} in a failover is applied once, and not before`, async () => {
    const { cluster, database, leader, follower } = await replicas(2);
    const { primary } = database;
    primary.hasStandby = false;
    database.conditions.warningOneIn = 1;
    const put = beginPut(leader, "k", "new");
    await cluster.pass(2000);
    assert.ok(lastSeq(primary.tables) > lastSeq(primary.durable) && !put.done);
    for (const machine of cluster.machines)
      assert.equal(await responseOf(cluster, beginGet(machine, "k", true)), "old");
    database.promote(fate === "survives" ? primary.tables : primary.durable);
    database.heal();
    await cluster.until("an answer", () => put.done);
    assert.equal(put.error, undefined);
    assert.equal(await cluster.get(follower, "k"), "new");
    assert.equal(follower.member.replica.store.currentRevision, 3);
  });
}

test("a former primary that serves reads raises no alarm, and holds no replica back", async () => {
  const { cluster, database, leader, follower } = await replicas(2);
  database.promote();
  for (let n = 0; n < 6; n++) {
    await cluster.put(leader, "k", `${n}`);
    await cluster.pass(200);
    follower.kill();
    if (n % 2 === 1) follower.disk.wipe();
    await cluster.start();
    await cluster.hashes();
  }
  assert.ok(database.counts.get("calls to a former primary")! > 6);
  assert.deepEqual(database.primary.tables.alarms, []);
});

test("no alarm stops the primary when a pooler sends some calls to a former one", async () => {
  const { cluster, database, leader, follower } = await replicas(2);
  const former = database.promote();
  await cluster.put(leader, "k", "new");
  database.conditions.otherHostOneIn = 2;
  for (let n = 0; n < 12; n++) {
    await cluster.pass(5000);
    assert.equal(follower.fatal, undefined);
    follower.kill();
    if (n % 2 === 1) follower.disk.wipe();
    await cluster.finish("a start", follower.start());
  }
  assert.notEqual(former.tables, former.durable);
  assert.deepEqual(database.primary.tables.alarms, []);
  database.heal();
  await converges(cluster);
});

test("a first start survives when a journal that another replica created is lost", async () => {
  let calls = 0;
  const wrap = (journal: Journal): Journal => ({
    ...journal,
    initialize: async (content, expected) => calls++ > 0 && journal.initialize(content, expected),
  });
  const { cluster, leader } = await replicas(1, { wrap });
  assert.equal(await cluster.get(leader, "k"), "old");
});

test("a replica with data never fills an empty database", async () => {
  const { cluster, database, leader } = await replicas(1);
  await cluster.pass(200);
  database.promote(EMPTY_TABLES).state = "down";
  await refuses(cluster, leader);
  leader.kill();
  assert.match(await refusal(cluster, leader), /cairn journal recover/);
  assert.equal(database.primary.tables.identity, undefined);
});

test("replicas on two primaries that both acknowledge stop when they connect", async () => {
  const journals: Journal[] = [];
  const { cluster, database, leader, follower } = await replicas(2, { wrap: collectIn(journals) });
  cluster.network.partition([[leader.id], [follower.id]]);
  database.promote().hasStandby = true;
  journals[cluster.machines.indexOf(follower)]!.reconnect();
  await cluster.leader([follower]);
  await cluster.put(leader, "k", "left");
  await cluster.put(follower, "k", "right");
  cluster.network.heal();
  await cluster.until("both stop", () =>
    cluster.machines.every((each) => statusOf(each).stopped !== undefined),
  );
  for (const machine of cluster.machines) await refuses(cluster, machine);
});

test("a database without durability is rejected by running and by starting replicas", async () => {
  const { cluster, database, leader, follower } = await replicas(2);
  follower.kill();
  database.primary.state = "not durable";
  await refuses(cluster, leader);
  assert.match(await refusal(cluster, follower), /durability/);
  database.heal();
  await converges(cluster);
});

test("a follower that is cut off from the leader serves watches, rejects the rest, and does not take over", async () => {
  const { cluster, leader, follower } = await replicas(2);
  const { leadsTerm } = leader;
  const { messages } = watch(follower, "k", { metadata: { hasleader: "true" } });
  cluster.network.partition([[leader.id], [follower.id]]);
  await cluster.pass(10_000);
  await refuses(cluster, follower);
  await cluster.put(leader, "k", "new");
  await cluster.until(
    "the event",
    () => messages.some((each) => decodeWatchResponse(each).events.length > 0),
    3000,
  );
  assert.equal(statusOf(follower).leaderReachable, false);
  assert.equal(leader.leadsTerm, leadsTerm);
  cluster.network.heal();
  await converges(cluster);
});

test("a follower takes over from a leader that is cut off from the database", async () => {
  const { cluster, database, leader, follower } = await replicas(2);
  database.cutOff.add(leader.memberOptions.name);
  await cluster.until("a takeover", () => follower.leadsTerm > 0, 6000);
  await cluster.put(follower, "k", "new");
  assert.notEqual(await responseOf(cluster, beginGet(leader, "k")), "old");
  database.heal();
  await converges(cluster);
});

for (const damage of ["changed", "missing"]) {
  test(`a ${damage} row raises the alarm, and nothing from it on is applied`, async () => {
    const { cluster, database, leader, follower } = await replicas(2);
    cluster.network.partition([[leader.id], [follower.id]]);
    follower.pause();
    for (const value of ["broken", "later", "last"]) await cluster.put(leader, "k", value);
    const { tables } = database.primary;
    const rows = tables.rows.flatMap((row) => {
      const body = Buffer.from(row.body);
      if (!body.includes("broken")) return [row];
      body.write("B", body.indexOf("broken"));
      return damage === "missing" ? [] : [{ ...row, body }];
    });
    database.primary.commit({ ...tables, rows });
    follower.resume();
    await cluster.until("both stop", () =>
      cluster.machines.every((each) => statusOf(each).stopped !== undefined),
    );
    assert.equal(follower.member.replica.store.currentRevision, 2);
    await refuses(cluster, leader);
  });
}

for (const role of ["leader", "follower"] as const) {
  test(`a new process under the name of a ${role} stops the old one`, async () => {
    const { cluster, [role]: old } = await replicas(2);
    const next = cluster.add({ ...old.memberOptions, peerUrls: ["http://10.0.0.9:2380"] });
    await cluster.finish("a start", next.start());
    await cluster.until("the old process ends", () => !old.on);
    assert.equal(old.fatal?.name, "CannotContinueError");
    cluster.machines.splice(cluster.machines.indexOf(old), 1);
    await converges(cluster);
    assert.deepEqual(names(next), ["m1", "m2"]);
  });
}

test("absent replicas are dropped after ten minutes, and rejoin automatically", async () => {
  const { cluster, leader, follower } = await replicas(3, {}, { heartbeatMillis: 500, electionMillis: 2500 });
  follower.pause();
  cluster.machines.find((each) => each !== leader && each !== follower)!.kill();
  await cluster.pass(590_000);
  assert.equal(names(leader).length, 3);
  await cluster.until("both are dropped", () => names(leader).length === 1, 30_000);
  follower.resume();
  await converges(cluster);
  assert.deepEqual(names(leader), ["m1", "m2", "m3"]);
});

test("a single idle replica writes nothing, and its reads share one commit", async () => {
  const { cluster, database, leader } = await replicas(1);
  await cluster.pass(10_000);
  const { tables } = database.primary;
  await cluster.pass(90_000);
  assert.equal(database.primary.tables, tables);
  for (const get of [beginGet(leader, "k"), beginGet(leader, "k")])
    assert.equal(await responseOf(cluster, get), "old");
  assert.equal(lastSeq(database.primary.tables), lastSeq(tables) + 1);
});
