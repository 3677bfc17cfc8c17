// Goal: on an unexpected error a command exits with one line that explains how to report it; the stack is shown only on
// request. Method: the message, and a process that throws.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { moduleUrl } from "./module-url.ts";
import { unexpectedText } from "./unexpected.ts";

const MODULE = JSON.stringify(moduleUrl("./unexpected.ts", import.meta.url).href);

function run(
  statement: string,
  environment: Record<string, string> = {},
): { code: number | null; stderr: string } {
  const script = `import { reportUnexpected } from ${MODULE}; reportUnexpected("etcdctl"); ${statement}`;
  const options = { env: { ...process.env, ...environment }, encoding: "utf8" } as const;
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", script], options);
  return { code: status, stderr };
}

test("one line says what happened and how to report it", () => {
  const text = unexpectedText("etcdctl", new Error("first\n  second"), false);
  assert.match(text, /^etcdctl: unexpected error: first; second\. .*please report.*CAIRN_DEBUG=1.*\n$/);
  assert.match(unexpectedText("etcdctl", new Error("x"), true), /\n {4}at /);
});

test("any uncaught error makes the process exit with the exit code of a Go panic", () => {
  for (const statement of [
    'throw new Error("no")',
    'setImmediate(() => { throw "no"; })',
    'Promise.reject(new Error("no"))',
  ]) {
    const { code, stderr } = run(statement);
    assert.equal(code, 2);
    assert.match(stderr, /^etcdctl: unexpected error: no\. [^\n]*\n$/, statement);
  }
  assert.match(run('throw new Error("no")', { CAIRN_DEBUG: "1" }).stderr, /\n {4}at /);
});

test("a closed output pipe is not reported as an error", () => {
  assert.deepEqual(run('throw Object.assign(new Error("write EPIPE"), { code: "EPIPE" })'), {
    code: process.platform === "win32" ? 141 : null,
    stderr: "",
  });
});
