// Goal: no client notices a damaged value that has a sound copy, whichever way it reads it. Method: two simulated clusters
// with the same history, of which one is damaged, must give the same response. Then the cases around a repair.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8ToBytes } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import { REPAIRS_PER_DAY_MAX } from "../../member/damage/repair/repair-history.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import {
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeWatchRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { DATA_DIRECTORY } from "../machine.ts";
import { flip, flipper, repaired } from "../testing/damaged-values.ts";
import { evict, filled, READS, range, responseOf, valueOfKey } from "../testing/reads.ts";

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
