// Goal: output that a timeout has cut off is never taken for a program's whole output.
import assert from "node:assert/strict";
import { test } from "node:test";
import { linuxOnly } from "../../../node/testing/other-systems.ts";
import { tryProgram } from "./programs.ts";

test("a program that exits with 0 has failed unless its output was read", linuxOnly("sh"), async () => {
  assert.deepEqual(await tryProgram(["echo", "a"]), { ok: true, output: "a\n" });
  // The child holds the output open until the reader closes it.
  const outcome = await tryProgram(["sh", "-c", "while echo a; do sleep 0.1; done &"], 0.5);
  assert.equal(outcome.ok, false);
});
