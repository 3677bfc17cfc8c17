// Goal: no client notices a damaged value that has a sound copy, whichever way it reads it. Method: two simulated clusters
// with the same history, of which one is damaged, must give the same response. Then the cases around a repair.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, utf8ToBytes } from "../../base/bytes.ts";
import { Code, errors } from "../../base/errors.ts";
import { REPAIRS_PER_DAY_MAX } from "../../member/damage/repair/repair-history.ts";
import { salvageMember } from "../../member/damage/salvage/newest-state.ts";
import { nodeDigest } from "../../node/digest.ts";
import type { LogFile } from "../../storage/log/files/log-file.ts";
import { encodeManifest, MANIFEST_NAME, readManifestFile } from "../../storage/log/files/manifest.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import {
  CompareResult,
  CompareTarget,
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeTxnRequest,
  encodeWatchRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { compare, op, putRequest } from "../client.ts";
import { DATA_DIRECTORY, type Machine } from "../machine.ts";
import { type Cluster, others } from "../testing/cluster.ts";
import { flip, flipper, repaired } from "../testing/damaged-values.ts";
import { evict, filled, READS, range, responseOf, valueOfKey } from "../testing/reads.ts";
import { rebuilt } from "../testing/rebuilds.ts";

const DIRECTORY = logDirectory(DATA_DIRECTORY, "");

for (const [what, method, request, large] of READS) {
  test(`${what} waits for a damaged value, and gets the same response`, async () => {
    const expected = await responseOf(await filled(3, {}, large), method, request);
    const damaged = await filled(3, {}, large);
    const path = flip(damaged.follower, "k2");
    assert.ok((await responseOf(damaged, method, request)).equals(expected));
    await repaired(damaged.cluster, damaged.follower);
    assert.ok(await damaged.follower.disk.exists(`${path}.damaged`));
    assert.equal(damaged.follower.member.replica.store.readers, 0);
  });
}

