// Goal: the cutoff abandons a step that hangs, and leaves time for the later phases. Method: mocked timers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cutoff } from "./deadline.ts";

test("a step that hangs keeps its partial result and becomes a gap, and later phases still run", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const cutoff = new Cutoff(60_000);
  const hanging = cutoff.run("servers", "a", (keep) => new Promise(() => keep("a part")));
  now = 50_000;
  t.mock.timers.tick(now);
  assert.equal(await hanging, "a part");
  assert.equal(await cutoff.run("servers", "b", () => assert.fail("it is too late")), undefined);
  assert.equal(await cutoff.run("details", "c", async () => 1), 1);
  assert.deepEqual(
    cutoff.gaps.map(({ what }) => what),
    ["a", "b"],
  );
});
