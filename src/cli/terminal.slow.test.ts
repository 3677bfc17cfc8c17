// Goal: no stdin reader waits for more input than etcdctl does, or consumes the next reader's input. Method: run child
// processes whose stdin stays open. The `input` interop cases compare whole commands with the real etcdctl, including
// on a terminal.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { moduleUrl } from "../node/process/module-url.ts";

const MODULE = moduleUrl("./terminal.ts", import.meta.url).href;

async function results(input: string, ...calls: string[]): Promise<unknown> {
  const program = `import { askPassword, readLine, readWord } from "${MODULE}";
    import { execSync } from "node:child_process";
    console.log(JSON.stringify([${calls.map((call) => `await ${call}`)}]));
    process.exit();`;
  const run = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], {
    timeout: 60_000,
  });
  run.child.stdin!.write(input);
  return JSON.parse((await run).stdout);
}

test("a word ends at a space or at the end of its line", async () => {
  assert.deepEqual(await results(" \tone\n\nvoilà ", ...Array(3).fill("readWord()")), ["one", "", "voilà"]);
});

test("a password is trimmed, and leaves the following lines to the command", async () => {
  const read = await results(" a b \r\nput k v\n\n", 'askPassword("")', "readLine()", "readLine()");
  assert.deepEqual(read, ["a b", "put k v", ""]);
});

test("passwords leave the following input to the next process", async () => {
  const next = 'execSync("head -n 1", { stdio: [0], encoding: "utf8" })';
  assert.deepEqual(await results("a\nb\nc\n", "readWord()", 'askPassword("")', next), ["a", "b", "c\n"]);
});
