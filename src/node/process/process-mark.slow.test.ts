// Goal: a marked process is killed with its children, and an unrelated process that has reused its id is never killed.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { posixOnly } from "../testing/other-systems.ts";
import { isRunning, markOf, signalGroup, startInStat } from "./process-mark.ts";

test(
  "a signal reaches the marked process, but not another process with the same id",
  posixOnly("process groups"),
  async () => {
    const child = spawn(process.execPath, ["-e", "setInterval(() => {}, 1000)"], {
      detached: true,
      stdio: "ignore",
    });
    const mark = markOf(child.pid!);
    assert.ok(isRunning(mark));
    assert.equal(signalGroup({ ...mark, started: "earlier" }, "SIGKILL"), false);
    assert.ok(isRunning(mark));
    const exit = once(child, "exit");
    assert.equal(signalGroup(mark, "SIGKILL"), true);
    await exit;
    assert.equal(isRunning(mark), false);
  },
);

test("a process's start time is parsed whatever its name, and a zombie has none", () => {
  const fields = Array.from({ length: 48 }, (_, at) => String(at + 4)).join(" ");
  assert.equal(startInStat(`12 (a ) S 1 (b) S ${fields}`), "22");
  assert.equal(startInStat(`12 (dead) Z ${fields}`), "");
  assert.equal(startInStat(""), "");
});
