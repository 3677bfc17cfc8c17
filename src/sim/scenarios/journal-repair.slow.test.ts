// Goal: replicas put back the rows that a failover has lost, stop only for a fork or for rows that nobody has, and ignore
// a copy of their database. Method: one scripted event at a time, on the simulated clock and database.
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeDigest } from "../../node/digest.ts";
import type { Journal } from "../../ports/journal.ts";
import { encodeLeaseGrantRequest } from "../../wire/generated/etcdserverpb.ts";
import { SimDatabase } from "../journal/database.ts";
import { Machine } from "../machine.ts";
import { SeededRandom } from "../random.ts";
import {
  assertRepaired,
  beginGet,
  beginPut,
  converges,
  names,
  type Replicas,
  refusal,
  refuses,
  replicas,
  responseOf,
  statusOf,
  writeAhead,
} from "../testing/replicas.ts";

for (const count of [1, 3]) {
  test(`${count} replicas append lost rows again, and log and count them`, async () => {
    const all = await replicas(count);
    (await writeAhead(all))();
    await all.cluster.put(all.leader, "other", "");
    const counts = all.cluster.machines.map((machine) => statusOf(machine).restoredEntries);
    assert.equal(Math.max(...counts), 1);
    assert.ok(all.cluster.lines.some((line) => line.endsWith("appended them again")));
    await assertRepaired(all);
  });
}

test("a follower repairs the database when the leader has died with the primary", async () => {
  const all = await replicas(2);
  (await writeAhead(all))();
  all.leader.kill();
  all.leader.disk.wipe();
  await all.cluster.leader([all.follower]);
  await assertRepaired(all);
});

for (const disk of ["its disk", "an empty disk"])
  for (const mark of ["kept", "lost"])
    test(`a replica that restarts with ${disk} waits for one that has the rows but no database, its mark ${mark}`, async () => {
      const all = await replicas(2);
      const { cluster, database, leader, follower } = all;
      const lagging = database.primary.tables;
      if (mark === "lost") {
        follower.kill();
        await converges(cluster);
      }
      await writeAhead(all);
      database.cutOff.add(follower.memberOptions.name);
      leader.kill();
      if (disk === "an empty disk") leader.disk.wipe();
      database.promote(lagging).state = "down";
      await cluster.finish("a start", leader.start());
      await cluster.pass(60_000);
      assert.equal(database.primary.tables.rows, lagging.rows);
      assert.match(statusOf(leader).unavailable!, /rows are missing|has rows that this database lacks/);
      database.heal();
      await assertRepaired(all);
    });

test("rows that no running replica has stop the cluster, and the directories are kept", async () => {
  const all = await replicas(1);
  const promote = await writeAhead(all);
  all.leader.kill();
  promote();
  const { rows } = all.database.primary.tables;
  assert.match(await refusal(all.cluster, all.leader), /cairn journal recover/);
  assert.equal(all.database.primary.tables.alarms[0]!.revision, 3);
  assert.equal(all.database.primary.tables.rows, rows);
});

for (const role of ["leader", "follower"] as const) {
  test(`a ${role} that is killed right after its response still has the write that the database loses`, async () => {
    const { cluster, database, [role]: witness } = await replicas(2);
    await cluster.pass(200);
    const lagging = database.primary.tables;
    await cluster.put(witness, "k", "new");
    for (const machine of cluster.machines) machine.kill();
    database.promote(lagging).state = "down";
    assert.match(await refusal(cluster, witness), /cairn journal recover/);
    assert.equal(database.primary.tables.alarms[0]!.revision, 3);
  });
}

test("a fork stops all replicas, and the one with the lost rows serves nothing from the other side", async () => {
  const all = await replicas(2);
  const { cluster, database, leader, follower } = all;
  const promote = await writeAhead(all);
  follower.pause();
  leader.kill();
  leader.disk.wipe();
  promote();
  await cluster.finish("a start", leader.start());
  await cluster.leader([leader]);
  await cluster.put(leader, "k", "other");
  const get = beginGet(follower, "k");
  follower.resume();
  assert.equal(await responseOf(cluster, get), undefined);
  await cluster.until("both report", () => database.primary.tables.alarms.length === 2);
  for (const machine of cluster.machines) await refuses(cluster, machine);
  assert.equal(await responseOf(cluster, beginGet(follower, "k", true)), "new");
});

/** Starts a replica on a copy of the database that lacks the write of "new". */
async function startDrill(all: Replicas, name: string, before: () => void = () => {}): Promise<Machine> {
  const { cluster, database, leader } = all;
  const copy = new SimDatabase(new SeededRandom(2), database.primary.tables);
  await writeAhead(all);
  before();
  const drill = new Machine({
    clock: cluster.clock,
    random: new SeededRandom(3),
    digest: nodeDigest(),
    member: { ...leader.memberOptions, name, peerUrls: ["http://10.0.1.1:2380"] },
    journal: { database: copy, snapshotBytes: 1 << 30, timeoutMillis: 2000 },
    network: cluster.network.elsewhere(cluster.machines.filter(({ on }) => on).map(({ id }) => id)),
  });
  await cluster.finish("a start", drill.start());
  return drill;
}

