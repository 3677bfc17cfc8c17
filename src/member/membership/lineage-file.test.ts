// Goal: members that were restored from different data get different lineages, and a damaged file proves none. Method: real
// members with small differences, and the file on a simulated disk.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type LeaseId, memberId } from "../../base/brand.ts";
import { Origin } from "../../core/cluster/lineage.ts";
import { SeededRandom } from "../../sim/random.ts";
import { DIRECTORY, digest, fill, newDisk, open } from "../testing/snapshots.ts";
import { initialLineage, LINEAGE_NAME, LineageFile } from "./lineage-file.ts";

test("a restored cluster's origin depends on its keys, leases and users, and survives in the file", async () => {
  const [disk, random] = [newDisk(), new SeededRandom(1)];
  const origins = new Set<string>();
  for (const prefix of ["a", "b"]) {
    const member = await open(newDisk());
    await fill(member, prefix, 2);
    member.stop();
    const { log, applyContext: state } = member.replica;
    const other = { id: memberId(2n), peerUrls: [], isLearner: false, name: "", clientUrls: [] };
    state.membership.apply({ kind: "add", member: other });
    for (const change of [
      () => {},
      () => state.lessor.grant(9n as LeaseId, 10, 0),
      () => state.access.store.restore({ ...state.access.store.state, revision: 7 }),
    ]) {
      change();
      const lineage = initialLineage(log, state, digest, random);
      assert.equal(initialLineage(log, state, digest, random).origin, lineage.origin);
      origins.add(lineage.origin);
      await disk.makeDirectory(DIRECTORY);
      await new LineageFile(DIRECTORY, disk, digest).write(lineage);
      disk.crash();
      disk.restart();
      assert.deepEqual(await new LineageFile(DIRECTORY, disk, digest).read(), lineage);
    }
  }
  assert.equal(origins.size, 6);
  disk.flipBit(`${DIRECTORY}/${LINEAGE_NAME}`, disk.sizeOf(`${DIRECTORY}/${LINEAGE_NAME}`) - 3, 0);
  assert.equal((await new LineageFile(DIRECTORY, disk, digest).read())?.origin, Origin.Unknown);
});
