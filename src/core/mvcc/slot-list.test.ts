// Goal: a reused list does not keep the memory of its largest use. Method: grow and clear it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clearSlots, newSlotList, reserveSlots } from "./slot-list.ts";

test("clearing shrinks only a very long list", () => {
  const list = newSlotList();
  const capacities = [1000, 1_000_000].map((count) => {
    reserveSlots(list, count);
    clearSlots(list);
    return list.slots.length;
  });
  assert.deepEqual(capacities, [1000, 16_384]);
});
