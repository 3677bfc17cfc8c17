// Goal: a program that reads `cairn restore -o json` also gets its object if the flags contradict each other.
// Method: command lines that are refused before anything is read.
import assert from "node:assert/strict";
import { test } from "node:test";
import { runLine } from "../backup/testing/command-line.ts";
import { ROOT } from "./main.ts";

test("a refusal of the flags is in the JSON result", async () => {
  for (const line of ["", "a.db --time=noon", "a.db --revision=3", "a.db --from-member"]) {
    const printed = await runLine(ROOT, `restore -o json ${line}`.trim());
    assert.match(printed, /^2 .*"changed": false.*"error": "[^"]/s, line);
  }
});
