// Goal: the parts of the memory add up to the resident size, and no byte is counted twice. Method: fixed readings.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemoryReading, memoryParts } from "./memory.ts";

const SPACES = { new: 1, new_large_object: 2, old: 4, unknown: 8, code: 16, trusted: 32, large_object: 64 };
const READING: MemoryReading = {
  resident: 1000,
  arrayBuffers: 250,
  spaces: Object.entries(SPACES).map(([name, size]) => ({
    space_name: `${name}_space`,
    physical_space_size: size,
  })),
};

test("the parts add up to the resident size", () => {
  assert.deepEqual(memoryParts(READING, { index: 100 }), {
    index: 100,
    other_buffers: 150,
    heap_young: 3,
    heap_old: 12,
    heap_code: 48,
    heap_large: 64,
    native: 623,
  });
});

test("no part is negative when less is resident than was allocated", () => {
  const { native, other_buffers } = memoryParts(READING, { index: 2000 });
  assert.deepEqual([native, other_buffers], [0, 0]);
});
