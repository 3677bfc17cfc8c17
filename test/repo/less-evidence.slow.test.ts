// Makes drawn parts of the recorded incidents and healthy controls fail, time out or be denied. The doctor may then say
// less, but nothing new. src/tools/doctor/examples.slow.test.ts does the same with the incidents of the findings' tests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { readStored } from "../../interop/doctor/recorded.ts";
import { fuzzRuns } from "../../src/node/testing/fuzz-runs.ts";
import { claimsWithLessEvidence } from "../../src/tools/doctor/testing/less-evidence.ts";

test("with less evidence, the doctor names no new fault and no new step that loses data", () => {
  const incidents = Object.entries(readStored()).map(
    ([name, { observation }]) => [name, observation] as const,
  );
  assert.deepEqual(claimsWithLessEvidence(incidents, fuzzRuns({ short: 5, long: Infinity })), []);
});
