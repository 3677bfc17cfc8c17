// Goal: terminal output shows only the important lines, is readable, and has advice below an error.

import assert from "node:assert/strict";
import { test } from "node:test";
import { stripVTControlCharacters } from "node:util";
import { HOSTILE, UNESCAPED } from "../../cli/testing/hostile-text.ts";
import { type TerminalStyle, terminalLine, wantsColours } from "./terminal.ts";

const TIME = "2026-01-02T03:04:05.678901Z";
const PLAIN: TerminalStyle = { colours: false, everything: false };

test("a start is shown with its important fields, and Raft's steps are hidden", () => {
  const fields = { name: "a b", "data-dir": "a.etcd", "etcd-version": "3.7.4", "max-learners": 1 };
  assert.equal(
    terminalLine(PLAIN, "info", TIME, "starting an etcd server", fields),
    '03:04:05 INFO  starting an etcd server  name="a b" data-dir=a.etcd etcd-version=3.7.4\n',
  );
  assert.equal(terminalLine(PLAIN, "info", TIME, "1 became pre-candidate at term 1"), "");
  assert.equal(terminalLine(PLAIN, "warn", TIME, "it isn't recommended to use default name, please"), "");
  assert.notEqual(terminalLine(PLAIN, "info", TIME, "raft.node: 1 changed leader from 1 to 2 at term 3"), "");
});

test("an error line has the reason, the next step below it, and no stack", () => {
  const fields = { error: "no", why: "so", path: "x", stacktrace: "at y", "next-steps": ["1. do it"] };
  assert.equal(
    terminalLine(PLAIN, "fatal", TIME, "failed to start etcd", fields),
    `03:04:05 FATAL failed to start etcd: no: so  path=x\n${" ".repeat(15)}1. do it\n`,
  );
  const all = terminalLine({ ...PLAIN, everything: true }, "fatal", TIME, "failed to start etcd", fields);
  assert.match(all, / path=x stacktrace="at y"\n/);
  assert.match(terminalLine({ ...PLAIN, everything: true }, "debug", TIME, "anything"), /DEBUG anything\n$/);
});

test("without colours the text is the same", () => {
  const painted = terminalLine({ ...PLAIN, colours: true }, "warn", TIME, "slow", { took: "1s" });
  const plain = terminalLine(PLAIN, "warn", TIME, "slow", { took: "1s" });
  assert.notEqual(painted, plain);
  assert.equal(stripVTControlCharacters(painted), plain);
  assert.deepEqual([{}, { NO_COLOR: "" }, { NO_COLOR: "1" }, { TERM: "dumb" }].map(wantsColours), [
    true,
    true,
    false,
    false,
  ]);
});

test("a line is written whatever its fields contain", () => {
  const loop: Record<string, unknown> = { id: 1n };
  loop["self"] = loop;
  const line = terminalLine(PLAIN, "warn", TIME, "odd", {
    loop,
    id: 2n,
    none: undefined,
    nil: null,
    list: [1, new Error("e")],
  });
  assert.match(line, /odd {2}loop=\[object\] id=2 nil=null list=1,e\n/);
});

test("no part of a line can control the terminal or begin another line", () => {
  for (const text of HOSTILE)
    assert.doesNotMatch(
      terminalLine(PLAIN, "warn", TIME, text, { error: text, [text]: text, "next-steps": [text] }),
      UNESCAPED,
    );
});
