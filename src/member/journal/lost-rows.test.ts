// Goal: after a lagging standby is promoted, the lost rows return without an alarm if a replica has them, and a fork stops
// soon after a replica that has seen them runs. Method: scripted failovers of simulated replicas.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Journal } from "../../ports/journal.ts";
import { lastSeq } from "../../sim/journal/tables.ts";
import { others } from "../../sim/testing/cluster.ts";
import {
  assertRepaired,
  beginGet,
  beginPut,
  refuses,
  responseOf,
  statusOf,
  writeAhead,
} from "../../sim/testing/replicas.ts";
import { ELECTION_MILLIS, quickReplicas, restart } from "./testing/replicas.ts";

const LOST_ROWS = 40;

for (const witness of ["restarts", "restarts and cannot reach the leader", "wakes up beside another one"])
  test(`a fork stops within eight election timeouts when a replica with the lost rows ${witness}`, async () => {
    const isPaused = witness.startsWith("wakes");
    const all = await quickReplicas(isPaused ? 3 : 2);
    const { cluster, database, leader, follower } = all;
    const witnesses = others(cluster, leader);
    const promote = await writeAhead(all, LOST_ROWS);
    const lostSeq = lastSeq(database.primary.tables);
    for (const each of witnesses) each[isPaused ? "pause" : "kill"]();
    promote();
    await restart(all, leader, "wiped");
    await cluster.leader([leader]);
    await cluster.put(leader, "k", "forked");
    if (witness !== "restarts") cluster.network.partition([[leader.id], witnesses.map(({ id }) => id)]);
    // Without new rows, only the offers of the two witnesses could prolong their wait.
    if (isPaused) leader.pause();
    for (const each of witnesses) each.resume();
    if (!isPaused) await restart(all, follower);
    await cluster.pass(2 * ELECTION_MILLIS);
    const put = beginPut(leader, "k", "later");
    await cluster.until("an alarm", () => database.primary.tables.alarms.length > 0, 6 * ELECTION_MILLIS);
    assert.ok(lastSeq(database.primary.tables) < lostSeq - 10, "the fork is far from the lost row");
    if (witness === "restarts")
      assert.ok(!put.done || put.error, "a leader that hears of the loss stops at once");
    leader.resume();
    await refuses(cluster, leader);
    if (isPaused) assert.equal(await responseOf(cluster, beginGet(follower, "k", true)), "new");
  });

test("a long and slow repair raises no alarm on a restarted replica that cannot reach the repairing one", async () => {
  const all = await quickReplicas(2);
  const { cluster, database, leader, follower } = all;
  const promote = await writeAhead(all, LOST_ROWS);
  const { rows } = database.primary.tables;
  cluster.network.partition([[leader.id], [follower.id]]);
  promote();
  database.conditions.delayMillisMax = 120;
  const since = cluster.clock.now();
  await restart(all, follower);
  await cluster.until("a wait", () => /rows are missing/.test(statusOf(follower).unavailable ?? ""));
  await cluster.until("the repair", () => database.primary.tables.rows.length >= rows.length);
  assert.ok(cluster.clock.now() - since > 10 * ELECTION_MILLIS);
  assert.deepEqual(database.primary.tables.rows, rows);
  database.heal();
  cluster.network.heal();
  await cluster.leader();
  assert.equal(await cluster.get(follower, "k"), "new");
  assert.deepEqual(database.primary.tables.alarms, []);
});

test("a rebuilt replica waits for one that only the database's last row registers", async () => {
  const all = await quickReplicas(2);
  const { cluster, database, leader, follower } = all;
  const url = follower.memberOptions.peerUrls[0]!;
  const lagging = database.primary.earlier.find(({ rows }) => Buffer.from(rows.at(-1)!.body).includes(url))!;
  await writeAhead(all);
  database.cutOff.add(follower.memberOptions.name);
  database.promote(lagging).state = "down";
  await restart(all, leader, "wiped");
  await cluster.pass(8 * ELECTION_MILLIS);
  assert.equal(database.primary.tables.rows, lagging.rows);
  database.heal();
  await cluster.leader();
  assert.equal(await cluster.get(leader, "k"), "new");
});

test("a deposed leader that wakes up does not append in the place of its successor's lost rows", async () => {
  const all = await quickReplicas(2);
  const { cluster, database, leader, follower } = all;

  leader.pause();
  cluster.network.partition([[leader.id], [follower.id]]);
  await cluster.pass(100);
  const lagging = database.primary.tables;
  await cluster.leader([follower]);
  await cluster.put(follower, "k", "new");
  database.cutOff.add(follower.memberOptions.name);
  // A pooler hides the failover, so the old leader sees no failure.
  database.primary.commit(lagging);
  cluster.network.heal();
  const get = beginGet(leader, "k");
  leader.resume();
  assert.notEqual(await responseOf(cluster, get), "old");
  database.heal();
  await assertRepaired(all);
});

test("a deposed leader waits for the replica with the lost rows, even if another responds first", async () => {
  const all = await quickReplicas(3);
  const { cluster, database, follower } = all;
  const behind = cluster.machines.filter((machine) => machine !== follower);
  for (const machine of behind) machine.pause();
  cluster.network.partition([behind.map(({ id }) => id), [follower.id]]);
  await cluster.pass(100);
  const lagging = database.primary.tables;
  await cluster.leader([follower]);
  await cluster.put(follower, "k", "new");
  follower.pause();
  await cluster.pass(100);
  database.primary.commit(lagging);
  cluster.network.heal();
  for (const machine of behind) machine.resume();
  await cluster.pass(ELECTION_MILLIS / 2);
  assert.equal(lastSeq(database.primary.tables), lastSeq(lagging));
  follower.resume();
  await assertRepaired(all);
});

test("lost rows without entries are no loss, even if other rows have taken their place", async () => {
  const all = await quickReplicas(2);
  const { cluster, database, leader, follower } = all;
  await cluster.put(leader, "k", "new");
  const lagging = database.primary.tables;
  await cluster.pass(3 * ELECTION_MILLIS);
  assert.ok(lastSeq(database.primary.tables) > lastSeq(lagging));
  follower.pause();
  leader.kill();
  database.promote(lagging).state = "down";
  await cluster.finish("a start", leader.start());
  await cluster.leader([leader]);
  await cluster.put(leader, "other", "");
  follower.resume();
  await assertRepaired(all);
});

test("no alarm is raised for rows that return between the last read and the alarm's commit", async () => {
  let beforeAlarm = (): void => {};
  const wrap = (journal: Journal): Journal => ({
    ...journal,
    raiseAlarm: (...alarm) => {
      beforeAlarm();
      return journal.raiseAlarm(...alarm);
    },
  });
  const all = await quickReplicas(1, { wrap });
  const promote = await writeAhead(all);
  const { tables } = all.database.primary;
  beforeAlarm = () => all.database.primary.commit(tables);
  promote();
  await restart(all, all.leader);
  assert.equal(await all.cluster.get(await all.cluster.leader(), "k"), "new");
});
