// Goal: a command that hangs in a system call ends with a message, and one that only computes or waits does not.
// Method: child processes, one of which opens a FIFO that has no writer.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { test } from "node:test";
import { linuxOnly } from "../testing/other-systems.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { moduleUrl } from "./module-url.ts";

function watch(work: string): [signal: string | null, stderr: string] {
  const cwd = temporaryDirectory();
  execFileSync("mkfifo", ["fifo"], { cwd });
  const code = `import("${moduleUrl("./watchdog.ts", import.meta.url)}")
    .then(({ withWatchdog }) => withWatchdog(1000, "hangs", async () => { ${work} }))`;
  const { signal, stderr } = spawnSync(process.execPath, ["-e", code], {
    cwd,
    encoding: "utf8",
    timeout: 120_000,
  });
  return [signal, stderr];
}

test("a system call that never returns ends the process", linuxOnly("/proc"), () => {
  assert.deepEqual(watch('fs.readFileSync("fifo")'), ["SIGKILL", "hangs"]);
});

test("neither a long computation nor an idle event loop does", linuxOnly("/proc"), () => {
  const compute = "for (const end = Date.now() + 1500; Date.now() < end; );";
  assert.deepEqual(watch(`${compute} await timers.promises.setTimeout(1500)`), [null, ""]);
});
