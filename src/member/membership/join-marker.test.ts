// Goal: a damaged marker is never taken for a missing one, with which an emptied member would begin a new cluster. Method: a
// marker on a simulated disk, whole and cut short.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../base/brand.ts";
import { SimDisk } from "../../sim/disk.ts";
import { SeededRandom } from "../../sim/random.ts";
import { findJoinMarker, type JoinMarker, readJoinMarker, writeJoinMarker } from "./join-marker.ts";

const MARKER: JoinMarker = {
  ...{ step: "ready", clusterId: clusterId(1n), oldId: memberId(2n), newId: memberId(3n) },
  ...{ peerUrls: ["http://a"], others: ["http://b"], walDirectory: "" },
};

test("a marker is read as it was written, and one that is cut short is refused", async () => {
  const disk = new SimDisk({ random: new SeededRandom(1), capacityBytes: Number.POSITIVE_INFINITY });
  assert.equal(await readJoinMarker(disk, "/data"), undefined);
  await writeJoinMarker(disk.attach(), "/data", MARKER);
  assert.deepEqual(await readJoinMarker(disk, "/data"), MARKER);
  const path = (await findJoinMarker(disk, "/data"))!;
  disk.place(path, disk.bytesOf(path).slice(0, -2));
  await assert.rejects(readJoinMarker(disk, "/data"), /is not a valid marker file/);
});
