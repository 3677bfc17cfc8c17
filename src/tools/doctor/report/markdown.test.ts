// Goal: a user's text stays text in the Markdown report. Method: a key and a member name that are markup.
import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../causes/diagnose.ts";
import { allFindings } from "../rules/findings/all.ts";
import { healthy, withDown, withListed } from "../testing/observe.ts";
import { markdownReport } from "./markdown.ts";

test("names and keys are escaped in prose and tables, and cannot end a code block", () => {
  const prefixes = [{ prefix: "/a|b<img src=x>/```", keys: 1, writes: 1, bytes: 9, liveBytes: 9 }];
  const observation = {
    ...withListed(withDown(healthy(), "c"), "c", { name: "# <b>`c`</b>" }),
    keys: { prefixes },
  };
  const report = markdownReport(diagnose(observation, allFindings()), observation);
  assert.ok(report.includes("| /a\\|b\\<img src=x\\>/\\`\\`\\` |"), report);
  assert.match(report, /^\\# \\<b\\>\\`c\\`/m);
  assert.match(report, /^ *````\n.*\/a\|b<img src=x>\/```.*\n *````$/m);
  const prose = report.replace(/^( *`{3,})\n.*\n\1$/gm, "").replace(/\\./g, "");
  assert.doesNotMatch(prose, /[<>]|`c`/);
});

test("a command in a sentence stays code", () => {
  const prefixes = [{ prefix: "/`cairn <b>`/", keys: 1, writes: 1, bytes: 9, liveBytes: 9 }];
  const observation = { ...healthy(), keys: { prefixes } };
  const report = markdownReport(diagnose(observation, allFindings()), observation);
  assert.ok(report.includes("in /\\`cairn \\<b\\>\\`/, with `etcdctl del`."), report);
});
