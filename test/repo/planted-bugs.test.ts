// Goal: scripts/check/planted.ts can still plant each of its bugs. Method: search the files for the text
// that a bug replaces.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { PLANTED_BUGS } from "../../scripts/check/planted-bugs.ts";
import { GUARANTEE_BUGS } from "../../scripts/check/planted-guarantees.ts";
import { builtFile, projectFile } from "../../src/node/testing/project-files.ts";

test("every planted bug matches the built code once", () => {
  const stale = PLANTED_BUGS.flatMap((bug) => (bug.also ? [bug, { ...bug, ...bug.also }] : [bug])).filter(
    ({ file, from }) => readFileSync(builtFile(`dist/src/${file}`), "utf8").split(from).length !== 2,
  );
  assert.deepEqual(stale, [], "update scripts/check/planted-bugs.ts");
});

test("every bug against a guarantee matches the source once, and the guarantee cites its test", () => {
  const read = (file: string): string => readFileSync(projectFile(file), "utf8");
  const rows = read("docs/guarantees.md").split("\n");
  const stale = GUARANTEE_BUGS.filter(
    (bug) =>
      read(bug.file).split(bug.from).length !== 2 ||
      !rows.some((row) => row.startsWith(`| ${bug.guarantee}`) && row.includes(bug.test)) ||
      (bug.test !== "interop" && !read(bug.test).includes(bug.words)),
  );
  assert.deepEqual(stale, [], "update scripts/check/planted-guarantees.ts");
});
