// Goal: a lab's logs are bounded, and keep their newest lines whole.
import assert from "node:assert/strict";
import { closeSync, openSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { shortenLog } from "./files.ts";

test("a long log loses its older lines, and its writer goes on", () => {
  const path = join(temporaryDirectory(), "log");
  const file = openSync(path, "a");
  writeSync(file, "first\nsecond\nthird\n");
  shortenLog(path, 19);
  assert.equal(readFileSync(path, "utf8"), "first\nsecond\nthird\n");
  shortenLog(path, 12);
  writeSync(file, "fourth\n");
  closeSync(file);
  assert.equal(readFileSync(path, "utf8"), "third\nfourth\n");
});
