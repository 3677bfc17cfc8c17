// Goal: callbacks registered in one turn run together and in order, and one that throws does not stop the
// others.
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeClock } from "./clock.ts";

test("callbacks of one turn run together in order, and callbacks they register run in the next turn", async () => {
  const clock = nodeClock();
  const order: string[] = [];
  clock.endOfTurn(() => {
    order.push("first");
    clock.endOfTurn(() => order.push("next turn"));
  });
  clock.endOfTurn(() => order.push("second"));
  void Promise.resolve().then(() => clock.endOfTurn(() => order.push("third")));
  assert.deepEqual(order, []);
  await clock.yield();
  assert.deepEqual(order, ["first", "second", "third"]);
  await clock.yield();
  assert.deepEqual(order, ["first", "second", "third", "next turn"]);
});

test("lastOfTurn callbacks run after all endOfTurn callbacks, even if these register them", async () => {
  const clock = nodeClock();
  const order: string[] = [];
  clock.lastOfTurn(() => {
    order.push("gathers");
    clock.lastOfTurn(() => order.push("gathers next turn"));
  });
  clock.endOfTurn(() => {
    order.push("first");
    clock.lastOfTurn(() => order.push("gathers too"));
    clock.endOfTurn(() => order.push("next turn"));
  });
  clock.endOfTurn(() => order.push("second"));
  await clock.yield();
  assert.deepEqual(order, ["first", "second", "gathers", "gathers too"]);
  await clock.yield();
  assert.deepEqual(order.slice(4), ["next turn", "gathers next turn"]);
});

test("a cancelled timer never runs, and cancelling twice does no harm", async () => {
  const clock = nodeClock();
  let ran = "";
  const cancelled = clock.after(0, () => {
    ran += "cancelled";
  });
  cancelled.cancel();
  cancelled.cancel();
  const before = clock.now();
  // The clock's timers do not keep the process alive, so this interval does.
  const alive = setInterval(() => {}, 1000);
  await new Promise<void>((resolve) => {
    clock.after(2, resolve);
  });
  clearInterval(alive);
  assert.equal(ran, "");
  assert.ok(clock.now() > before);
});
