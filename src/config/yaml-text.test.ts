// Goal: a scalar has the value that etcd and Kubernetes give it. Method: a table of spellings on which YAML's versions
// and libraries disagree. The interop case "configuration:" compares generated ones with etcd's loader.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseYaml, readYaml } from "./yaml-text.ts";

const STRINGS = "e1 E-2 . -. ._5 .5_ _1 0x 0x_ 0b2 1e 1e999 1:30 2026-01-05 10.0.0.1 yEs inf << =";
const VALUES = {
  "010": 8n,
  "0o17": 15n,
  "0X1f": 31n,
  "0b-1": -1n,
  "1__0_": 10n,
  "18446744073709551615": 2n ** 64n - 1n,
  "18446744073709551616": 2 ** 64,
  "089": 89,
  "1.e3": 1000,
  ".2_5": 0.25,
  "!!float 1": 1,
  "!!int '0o7'": 7n,
  "'1'": "1",
  Off: false,
  NULL: null,
};

test("text that only resembles a number, a date or a boolean is a string", () => {
  for (const text of STRINGS.split(" ")) assert.deepEqual(readYaml(`a: ${text}`), { content: { a: text } });
});

test("numbers, booleans and null are read by Go's rules", () => {
  for (const [text, a] of Object.entries(VALUES))
    assert.deepEqual(readYaml(`a: ${text}`), { content: { a } }, text);
});

test("the tools read files by the same rules, with merged and repeated keys", () => {
  assert.deepEqual(parseYaml("<<: {a: yes}\nb: 1\nb: 0644\nc: e1"), { a: true, b: 0o644, c: "e1" });
});
