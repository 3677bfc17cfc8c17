// Goal: snapshots limit the journal's size, replicas survive the loss of their local disks, and a data directory that
// is newer than the journal is preserved. Method: scripted damage to tables and disks, on the simulated clock and
// database.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Journal } from "../../ports/journal.ts";
import { encodeDeleteRangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { deleteRequest } from "../client.ts";
import { lastSeq } from "../journal/tables.ts";
import { DATA_DIRECTORY, type Machine } from "../machine.ts";
import {
  beginGet,
  beginPut,
  collectIn,
  converges,
  type Replicas,
  refusal,
  replicas,
  responseOf,
} from "../testing/replicas.ts";

const DIRECTORY = `${DATA_DIRECTORY}/member/cairn`;
const SMALL = { snapshotBytes: 2000 };

/** Writes until the journal's present rows are trimmed. */
async function outgrow({ cluster, database, leader }: Replicas): Promise<void> {
  const last = lastSeq(database.primary.tables);
  for (let n = 0; database.primary.tables.rows[0]!.seq <= last + 1; n++) {
    assert.ok(n < 300, "the journal is trimmed");
    await overwrite({ cluster, leader });
  }
  await cluster.pass(3000);
}

/** Grows the log but not the live data. */
async function overwrite({ cluster, leader }: Pick<Replicas, "cluster" | "leader">): Promise<void> {
  await cluster.call(
    leader,
    "KV/DeleteRange",
    encodeDeleteRangeRequest(deleteRequest("x".repeat(8000))),
    () => {},
  );
  await cluster.put(leader, "time", `${cluster.clock.now()}`);
  await cluster.pass(500);
}

function wipe(machine: Machine): void {
  machine.kill();
  machine.disk.wipe();
}

function damageSnapshots({ database: { primary } }: Replicas, count: number): void {
  const ids = primary.tables.snapshots.slice(0, count).map(({ id }) => id);
  const chunks = primary.tables.chunks.map((chunk) =>
    ids.includes(chunk.id) ? { ...chunk, body: flipped(chunk.body) } : chunk,
  );
  primary.commit({ ...primary.tables, chunks });
}

function flipped(bytes: Uint8Array): Uint8Array {
  return bytes.map((byte, at) => (at === bytes.length - 1 ? byte ^ 1 : byte));
}

test("two snapshots and the rows from the older one on are kept, and rebuild all disks", async () => {
  const all = await replicas(2, SMALL);
  await outgrow(all);
  await outgrow(all);
  const { snapshots, rows } = all.database.primary.tables;
  assert.equal(snapshots.length, 2);
  assert.equal(rows[0]!.seq, snapshots[1]!.seq);
  const hashes = await all.cluster.hashes();
  for (const machine of all.cluster.machines) wipe(machine);
  await all.cluster.start();
  assert.equal(await all.cluster.get(all.leader, "k"), "old");
  assert.deepEqual(await all.cluster.hashes(), hashes);
});

test("a leader that was paused past the trim cannot reuse a number, and catches up", async () => {
  const all = await replicas(2, SMALL);
  const { cluster, database, leader, follower } = all;
  leader.pause();
  cluster.network.partition([[leader.id], [follower.id]]);
  await cluster.leader([follower]);
  await cluster.put(follower, "k", "new");
  await outgrow({ ...all, leader: follower });
  const get = beginGet(leader, "k");
  leader.resume();
  assert.notEqual(await responseOf(cluster, get), "old");
  cluster.network.heal();
  await converges(cluster);
  assert.ok(database.counts.has("snapshots downloaded"));
});

test("a replica does not keep querying a former primary for snapshots", async () => {
  const journals: Journal[] = [];
  const all = await replicas(2, { ...SMALL, wrap: collectIn(journals) });
  const { cluster, database, leader, follower } = all;
  await cluster.finish("a second connection", journals[cluster.machines.indexOf(follower)]!.snapshots.list());
  cluster.network.partition([[leader.id], [follower.id]]);
  database.cutOff.add(follower.memberOptions.name);
  database.promote();
  await outgrow(all);
  database.cutOff.clear();
  await cluster.hashes();
});

test("a snapshot that is corrupt when read back is not kept, and nothing is trimmed for it", async () => {
  let reads = 0;
  const all = await replicas(1, {
    ...SMALL,
    wrap: (journal) => {
      const readChunk = async (id: number, n: number): Promise<Uint8Array> => {
        reads++;
        return flipped((await journal.snapshots.readChunk(id, n))!);
      };
      return { ...journal, snapshots: { ...journal.snapshots, readChunk } };
    },
  });
  for (let n = 0; n < 20; n++) await overwrite(all);
  await all.cluster.until("a second attempt", () => reads > 1, 120_000);
  assert.deepEqual(all.database.primary.tables.snapshots, []);
  assert.equal(all.database.primary.tables.rows[0]!.seq, 0);
});

test("the older snapshot is used when the newer one is damaged", async () => {
  const all = await replicas(1, SMALL);
  await outgrow(all);
  const hashes = await all.cluster.hashes();
  wipe(all.leader);
  damageSnapshots(all, 1);
  await all.cluster.start();
  assert.equal(await all.cluster.get(all.leader, "k"), "old");
  assert.deepEqual(await all.cluster.hashes(), hashes);
});

test("without a good snapshot, an empty replica neither leads nor appends", async () => {
  const all = await replicas(1, SMALL);
  await outgrow(all);
  wipe(all.leader);
  damageSnapshots(all, 2);
  const { rows } = all.database.primary.tables;
  await all.cluster.finish("a start", all.leader.start());
  await all.cluster.pass(10_000);
  assert.equal(all.leader.leadsTerm, 0);
  assert.equal(all.database.primary.tables.rows, rows);
});

test("a directory is rebuilt whichever file is damaged", async () => {
  const all = await replicas(1, SMALL, { checkpointEntries: 10 });
  const { cluster, leader } = all;
  await outgrow(all);
  const files = async (): Promise<string[]> => [
    `${DATA_DIRECTORY}/member/journal`,
    ...(await leader.disk.list(DIRECTORY)).map((name) => `${DIRECTORY}/${name}`),
  ];
  for (let n = 0; n < 6; n++) {
    await cluster.finish("a stop", leader.stop());
    const paths = (await files()).filter((path) => leader.disk.sizeOf(path) > 0);
    // Lifts the limit of copies per day.
    leader.disk.place(`${DATA_DIRECTORY}/set-aside/repairs`, new Uint8Array(0));
    leader.disk.flipBit(paths[n % paths.length]!, 0, 0);
    await converges(cluster);
    assert.equal(await cluster.get(leader, "k"), "old");
  }
});

test("a damaged digit of a directory's generation does not stop the cluster", async () => {
  const { cluster, follower } = await replicas(2);
  const path = `${DATA_DIRECTORY}/member/journal`;
  follower.kill();
  const text = Buffer.from(follower.disk.bytesOf(path)).toString();
  assert.match(text, /"generation":1/);
  follower.disk.place(path, Buffer.from(text.replace('"generation":1', '"generation":3')));
  await converges(cluster);
});

test("idle replicas restart after their last row with entries was trimmed", async () => {
  const { cluster, database, leader } = await replicas(2, SMALL);
  await cluster.pass(5000);
  const last = lastSeq(database.primary.tables);
  for (let n = 0; database.primary.tables.rows[0]!.seq <= last; n++) {
    assert.ok(n < 2000, "empty rows are trimmed");
    await cluster.get(leader, "k");
  }
  for (let n = 0; n < 2; n++) {
    for (const machine of cluster.machines) machine.powerLoss();
    await converges(cluster);
  }
  assert.equal(await cluster.get(leader, "k"), "old");
});

for (const journal of ["is shorter", "has gone on without its rows"]) {
  test(`a directory is never wiped when the journal ${journal}`, async () => {
    const { cluster, database, leader, follower } = await replicas(2);
    follower.kill();
    const backup = database.primary.tables;
    await cluster.put(leader, "k", "only here");
    await cluster.pass(200);
    leader.powerLoss();
    database.promote(backup).state = "down";
    if (journal !== "is shorter") {
      await cluster.finish("a start", follower.start());
      await cluster.leader();
      for (let n = 0; n < 5; n++) await cluster.put(follower, "k", "other");
    }
    for (let n = 0; n < 2; n++) assert.match(await refusal(cluster, leader), /cairn journal recover/);
    assert.ok(
      database.primary.tables.alarms.some(
        ({ replica, problem }) => replica === leader.memberOptions.name && problem !== "",
      ),
    );
    assert.ok(await hasLostWrite(leader, DIRECTORY));
  });
}

/** The leader alone has a write that a failover loses. It is away while the follower goes on and trims the journal. */
async function loseAndTrim(absence: "kill" | "pause"): Promise<Replicas> {
  const all = await replicas(2, SMALL);
  const { cluster, database, leader, follower } = all;
  follower.kill();
  const backup = database.primary.tables;
  await cluster.put(leader, "k", "only here");
  await cluster.pass(200);
  leader[absence]();
  cluster.network.partition([[leader.id], [follower.id]]);
  database.promote(backup).state = "down";
  await cluster.finish("a start", follower.start());
  await cluster.leader([follower]);
  for (let n = 0; n < 5; n++) await cluster.put(follower, "k", "other");
  await outgrow({ ...all, leader: follower });
  return all;
}

function forgetHashes({ database: { primary } }: Replicas): void {
  primary.commit({ ...primary.tables, trimmed: [] });
}

async function hasLostWrite({ disk, on }: Machine, directory: string): Promise<boolean> {
  if (!on) disk.restart();
  const files = await disk.list(directory);
  return files.some((name) => Buffer.from(disk.bytesOf(`${directory}/${name}`)).includes("only here"));
}

for (const absence of ["kill", "pause"] as const) {
  test(`a replica that returns from a ${absence} raises the alarm for a lost row whose number was trimmed`, async () => {
    const { cluster, database, leader } = await loseAndTrim(absence);
    if (absence === "pause") leader.resume();
    else assert.match(await refusal(cluster, leader), /cairn journal recover/);
    await cluster.until("both report", () => database.primary.tables.alarms.length === 2);
    assert.ok(await hasLostWrite(leader, DIRECTORY));
  });

  test(`a replica that returns from a ${absence} keeps its data and stays down if the journal has no hash for it`, async () => {
    const all = await loseAndTrim(absence);
    const { cluster, leader } = all;
    forgetHashes(all);
    leader.resume();
    await cluster.until("it exits", () => !leader.on);
    cluster.network.heal();
    assert.match(await refusal(cluster, leader), /cairn export --data-dir/);
    assert.ok(await hasLostWrite(leader, DIRECTORY));
  });
}

test("a replica that was away starts only if its trimmed row is confirmed", async () => {
  const all = await replicas(2, SMALL);
  const { cluster, follower } = all;
  follower.kill();
  await outgrow(all);
  await converges(cluster);
  assert.equal(await follower.disk.exists(`${DATA_DIRECTORY}/set-aside`), false);
  follower.kill();
  await outgrow(all);
  forgetHashes(all);
  assert.match(await refusal(cluster, follower), /may be the only copy/);
});

for (const role of ["leader", "follower"] as const) {
  test(`the full disk of a ${role} affects no other replica`, async () => {
    const { cluster, [role]: full } = await replicas(2);
    const other = cluster.machines.find((each) => each !== full)!;
    full.disk.capacityBytes = full.disk.usedBytes;
    for (let n = 0; n < 20; n++) {
      beginPut(other, `a${n}`, "v".repeat(20_000));
      await cluster.pass(500);
    }
    for (let n = 0; n < 5; n++) await cluster.put(other, `b${n}`, "v".repeat(20_000));
    assert.ok(other.disk.usedBytes > full.disk.capacityBytes);
    full.disk.capacityBytes = Number.POSITIVE_INFINITY;
    await cluster.pass(5000);
    await converges(cluster);
  });
}
