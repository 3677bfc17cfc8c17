// Goal: every lesson can be found, read and finished.
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { projectFile } from "../../../node/testing/project-files.ts";
import { lessonNamed } from "../play.ts";
import { LESSONS } from "./all.ts";

test("lessons and their files have the same names, and none is left out", () => {
  const files = readdirSync(projectFile("src/tools/lab/lessons"))
    .filter((name) => !name.startsWith("all."))
    .map((name) => name.slice(0, -3));
  assert.deepEqual(LESSONS.map(({ name }) => name).sort(), files.sort());
});

test("every lesson has a solution and an expected finding", () => {
  for (const lesson of LESSONS) {
    const { name, solve, byHand, expected } = lesson;
    const { diagnose, fix } =
      "text" in lesson
        ? lesson.text({ isEtcd: false, hasApiServer: false, hasFirewall: false, isIsolated: false })
        : lesson;
    assert.ok(solve !== undefined || byHand !== undefined, `${name} cannot be solved`);
    assert.ok(
      (expected.length > 0 || solve !== undefined) && diagnose.length > 0 && fix.length > 0,
      `${name} is incomplete`,
    );
  }
});

test("a mistyped or half-remembered name leads to its lesson", () => {
  const meant = {
    partition: "partition-leader",
    "restore-backup": "restore-from-backup",
    quota: "nospace",
    "disk-ful": "disk-full",
  };
  for (const [typed, name] of Object.entries(meant))
    assert.throws(() => lessonNamed(typed), new RegExp(`Did you mean ${name}\\b`));
});
