// Goal: the counts of etcd's own tests never flatter Cairn. Method: judge the outputs that Go prints for each ending.
import assert from "node:assert/strict";
import { test } from "node:test";
import { verdictOf } from "../../interop/conformance/verdict.ts";

const FAILPOINTS =
  "    cluster.go:475: please run 'make gofail-enable && make build' before running the test\n";
const parentOf = (...words: string[]): string =>
  ["--- PASS: TestA (1.00s)", ...words.map((word, at) => `    --- ${word}: TestA/${at} (0.50s)`)].join("\n");

test("a test passes only if it has run, and its process has succeeded", () => {
  assert.equal(verdictOf("e2e/TestA", 0, parentOf()), "passed");
  assert.equal(verdictOf("e2e/TestA", 0, FAILPOINTS + parentOf("SKIP", "PASS")), "passed");
  assert.equal(verdictOf("e2e/TestA", 1, parentOf()), "failed");
  assert.equal(verdictOf("e2e/TestAB", 0, parentOf()), "failed");
  assert.equal(verdictOf("e2e/TestA", 0, "testing: warning: no tests to run\nPASS\n"), "failed");
});

test("a test of e2e may leave a member that is still stopping", () => {
  const ending = "\nUnexpected goroutines running after all test(s).\n";
  assert.equal(verdictOf("e2e/TestA", 1, parentOf() + ending), "passed");
  assert.equal(verdictOf("e2e/TestA", 1, `--- FAIL: TestA (1.00s)${ending}`), "failed");
  assert.equal(verdictOf("common/TestA", 1, parentOf() + ending), "failed");
});

test("a test may be skipped only if it needs failpoints or is empty, also if Go calls it passed", () => {
  for (const output of ["--- SKIP: TestA (0.00s)", parentOf("SKIP", "SKIP")]) {
    assert.equal(verdictOf("e2e/TestA", 0, output), "failed");
    assert.equal(verdictOf("e2e/TestA", 0, FAILPOINTS + output), "skipped");
  }
  const empty = "TestSnapshotWithRootAuth";
  assert.equal(verdictOf(`common/${empty}`, 0, `--- SKIP: ${empty} (0.00s)`), "skipped");
});
