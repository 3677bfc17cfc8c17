// Goal: the queue behaves like an array. Method: random operations beside an array.
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../sim/random.ts";
import { Fifo } from "./fifo.ts";

test("items leave in the order of their arrival, while the queue grows and empties", () => {
  const random = new SeededRandom(1);
  const queue = new Fifo<number>();
  const model: number[] = [];
  for (let step = 0; step < 4000; step++) {
    const isGrowing = step % 1000 < 450;
    if (random.once(4) !== isGrowing) {
      queue.push(step);
      model.push(step);
    } else assert.equal(queue.shift(), model.shift());
    assert.deepEqual([queue.length, queue.first, queue.last], [model.length, model[0], model.at(-1)]);
  }
});
