// Goal: docs/differences.md lists every flag that the server rejects or ignores. Method: compare the page with the flag
// table and the rejected options.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { projectFile } from "../node/testing/project-files.ts";
import { FLAGS } from "./flag-table.ts";
import { UNSUPPORTED } from "./unsupported.ts";

const text = readFileSync(projectFile("docs/differences.md"), "utf8");

/** The first column of the table below a heading. */
function firstColumn(heading: string): string {
  const start = text.indexOf(`\n## ${heading}\n`);
  assert.ok(start > 0, heading);
  const table = text.slice(text.indexOf("|---|", start));
  const rows = table.slice(0, table.indexOf("\n\n")).split("\n").slice(1);
  return rows.map((row) => row.split("|")[1]!).join("\n");
}

const flagsIn = (column: string): string[] =>
  [...column.matchAll(/`--([a-z0-9-]+)/g)].map(([, name]) => name!).sort();

test("the flags without an effect are those that the page lists", () => {
  const idle = FLAGS.filter(({ usage }) => usage.startsWith("No effect:")).map(({ name }) => name);
  assert.deepEqual(flagsIn(firstColumn("Flags without an effect")), idle.sort());
});

test("every rejected flag is on the page", () => {
  const listed = flagsIn(firstColumn("Refused"));
  const refused = [...UNSUPPORTED.map(({ flag }) => flag), "enable-distributed-tracing"];
  for (const flag of refused) assert.ok(listed.includes(flag), `--${flag}`);
});
