// Goal: preparing a directory for a join never deletes the old data, and can be interrupted anywhere and repeated.
// Method: a simulated disk that loses power at every single operation.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../base/brand.ts";
import { readJoinMarker, removeJoinMarker } from "../../member/membership/join-marker.ts";
import { nodeDisk } from "../../node/disk.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { SimDisk } from "../../sim/disk.ts";
import { SeededRandom } from "../../sim/random.ts";
import { inspectDirectory } from "../host/data-directory/inspect.ts";
import { prepareDirectory } from "./join-directory.ts";

const EMPTY_WAL = "0000000000000000-0000000000000000.wal";
const MARKER = {
  clusterId: clusterId(7n),
  oldId: memberId(0xbadn),
  newId: memberId(100n),
  peerUrls: ["http://3:2380"],
  others: ["http://1:2380", "http://2:2380"],
  walDirectory: "",
};

function newDisk(): SimDisk {
  const disk = new SimDisk({ random: new SeededRandom(1) });
  disk.place("/data/member/cairn/MANIFEST", Buffer.from("old"));
  disk.place("/data/member/cairn/LOCK", Buffer.from(""));
  return disk;
}

function prepare(disk: SimDisk, walDirectory = ""): Promise<string[]> {
  return prepareDirectory(disk.attach(), "/data", { ...MARKER, walDirectory }, () => {});
}

test("after a power loss at any disk operation, a second run leaves what both servers need, and the old data", async () => {
  let crashes = 0;
  for (let isDone = false; !isDone; crashes++) {
    const disk = newDisk();
    let count = 0;
    disk.fault = () => (count++ === crashes ? "crash" : undefined);
    const first = prepare(disk).then(
      () => true,
      () => false,
    );
    isDone = await Promise.race([first, new Promise<boolean>((resolve) => setImmediate(resolve, false))]);
    disk.fault = undefined;
    if (!isDone) {
      disk.restart();
      const marker = await readJoinMarker(disk.attach(), "/data");
      assert.ok(
        marker !== undefined || (await disk.exists("/data/member/cairn/MANIFEST")),
        "Cairn must not start empty",
      );
      const hasOldData = await disk.exists("/data/member/cairn/MANIFEST");
      const hasNewLog = await disk.exists(`/data/member/wal/${EMPTY_WAL}`);
      if (marker?.step === "ready") assert.ok(hasNewLog && !hasOldData, "the marker is ready too early");
      await prepare(disk);
    }
    assert.deepEqual(await readJoinMarker(disk.attach(), "/data"), { ...MARKER, step: "ready" });
    // The simulated disk lists files, not directories.
    assert.deepEqual(await disk.list("/data/member"), ["cairn-heal.json"]);
    assert.ok(!(await disk.exists("/data/member/cairn")));
    assert.deepEqual(await disk.list("/data/member/wal"), [EMPTY_WAL]);
    assert.ok(await disk.exists("/data/member.healed-bad/cairn/MANIFEST"), `operation ${crashes}`);
  }
  assert.ok(crashes > 10, `only ${crashes} operations were interrupted`);
});

test("the logs of both servers in a --wal-dir are kept, and the new one is written there", async () => {
  const disk = newDisk();
  disk.place("/wal/old.wal", Buffer.from("x"));
  disk.place("/wal/cairn/MANIFEST", Buffer.from("x"));
  await prepare(disk, "/wal");
  for (const path of ["wal.healed-bad/old.wal", "cairn.healed-bad/MANIFEST", EMPTY_WAL])
    assert.ok(await disk.exists(`/wal/${path}`), path);
});

test("a prepared directory counts as empty, so that an interrupted join can continue", async () => {
  for (const walDirectory of ["", temporaryDirectory()]) {
    const dataDirectory = temporaryDirectory();
    await prepareDirectory(nodeDisk(), dataDirectory, { ...MARKER, walDirectory }, () => {});
    const { condition, problem, memberId: id } = await inspectDirectory({ dataDirectory, walDirectory });
    assert.deepEqual([condition, problem, id], ["empty", undefined, MARKER.newId]);
  }
});

test("the directory of a running member is not changed", async () => {
  const disk = newDisk();
  const lock = await disk.attach().lock("/data/member/cairn/LOCK");
  await assert.rejects(prepare(disk), /is in use: stop this member first/);
  assert.equal(await readJoinMarker(disk.attach(), "/data"), undefined);
  await lock.unlock();
});

test("the command and the member can read and remove the marker file at the same moment", async () => {
  const disk = newDisk();
  await prepare(disk);
  const [command, member] = [disk.attach(), disk.attach()];
  await Promise.all([
    removeJoinMarker(command, "/data"),
    removeJoinMarker(member, "/data"),
    readJoinMarker(member, "/data"),
  ]);
  assert.equal(await readJoinMarker(member, "/data"), undefined);
});

test("a second join keeps the copy that the first has set aside", async () => {
  const disk = newDisk();
  disk.place("/data/member.healed-bad/cairn/MANIFEST", Buffer.from("older"));
  assert.deepEqual(await prepare(disk), ["/data/member.healed-bad.2"]);
});