test("a watcher gets a damaged previous value", async () => {
  const { cluster, leader, follower } = await filled();
  flip(follower, "k2");
  const { call, requests } = follower.open("/etcdserverpb.Watch/Watch", {}, () => {})!;
  const value = { ...createWatchCreateRequest(), key: utf8ToBytes("k2"), prevKv: true };
  requests.message(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
  await cluster.put(leader, "k2", "new");
  await cluster.until("the event", () => call.messages.length === 2);
  assert.equal(
    Buffer.from(decodeWatchResponse(call.messages[1]!).events[0]!.prevKv!.value).toString(),
    valueOfKey("k2"),
  );
  await repaired(cluster, follower);
});

for (const how of ["running", "stopped", "killed", "in a run"]) {
  test(`every member has lost another value of the same page: ${how}`, async () => {
    const { cluster, leader } = await filled();
    const { machines } = cluster;
    if (how === "in a run") {
      for (const machine of machines) {
        flip(machine, "k1");
        await cluster.get(machine, "k1");
        await repaired(cluster, machine);
        await evict(cluster, leader);
      }
    }
    const flips = machines.map((machine, n) => flipper(machine, `k${n + 1}`));
    for (const machine of machines) {
      if (how === "stopped") await cluster.finish("a stop", machine.stop());
      if (how === "killed") machine.kill();
    }
    for (const each of flips) assert.equal(each().endsWith(".run"), how === "in a run");
    await cluster.start();
    for (const machine of machines)
      for (const key of ["k1", "k2", "k3"]) assert.equal(await cluster.get(machine, key), valueOfKey(key));
    for (const machine of machines) await repaired(cluster, machine, how === "in a run" ? 2 : 1);
    assert.equal(new Set(await cluster.hashes()).size, 1);
  });
}

test("a value with the same damage on all members is lost, and nothing else is", async () => {
  const { cluster, leader } = await filled();
  for (const machine of cluster.machines) flip(machine, "k2");
  assert.equal(await cluster.fails(leader, "KV/Range", range("k2")), errors.corrupt);
  assert.equal(await cluster.get(leader, "k1"), valueOfKey("k1"));
  await cluster.put(leader, "k2", "new");
  assert.equal(await cluster.get(leader, "k2"), "new");
});

/** Asks a follower without a quorum for a snapshot. It has a damaged value, and a transaction that it cannot apply. */
async function snapshotWithoutQuorum(comparedKey: string) {
  // Of three members, a follower and the leader are a quorum, so the follower would apply the entry at once.
  const { cluster, leader, follower } = await filled(5);
  const { log, engine } = follower.member.replica;
  const before = log.raft.lastIndex();
  const unchanged = { case: "value", value: utf8ToBytes(valueOfKey(comparedKey)) } as const;
  const request = encodeTxnRequest({
    compare: [compare(comparedKey, CompareTarget.VALUE, CompareResult.EQUAL, unchanged)],
    success: [op.put(putRequest("last", ""))],
    failure: [],
  });
  const txn = leader.call("/etcdserverpb.KV/Txn", request, () => {})!;
  await cluster.until("the follower has the entry", () => log.raft.lastIndex() > before);
  cluster.network.partition([[follower.id], others(cluster, follower).map(({ id }) => id)]);
  await cluster.until("the loss of the quorum", () => txn.done && engine.leader === 0n);
  assert.equal(engine.appliedIndex, before);
  flip(follower, "k2");
  const call = follower.call("/etcdserverpb.Maintenance/Snapshot", EMPTY, () => {})!;
  await cluster.until("the damage", () => follower.member.repairer.damagedFiles > 0);
  return { cluster, call };
}

for (const [when, comparedKey] of [
  ["applies its last entry", "k2"],
  ["sends the file", "none"],
] as const) {
  test(`a member without a quorum waits for a repair while it ${when} for a snapshot`, async () => {
    const { cluster, call } = await snapshotWithoutQuorum(comparedKey);
    cluster.network.heal();
    await cluster.until("the snapshot", () => call.done);
    assert.equal(call.error, undefined);
  });

  test(`a member without a quorum names the way on, if no repair comes while it ${when}`, async () => {
    const { cluster, call } = await snapshotWithoutQuorum(comparedKey);
    await cluster.until("the snapshot", () => call.done, 60_000);
    assert.equal(call.error?.code, Code.DataLoss);
    assert.match(call.error.message, /has no quorum.*is corrupt at offset.*cairn inspect/);
  });
}

/** Moves the values of the first segment to a run, and returns that run. */
async function runOf(cluster: Cluster, machine: Machine): Promise<LogFile> {
  const { log, store } = machine.member.replica;
  await cluster.finish("a sealed segment", log.beginErasure(machine.member.housekeeping.source));
  await cluster.finish("a reclaim", machine.member.housekeeping.reclaimNow());
  const run = log.values.fileOf(store.fileOf(store.find(utf8ToBytes("k2"), store.currentRevision)))!;
  assert.equal(run.kind, "run");
  return run;
}

/** Stops the member, and removes its runs from the manifest, whose image still refers to them. */
async function unlistRuns(cluster: Cluster, machine: Machine): Promise<void> {
  const [{ disk }, digest] = [machine, nodeDigest()];
  await cluster.finish("a stop", machine.stop());
  const manifest = await readManifestFile(disk, `${DIRECTORY}/${MANIFEST_NAME}`, digest);
  disk.place(`${DIRECTORY}/${MANIFEST_NAME}`, encodeManifest({ ...manifest!, runs: [] }, digest));
}

for (const when of ["while it runs", "at its start"])
  test(`a member that finds a live value in a missing file ${when} takes a copy`, async () => {
    const { cluster, follower } = await filled();
    const run = await runOf(cluster, follower);
    if (when === "at its start") await unlistRuns(cluster, follower);
    else {
      follower.member.replica.log.values.removeFile(run);
      assert.equal(await cluster.fails(follower, "KV/Range", range("k2")), errors.stopped);
      await cluster.until("it stops", () => !follower.on);
    }
    await rebuilt(cluster);
    assert.ok(cluster.lines.includes(`${follower.memberOptions.name} found damaged data`));
    assert.equal(await cluster.get(follower, "k2"), valueOfKey("k2"));
  });

test("a missing file is no damage if only a read of a replaced state needs it", async () => {
  const { cluster, follower } = await filled();
  const { log, ownDamage, store } = follower.member.replica;
  const segment = store.fileOf(store.find(utf8ToBytes("k2"), store.currentRevision));
  await runOf(cluster, follower);
  assert.throws(
    () => log.values.readValue(segment, 100, 1),
    (error) => ownDamage.retryLater(error, () => {}) === errors.timeout,
  );
  await cluster.pass(500);
  assert.ok(follower.up && !cluster.lines.join().includes("found damaged data"));
});

test("a single member whose manifest lacks a file with live values does not start, and keeps the file", async () => {
  const { cluster, leader } = await filled(1);
  const { path } = (await runOf(cluster, leader)).disk;
  await unlistRuns(cluster, leader);
  await assert.rejects(cluster.finish("a start", leader.start()), /refers to a missing file.*salvage it/);
  assert.ok(await leader.disk.exists(path));
  const ports = { disk: leader.disk, digest: nodeDigest(), clock: cluster.clock };
  const salvage = salvageMember(leader.memberOptions, ports, async (_, loss) => loss.unreadableKeys);
  assert.deepEqual(await cluster.finish("a salvage", salvage), []);
});

test("a single member serves what is sound, also after restarts", async () => {
  const { cluster, leader } = await filled(1);
  const damage = flipper(leader, "k2");
  await cluster.finish("a stop", leader.stop());
  damage();
  for (let start = 0; start < 2; start++) {
    await cluster.start();
    assert.equal(await cluster.fails(leader, "KV/Range", range("k2")), errors.corrupt);
    assert.equal(await cluster.get(leader, "k3"), valueOfKey("k3"));
    await cluster.put(leader, "after", "x");
    await cluster.pass(3000);
    assert.equal(leader.member.repairer.lostValues, 1);
    leader.kill();
  }
  assert.equal(cluster.lines.filter((line) => line.endsWith("damaged values have no sound copy")).length, 2);
});

test("the scrubber finds damage in every file that a start needs, and few damaged files are kept", async () => {
  const { cluster, follower } = await filled(3, { scrubMillis: 1000 });
  await cluster.put(follower, "in the open segment", "");
  const { disk, member } = follower;
  const { repair } = member.replica.log;
  const sealed = () => repair.files.find((file) => file.sealed)!;
  const faults = [
    // The open segment is the newest file only until a repair writes another.
    () => disk.flipBit(repair.files.find((file) => !file.sealed)!.disk.path, 70, 0),
    () => disk.flipBit(sealed().disk.path, 9, 0),
    () => disk.flipBit(sealed().disk.path, sealed().sealedBytes - 20, 0),
    () => disk.flipBit(`${DIRECTORY}/MANIFEST`, 40, 0),
    async () =>
      disk.flipBit(
        `${DIRECTORY}/${(await disk.list(DIRECTORY)).findLast((name) => name.endsWith(".image"))}`,
        90,
        0,
      ),
    () => flip(follower, "k2"),
  ];
  for (const [n, fault] of faults.entries()) {
    await fault();
    await repaired(cluster, follower, n + 1);
  }
  assert.ok(member.repairer.scrubber.finishedAt > 0);
  assert.equal((await disk.list(DIRECTORY)).filter((name) => name.endsWith(".damaged")).length, 4);
  follower.powerLoss();
  await cluster.start();
  assert.equal(new Set(await cluster.hashes()).size, 1);
  assert.deepEqual(
    [follower.member.repairer.filesRepaired, follower.member.repairer.copiesTaken],
    [faults.length, 0],
  );
});

test("a member that has made too many repairs stops at the next damage", async () => {
  const { cluster, leader, follower } = await filled(3, { scrubMillis: 1000 });
  await cluster.finish("a stop", follower.stop());
  const record = `${Math.floor(cluster.clock.wall())} file\n`.repeat(REPAIRS_PER_DAY_MAX.file);
  follower.disk.place(`${DATA_DIRECTORY}/set-aside/repairs`, utf8ToBytes(record));
  await cluster.start();
  flip(follower, "k2");
  await cluster.until("the exit", () => !follower.on);
  assert.match(follower.fatal!.message, /damaged again and again/);
  await cluster.put(leader, "after", "x");
});

test("a repair is still counted if the member is killed as soon as it has replaced the file", async () => {
  const { cluster, follower } = await filled();
  const path = flip(follower, "k2");
  assert.equal(await cluster.get(follower, "k2"), valueOfKey("k2"));
  const { repair } = follower.member.replica.log;
  await cluster.until("the file is replaced", () => repair.files.every(({ disk }) => disk.path !== path));
  follower.kill();
  await cluster.start();
  assert.equal(follower.member.repairer.filesRepaired, 1);
});
