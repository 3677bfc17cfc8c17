// Goal: src/wire/generated is what the generator writes. Method: run the generator, and compare.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { generateWire } from "../../scripts/generate/wire.ts";
import { projectFile } from "../../src/node/testing/project-files.ts";

test("the generated files match the .proto files", () => {
  const source = (name: string): string => projectFile(`src/wire/${name}`);
  const output = generateWire(source("proto"));
  assert.deepEqual(readdirSync(source("generated")).sort(), [...output.keys()].sort());
  for (const [name, text] of output) {
    assert.ok(readFileSync(source(`generated/${name}`), "utf8") === text, `${name}: run npm run generate`);
  }
});
