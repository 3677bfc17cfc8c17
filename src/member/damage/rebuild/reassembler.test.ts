// Goal: members whose damaged logs together have every entry come back by themselves. Method: kill three simulated members,
// and zero other records of each.
import assert from "node:assert/strict";
import { test } from "node:test";
import { assertWhole, count, erase, killed } from "../../../sim/testing/reassembly.ts";

test("members that have also lost their newest checkpoint continue from the one before", async () => {
  const cluster = await killed();
  await cluster.start();
  for (const machine of cluster.machines) await cluster.finish("a stop", machine.stop());
  for (const [at, machine] of cluster.machines.entries()) {
    erase(machine, 9 + 3 * at);
    const images = [...machine.disk.inodes.keys()].filter((path) => path.endsWith(".image"));
    machine.disk.place(images.sort().at(-1)!, new Uint8Array(0));
  }
  await assertWhole(cluster);
  assert.equal(count(cluster, "moved the damaged log aside"), 3);
});
