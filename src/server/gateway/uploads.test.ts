// Goal: large requests wait only when memory is scarce, and stalled ones never keep the others waiting for long. Method:
// uploads without sockets, on a simulated clock. gateway.slow.test.ts has a real burst.
import assert from "node:assert/strict";
import { test } from "node:test";
import { HeldMemory } from "../../base/held-memory.ts";
import { newCharge } from "../../base/input-account.ts";
import { SimClock } from "../../sim/clock.ts";
import { newUpload, Uploads } from "./uploads.ts";

const PART_BYTES = 64 << 10;

function setUp(heldBytes: number, count: number) {
  const [clock, memory] = [new SimClock(), new HeldMemory()];
  memory.unfinished.set(
    newCharge(() => {}),
    heldBytes,
  );
  const uploads = new Uploads(clock, memory, 2 << 20);
  const all = Array.from({ length: count }, () => newUpload(() => {}));
  for (const upload of all) uploads.received(upload, PART_BYTES);
  return { clock, memory, uploads, all, reading: () => all.filter(({ isWaiting }) => !isWaiting).length };
}

test("nothing waits while there is memory", () => {
  assert.equal(setUp(1 << 20, 100).reading(), 100);
});

test("when memory is scarce, a few are read at a time, in order, and the limit is raised only meanwhile", () => {
  const { memory, uploads, all, reading } = setUp(64 << 20, 2000);
  assert.deepEqual([reading(), memory.unfinished.extraBytes], [8, memory.limits.unfinishedBytesMax]);
  for (const upload of all) {
    assert.equal(upload.isWaiting, false);
    uploads.end(upload);
  }
  assert.equal(memory.unfinished.extraBytes, 0);
});

test("a request behind a thousand stalled ones is read within a second, and keeps its turn while it sends", () => {
  const { clock, uploads, all } = setUp(64 << 20, 1001);
  const [honest, began] = [all.at(-1)!, clock.now()];
  while (honest.isWaiting) clock.step();
  assert.ok(clock.now() - began <= 1000);
  for (let check = 0; check < 5; check++) {
    uploads.received(honest, PART_BYTES);
    assert.equal(honest.isWaiting, false);
    clock.step();
  }
});

test("a request is read within seconds although new stalled ones keep arriving", () => {
  const { clock, uploads, all } = setUp(64 << 20, 1001);
  for (let check = 0; check < 8; check++) {
    for (let i = 0; i < 50; i++)
      uploads.received(
        newUpload(() => {}),
        PART_BYTES,
      );
    clock.step();
  }
  assert.equal(all.at(-1)!.isWaiting, false);
});
