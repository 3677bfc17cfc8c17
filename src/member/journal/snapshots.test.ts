// Goal: the journal's snapshots and rows always rebuild the whole state, and never replace data that the journal has lost.
// Method: simulated replicas write until rows are trimmed, and are then wiped, left behind or rolled back.
import assert from "node:assert/strict";
import { test } from "node:test";
import { lastSeq } from "../../sim/journal/tables.ts";
import type { Machine } from "../../sim/machine.ts";
import { type Replicas, writeAhead } from "../../sim/testing/replicas.ts";
import { JournalEngine } from "./journal-engine.ts";
import { storedPosition } from "./local-log.ts";
import { shortHash } from "./row.ts";
import { quickReplicas, restart } from "./testing/replicas.ts";

const SETTINGS = { snapshotBytes: 2000 };

/** Writes until every row that exists now is trimmed, and the last row with entries has a snapshot. */
async function trimAll({ cluster, database, leader }: Replicas): Promise<void> {
  const last = lastSeq(database.primary.tables);
  for (let n = 0; database.primary.tables.rows[0]!.seq <= last; n++) {
    assert.ok(n < 20, "rows are trimmed");
    await cluster.put(leader, `key ${n}`, "value");
    // A request that changes nothing makes the log grow, but not the data.
    await cluster.errorOf(leader, "KV/DeleteRange", Uint8Array.of(10, 0x80, 0x7d, ...new Uint8Array(16_000)));
    await cluster.pass(300);
  }
}

function positionOf({ member }: Machine) {
  assert.ok(member.replica.engine instanceof JournalEngine);
  return member.replica.engine.position;
}

test("a replica that is behind the trim continues from a snapshot, and knows its row after a restart", async () => {
  const all = await quickReplicas(2, SETTINGS);
  const { cluster, database, leader, follower } = all;
  follower.kill();
  await trimAll(all);
  const { snapshots, rows } = database.primary.tables;
  assert.deepEqual([snapshots.length, rows[0]!.seq], [2, snapshots[1]!.seq]);
  const row = { seq: snapshots[0]!.seq, hash: shortHash(snapshots[0]!) };
  await restart(all, follower);
  await cluster.until("the snapshot", () => positionOf(follower)?.seq === row.seq);
  await restart(all, follower);
  assert.deepEqual(storedPosition(follower.member.replica.log), row);
  await cluster.leader();
  await cluster.put(follower, "k", "new");
  assert.equal(new Set(await cluster.hashes()).size, 1);
  assert.deepEqual(positionOf(follower), positionOf(leader));
});

test("the older snapshot rebuilds the same state if the newer one is damaged", async () => {
  const all = await quickReplicas(1, SETTINGS);
  const { cluster, database, leader } = all;
  await trimAll(all);
  const hashes = await cluster.hashes();
  const { tables } = database.primary;
  database.primary.commit({
    ...tables,
    chunks: tables.chunks.filter(({ id }) => id !== tables.snapshots[0]!.id),
  });
  await restart(all, leader, "wiped");
  await cluster.leader();
  assert.deepEqual(await cluster.hashes(), hashes);
});

test("a snapshot of a fork does not replace the data of a replica that has the lost rows", async () => {
  const all = await quickReplicas(2, SETTINGS);
  const { cluster, database, leader, follower } = all;
  const promote = await writeAhead(all);
  const position = positionOf(follower);
  follower.kill();
  promote();
  await restart(all, leader, "wiped");
  await cluster.leader([leader]);
  await cluster.put(leader, "k", "forked");
  await trimAll(all);
  await restart(all, follower);
  await cluster.until("an alarm", () => !follower.on && database.primary.tables.alarms.length > 0);
  await restart(all, follower);
  assert.deepEqual(storedPosition(follower.member.replica.log), position);
});
