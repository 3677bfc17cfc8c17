// Goal: a starting replica never gives up data that its database may have lost. Method: a simulated replica is killed
// right after a write, and restarted on each kind of database. The checks of a start also run alone, on a prepared page.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Journal, JournalError } from "../../ports/journal.ts";
import { silentLogger } from "../../ports/logger.ts";
import type { SimDisk } from "../../sim/disk.ts";
import { EMPTY_TABLES, type Tables } from "../../sim/journal/tables.ts";
import { DATA_DIRECTORY } from "../../sim/machine.ts";
import { SeededRandom } from "../../sim/random.ts";
import type { Log } from "../../storage/log/log.ts";
import { REPAIRS_PER_DAY_MAX } from "../damage/repair/repair-history.ts";
import { JOURNAL_FILE } from "../directory/layout.ts";
import { CannotContinueError } from "../membership/advice.ts";
import { clock, DIRECTORY, digest, newDisk, open } from "../testing/snapshots.ts";
import type { World } from "../world.ts";
import { joinJournal, requireVerifiable, resetDirectory } from "./first-contact.ts";
import { firstRow, shortHash, shortHashBytes } from "./row.ts";
import { quickReplicas, restart } from "./testing/replicas.ts";
import { FIRST_ROW, hasher, proposal, rowAfter } from "./testing/rows.ts";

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

const IDENTITY = { clusterId: 1n, generation: 1 };

const worldOn = (disk: SimDisk): World =>
  ({ disk: disk.attach(), clock, digest, logger: silentLogger }) as World;
const journalWith = (page: object): Journal =>
  ({ read: async () => ({ identity: IDENTITY, ...page }) }) as unknown as Journal;

test("a replica takes an empty directory, but not that of a Raft member", async () => {
  assert.deepEqual(await joinJournal(journalWith({}), "/data", worldOn(newDisk())), IDENTITY);
  const disk = newDisk();
  await (await open(disk)).close();
  await assert.rejects(joinJournal(journalWith({}), "/data", worldOn(disk)), (error: CannotContinueError) =>
    /member of a Raft cluster/.test(JSON.stringify(error.fields)),
  );
  assert.equal(await disk.exists(`/data/${JOURNAL_FILE}`), false);
});

test("a replica of an existing cluster does not create an empty one in place of a dropped journal", async () => {
  const dropped = { read: async () => undefined } as unknown as Journal;
  await assert.rejects(
    joinJournal(dropped, "/data", worldOn(newDisk()), false),
    (error: CannotContinueError) => /contains no journal/.test(JSON.stringify(error.fields)),
  );
  assert.deepEqual(await joinJournal(journalWith({}), "/data", worldOn(newDisk()), false), IDENTITY);
});

test("data that the journal cannot confirm awaits the operator", async () => {
  const own = rowAfter(FIRST_ROW, { entries: [proposal(1)] });
  const log = { hardState: { term: own.seq, vote: shortHash(own), commit: own.index } } as Log;
  const disk = newDisk();
  const check = (trimmedHash?: Uint8Array): Promise<void> => {
    const journal = journalWith({ first: 2, rows: [rowAfter(own)], trimmedHash });
    return requireVerifiable(log, { journal, identity: IDENTITY }, "/data", worldOn(disk));
  };
  await assert.rejects(check(), /too far behind/);
  await check(shortHashBytes(shortHash(own)));
});

test("a replica whose data is damaged again and again stops, and keeps that data in place", async () => {
  const disk = newDisk();
  const reset = (): Promise<void> => {
    disk.place(`${DIRECTORY}/file`, new Uint8Array(1));
    return resetDirectory("/data", IDENTITY, "damaged", worldOn(disk));
  };
  for (let repairs = 0; repairs < REPAIRS_PER_DAY_MAX.copy; repairs++) await reset();
  assert.equal(await disk.exists(`${DIRECTORY}/file`), false);
  await assert.rejects(reset(), /damaged again and again/);
  assert.equal(await disk.exists(`${DIRECTORY}/file`), true);
});

test("a replica waits for a database that is unreachable, but not for one that could lose its writes", async () => {
  const start = (reason: JournalError["reason"]) => {
    const failures = [new JournalError(reason, "a test")];
    const read = async () => (failures.length > 0 ? Promise.reject(failures.pop()) : { identity: IDENTITY });
    const after = (_: number, callback: () => void) => {
      callback();
      return { cancel: () => {} };
    };
    const world = { ...worldOn(newDisk()), clock: { ...clock, after }, random: new SeededRandom(1) };
    return joinJournal({ read } as unknown as Journal, "/data", world);
  };
  assert.deepEqual(await start("unreachable"), IDENTITY);
  await assert.rejects(start("durability"), /cannot use the journal/);
});
