// Goal: a starting replica never gives up data that its database may have lost. Method: a simulated replica is killed
// right after a write, and restarted on each kind of database.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_TABLES, type Tables } from "../../sim/journal/tables.ts";
import { DATA_DIRECTORY } from "../../sim/machine.ts";
import { JOURNAL_FILE } from "../directory/layout.ts";
import { CannotContinueError } from "../membership/advice.ts";
import { firstRow } from "./row.ts";
import { quickReplicas, restart } from "./testing/replicas.ts";
import { hasher } from "./testing/rows.ts";

function replaced(tables: Tables, otherCluster: bigint, generations: number): Tables {
  const { clusterId, generation } = tables.identity!;
  const identity = { clusterId: clusterId ^ otherCluster, generation: generation + generations };
  return { ...EMPTY_TABLES, identity, rows: [firstRow(identity.generation, 0, 0, hasher)] };
}

const REFUSED: [string, (now: Tables, before: Tables) => Tables, RegExp, number][] = [
  ["lacks its last write", (_, before) => before, /acknowledged rows are missing/, 1],
  ["is empty", () => EMPTY_TABLES, /contains no journal/, 0],
  ["has another cluster's journal", (now) => replaced(now, 1n, 1), /another cluster/, 0],
  ["has an older generation", (now) => replaced(now, 0n, -1), /rolled back/, 1],
];

for (const [name, change, advice, alarms] of REFUSED)
  test(`a replica keeps its data and does not serve if the database ${name}`, async () => {
    const all = await quickReplicas(1);
    const { cluster, database, leader } = all;
    const before = database.primary.tables;
    await cluster.put(leader, "k", "new");
    leader.kill();
    const complete = database.primary.tables;
    const wrong = change(complete, before);
    database.primary.commit(wrong);
    const refusal = await restart(all, leader).catch((error: unknown) => error);
    await cluster.until("it exits", () => !leader.on);
    const error = leader.fatal ?? refusal;
    assert.ok(error instanceof CannotContinueError, String(error));
    assert.match(JSON.stringify(error.fields), advice);
    assert.equal(database.primary.tables.rows, wrong.rows);
    assert.equal(database.primary.tables.alarms.length, alarms);
    assert.ok(![...leader.disk.inodes.keys()].some((path) => path.includes("set-aside")));
    database.primary.commit(complete);
    await cluster.start();
    assert.equal(await cluster.get(leader, "k"), "new");
  });

for (const why of ["replaced", "damaged"])
  test(`a ${why} directory is moved aside, and the replica serves what the database has`, async () => {
    const all = await quickReplicas(1);
    const { cluster, database, leader } = all;
    leader.kill();
    if (why === "replaced") database.primary.commit(replaced(database.primary.tables, 0n, 1));
    else leader.disk.flipBit(`${DATA_DIRECTORY}/${JOURNAL_FILE}`, 20, 1);
    await cluster.start();
    assert.equal(await cluster.get(leader, "k"), why === "replaced" ? undefined : "old");
    assert.ok([...leader.disk.inodes.keys()].some((path) => path.includes(`-${why}/`)));
  });

test("a replica that loses power 100 ms after a write still knows of it", async () => {
  const all = await quickReplicas(1);
  const { cluster, database, leader } = all;
  const before = database.primary.tables;
  await cluster.put(leader, "k", "new");
  const { writer } = leader.member.replica.log;
  await cluster.pass(100);
  assert.ok(!writer.flushing);
  leader.powerLoss();
  database.primary.commit(before);
  await restart(all, leader);
  await cluster.until("an alarm", () => database.primary.tables.alarms[0]?.revision === 3);
});
