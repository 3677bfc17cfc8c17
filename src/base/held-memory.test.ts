// Goal: the limits scale down with the host's memory, and always allow a request of the default maximum size.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MEMORY_LIMITS, memoryLimits } from "./held-memory.ts";

const MIB = 1 << 20;

test("the limits shrink with the memory", () => {
  const full = { ...MEMORY_LIMITS, revisionBytesMax: 1000 * MIB };
  assert.deepEqual(memoryLimits(4096 * MIB), { ...full, responseBytesMax: 500 * MIB });
  assert.deepEqual(memoryLimits(65_536 * MIB), { ...full, revisionBytesMax: 16_360 * MIB });
  for (const [name, bytes] of Object.entries(memoryLimits(512 * MIB)))
    assert.ok(bytes <= full[name as keyof typeof full] / 4, name);
  assert.equal(memoryLimits(512 * MIB).requestBytesMax, 64 * MIB);
  assert.equal(memoryLimits(512 * MIB).responseBytesMax, 52 * MIB);
  assert.ok(memoryLimits(0).connectionRequestBytesMax > 2 * MIB);
});

test("a member with little memory accepts the largest message that its flags allow", () => {
  const limits = memoryLimits(512 * MIB, 33 * MIB);
  assert.ok(limits.connectionRequestBytesMax > 33 * MIB);
  assert.ok(limits.replyBytesMax > 33 * MIB && limits.entryBytesMax > 4 * 33 * MIB);
  assert.ok(limits.requestBytesMax > limits.connectionRequestBytesMax);
  assert.deepEqual(memoryLimits(512 * MIB, 2 * MIB), memoryLimits(512 * MIB));
});
