// Goal: the map behaves like the built-in one, also when it changes during an iteration. Method: random operations on both.
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../sim/random.ts";
import { LinkedMap } from "./linked-map.ts";

test("entries, their order and a running iteration are those of a Map", () => {
  const random = new SeededRandom(1);
  const map = new LinkedMap<number, number>();
  const model = new Map<number, number>();
  let [keys, modelKeys] = [map[Symbol.iterator](), model.keys()];
  for (let step = 0; step < 5000; step++) {
    const key = random.below(6);
    const roll = random.below(3);
    if (roll === 0) {
      map.append(key, step);
      model.delete(key);
      model.set(key, step);
    } else if (roll === 1) assert.equal(map.delete(key), model.delete(key));
    else {
      const next = modelKeys.next();
      assert.equal(keys.next().value, next.value);
      if (next.done === true) [keys, modelKeys] = [map[Symbol.iterator](), model.keys()];
    }
    assert.deepEqual([map.size, map.has(key), map.get(key)], [model.size, model.has(key), model.get(key)]);
    assert.equal(map.first?.key, model.keys().next().value);
  }
});
