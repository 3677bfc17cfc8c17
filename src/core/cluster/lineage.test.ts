// Goal: members with unrelated histories contradict each other, members of one history never do, and a merge forgets
// nothing that shows a contradiction. Method: all pairs of a few lineages.
import assert from "node:assert/strict";
import { test } from "node:test";
import { contradiction, formatLineage, merged, parseLineage } from "./lineage.ts";

/** Each lineage, and the earlier ones that it contradicts, by their position. */
const LINEAGES: readonly [text: string, contradicts: readonly number[]][] = [
  ["unknown", []],
  ["inherited", []],
  ["empty 1=a", []],
  ["empty 1=b 2=a", [2]],
  ["unknown 2=b", [3]],
  ["revision-5-aa", [1, 2, 3]],
  ["revision-5-aa mixed", [2, 3]],
  ["revision-5-bb", [1, 2, 3, 5, 6]],
];

test("two lineages contradict each other exactly if they cannot have one history, in either order", () => {
  for (const [i, [text, contradicts]] of LINEAGES.entries()) {
    const one = parseLineage(text)!;
    assert.equal(formatLineage(one), text);
    for (const [j, [otherText]] of LINEAGES.slice(0, i + 1).entries()) {
      const other = parseLineage(otherText)!;
      const found = [contradiction(one, other) !== undefined, contradiction(other, one) !== undefined];
      assert.deepEqual(found, [contradicts.includes(j), contradicts.includes(j)], `${text} and ${otherText}`);
    }
  }
});

test("a merge keeps the more precise origin, and all directories", () => {
  for (const [one, other, expected] of [
    ["unknown 1=a", "inherited 2=b", "inherited 1=a 2=b"],
    ["inherited", "empty 1=a", "empty 1=a"],
    ["inherited", "revision-5-aa mixed", "revision-5-aa mixed"],
    ["revision-5-aa", "revision-5-aa mixed", "revision-5-aa mixed"],
  ] as const) {
    const [a, b] = [parseLineage(one)!, parseLineage(other)!];
    assert.deepEqual([merged(a, b), merged(b, a)], [parseLineage(expected), parseLineage(expected)]);
  }
  assert.equal(formatLineage(merged(parseLineage("revision-5-aa")!, undefined)), "revision-5-aa mixed");
  assert.equal(formatLineage(merged(parseLineage("empty")!, undefined)), "empty");
});
