// Goal: the pool keeps as many slabs as are in use. Method: count the new slabs in rounds of different sizes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { SlabPool } from "./output.ts";

test("slabs are kept under load, and freed while a light load continues", () => {
  const pool = new SlabPool();
  const seen = new Set<Buffer>();
  const newSlabs = (count: number): number => {
    const before = seen.size;
    for (const slab of Array.from({ length: count }, () => pool.take())) {
      seen.add(slab);
      pool.give(slab);
    }
    pool.trim();
    return seen.size - before;
  };
  assert.deepEqual([100, 100, 100, 2, 100].map(newSlabs), [100, 0, 0, 0, 90]);
});
