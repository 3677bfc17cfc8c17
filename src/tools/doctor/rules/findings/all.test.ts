// Goal: the doctor runs every finding, and no id disappears. Method: compare its list with the ids in the source files,
// and with those that earlier versions have published.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { projectFile } from "../../../../node/testing/project-files.ts";
import { TRAITS } from "../../../host/finding-ids.ts";
import { allFindings } from "./all.ts";

const FOLDER = projectFile("src/tools/doctor/rules/findings");
const IDS: readonly string[] = allFindings().map(({ id }) => id);

test("every finding in the source files is listed once", () => {
  const written = readdirSync(FOLDER, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts") && !name.endsWith(".test.ts"))
    .flatMap((name) => [...readFileSync(`${FOLDER}/${name}`, "utf8").matchAll(/\bid: "(\w+\.[\w-]+)"/g)])
    .map(([, id]) => id);
  assert.deepEqual(IDS.toSorted(), written.toSorted());
  assert.deepEqual(IDS.toSorted(), Object.keys(TRAITS).sort());
});

test("the ids that tickets and scripts may use still exist", () => {
  const published = readFileSync(`${FOLDER}/testdata/published-ids.txt`, "utf8").trim().split("\n");
  assert.deepEqual(
    published.filter((id) => !IDS.includes(id)),
    [],
  );
});
