// Goal: responses that wait for memory are woken in order, no more of them than fit, and new ones do not overtake them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { HeldMemory } from "../../base/held-memory.ts";
import { ResponseRoom } from "./response-room.ts";

test("waiters take turns as far as the room goes, and one that has ended takes none", () => {
  const memory = new HeldMemory({ responseBytesMax: 100 });
  const due: (() => void)[] = [];
  const room = new ResponseRoom({ endOfTurn: (callback) => void due.push(callback) }, memory);
  const woken: string[] = [];
  const turn = (): string => {
    for (const callback of due.splice(0)) callback();
    return woken.splice(0).join("");
  };
  memory.responses = 101;
  for (const name of "abcde")
    room.wait({ bytes: name === "d" ? 500 : 60, call: { done: name === "a" }, wake: () => woken.push(name) });
  assert.equal(turn(), "");
  memory.responses = 0;
  memory.wakeIfRoom();
  assert.equal(memory.hasRoom, false);
  assert.deepEqual([turn(), turn(), turn(), turn(), turn()], ["abc", "", "d", "", "e"]);
  assert.deepEqual([memory.hasRoom, due.length], [true, 0]);
});
