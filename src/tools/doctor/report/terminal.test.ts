// Goal: however much the doctor has to say, the default report stays short and shows no part of a step.
// Method: generate diagnoses with long texts and many entries, and check the printed text against the JSON.
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { sh } from "../../../base/shell.ts";
import { fuzzRuns } from "../../../node/testing/fuzz-runs.ts";
import { diagnose } from "../causes/diagnose.ts";
import { SEVERITIES, worstFirst } from "../model/finding.ts";
import { allFindings } from "../rules/findings/all.ts";
import { checkReport } from "../testing/attempts.ts";
import { healthy, withDown } from "../testing/observe.ts";

const WELL = healthy();
const DOWN = diagnose(withDown(WELL, "c"), allFindings());
const words = (max: number) =>
  fc.integer({ min: 1, max }).map((count) => Array.from({ length: count }, (_, at) => `w${at}`).join(" "));
const many = <T>(one: fc.Arbitrary<T>, maxLength: number) => fc.array(one, { maxLength, size: "max" });
const step = fc.record(
  {
    text: words(120),
    items: many(words(30), 8),
    command: words(60).map((text) => sh`echo ${text}`),
    destructive: fc.boolean(),
  },
  { requiredKeys: ["text"] },
);
const occurrence = fc.record({
  severity: fc.constantFrom(...SEVERITIES),
  summary: words(200),
  evidence: many(fc.record({ what: words(5), value: words(300), span: words(2) }), 12),
  against: many(words(20), 2),
  fix: many(step, 15),
  verify: fc.constant(sh`true`),
});
const parts = fc.record({
  occurrences: many(occurrence, 9),
  verdict: words(500),
  standsOut: many(words(200), 5),
  gaps: many(fc.record({ what: words(9), why: words(100), advice: words(40) }), 9),
});

test("a report of any diagnosis has at most 40 lines, and shows the first steps whole", async () => {
  const findings = allFindings();
  await fc.assert(
    fc.property(parts, ({ occurrences, verdict, ...rest }) => {
      const problems = worstFirst(occurrences).map((one, at) => ({
        ...DOWN.problems[0]!,
        finding: findings[at]!,
        occurrence: one,
      }));
      const diagnosis = {
        ...DOWN,
        ...rest,
        problems,
        verdict: `${problems[0]?.occurrence.summary} ${verdict}`,
      };
      const { text, broken } = checkReport(diagnosis, WELL);
      assert.deepEqual(broken, [], text);
    }),
    { numRuns: fuzzRuns({ short: 50, long: 3000 }) },
  );
});

test("what only follows from the first fault is left to --all", () => {
  const observation = withDown(withDown(WELL, "b"), "c");
  const diagnosis = diagnose(observation, allFindings());
  assert.ok(diagnosis.problems.some(({ finding }) => finding.id === "member.down"));
  assert.doesNotMatch(checkReport(diagnosis, observation).text, /Also found/);
});