async function assertApart({ cluster, leader }: Replicas, drill: Machine): Promise<void> {
  await cluster.leader([drill]);
  assert.equal(await cluster.get(drill, "k"), "old");
  await cluster.put(drill, "k", "drill");
  await cluster.put(leader, "k", "new");
  await cluster.pass(20_000);
  assert.equal(await cluster.get(drill, "k"), "drill");
  assert.equal(await cluster.get(leader, "k"), "new");
  assert.deepEqual(names(leader), ["m1", "m2"]);
  drill.kill();
}

for (const name of ["m1", "m2", "drill"]) {
  test(`a replica named ${name} serves a copy of the database, and the original does not notice`, async () => {
    const all = await replicas(2);
    const { leadsTerm } = all.leader;
    await assertApart(all, await startDrill(all, name));
    assert.equal(all.leader.leadsTerm, leadsTerm);
    assert.ok(all.cluster.lines.some((line) => line.includes("uses another database")));
    await assertRepaired(all);
  });
}

test("a copy's replica that gets the original's rows at its address stops, and the original does not notice", async () => {
  const all = await replicas(2);
  const { leadsTerm } = all.leader;
  const drill = await startDrill(all, all.follower.memberOptions.name, () => all.follower.kill());
  await all.cluster.until("it exits", () => !drill.on);
  assert.match(JSON.stringify(drill.fatal), /with a peer URL of the original/);
  assert.equal(all.leader.leadsTerm, leadsTerm);
  await assertRepaired(all);
});

/** Promotes the standby while the primary runs on, and restarts a replica with a URL that names only the standby. */
async function restartOnSecondPrimary(
  { cluster, database }: Replicas,
  old: Machine,
): Promise<{ second: SimDatabase; moved: Machine }> {
  old.kill();
  const second = new SimDatabase(new SeededRandom(2), database.primary.tables);
  const moved = new Machine({
    clock: cluster.clock,
    random: new SeededRandom(3),
    digest: nodeDigest(),
    member: old.memberOptions,
    journal: { database: second, snapshotBytes: 1 << 30, timeoutMillis: 2000 },
    network: cluster.network,
  });
  await cluster.finish("a start", moved.start());
  return { second, moved };
}

for (const role of ["leader", "follower"] as const) {
  test(`a ${role} that restarts on a second primary stops that side, even if no client writes`, async () => {
    const all = await replicas(2);
    const { second, moved } = await restartOnSecondPrimary(all, all[role]);
    const { rows } = second.primary.tables;
    await all.cluster.until("an alarm", () => second.primary.tables.alarms.length > 0, 10_000);
    if (role === "follower") assert.equal(second.primary.tables.rows, rows);
    moved.kill();
    await all.cluster.put(await all.cluster.leader(), "k", "new");
    await assertRepaired(all);
  });
}

test("a replica that already leads on a second primary stops when the network heals, and holds nobody back", async () => {
  const all = await replicas(2);
  const { cluster, database, leader, follower } = all;
  cluster.network.partition([[leader.id], [follower.id]]);
  const { moved } = await restartOnSecondPrimary(all, follower);
  await cluster.leader([moved]);
  for (let n = 0; n < 100; n++) await cluster.put(moved, "k", "moved");
  cluster.network.heal();
  await cluster.pass(1500);
  await refuses(cluster, moved);
  await cluster.until("it stops", () => statusOf(moved).stopped !== undefined);
  leader.kill();
  await cluster.finish("a start", leader.start());
  assert.equal(await cluster.get(await cluster.leader([leader]), "k"), "old");
  assert.deepEqual(database.primary.tables.alarms, []);
});

test("a restarted replica that hears the leader but cannot reach it raises no alarm", async () => {
  const all = await replicas(2);
  const { cluster, leader, follower } = all;
  follower.kill();
  cluster.network.cut(follower.id, leader.id);
  await cluster.finish("a start", follower.start());
  await cluster.put(leader, "k", "new");
  await cluster.pass(20_000);
  cluster.network.heal();
  await assertRepaired(all);
});

test("a copy's replica waits while the original's database is down, and then serves", async () => {
  const all = await replicas(2);
  const drill = await startDrill(all, "drill", () => {
    all.database.primary.state = "down";
  });
  await all.cluster.pass(30_000);
  assert.equal(drill.leadsTerm, 0);
  all.database.heal();
  await assertApart(all, drill);
  await assertRepaired(all);
});

test("a replica tries a failing database less and less often, and returns within five seconds", async () => {
  let reads = 0;
  const wrap = (journal: Journal): Journal => ({
    ...journal,
    read: (seq, rowsMax) => {
      reads++;
      return journal.read(seq, rowsMax);
    },
  });
  const { cluster, database, leader } = await replicas(1, { wrap });
  database.primary.state = "down";
  await cluster.pass(25_000);
  reads = 0;
  await cluster.pass(100_000);
  assert.ok(reads >= 20 && reads <= 40, `${reads} reads`);
  database.heal();
  await cluster.until("it is back", () => statusOf(leader).unavailable === undefined, 5200);
});

test("a lease expires on a database that takes two seconds for each call", async () => {
  const { cluster, database, leader } = await replicas(2, { timeoutMillis: 5000 });
  await cluster.call(leader, "Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 1n, ttl: 5 }), () => {});
  database.conditions.delayMillisMax = 2000;
  const { lessor } = leader.member.replica;
  for (let second = 0; second < 30 && lessor.size > 0; second++) {
    beginPut(leader, "k", "busy");
    await cluster.pass(1000);
    assert.ok(second >= 4 || lessor.size > 0, "it does not expire early");
  }
  assert.equal(lessor.size, 0);
});
