// Goal: an owner with many items delays no other owner. Method: items that are named after their owner.
import assert from "node:assert/strict";
import { test } from "node:test";
import { RoundRobin } from "./round-robin.ts";
import { assertLinear } from "./testing/linear-work.ts";

test("a batch has one item of each ready owner in turn, and a served owner comes last", () => {
  const queue = new RoundRobin<string, string>();
  for (const item of ["a1", "a2", "a3", "b1", "c1", "c1"]) queue.add(item[0]!, item);
  assert.deepEqual(
    queue.peek(3, (owner) => owner !== "b"),
    ["a1", "c1", "a2"],
  );
  queue.moveToEnd("a");
  assert.deepEqual([queue.delete("a", "a1"), queue.delete("a", "a1")], [true, false]);
  assert.deepEqual([queue.shift(), queue.size], ["b1", 3]);
});

test("emptying the queue takes work in proportion to its length, with one owner or many", () => {
  for (const hasManyOwners of [false, true])
    assertLinear((count) => {
      const queue = new RoundRobin<number, number>();
      for (let item = 0; item < count; item++) queue.add(hasManyOwners ? item : 0, item);
      for (let item = 0; item < count; item++) assert.deepEqual([queue.first, queue.shift()], [item, item]);
    });
});
