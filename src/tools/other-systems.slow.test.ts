// Goal: a tool that needs Linux says so in one sentence on another system, and its help still works. Method: bin/cairn,
// in a process whose `process.platform` names that system.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { IMITATION } from "../node/testing/other-systems.ts";
import { builtFile } from "../node/testing/project-files.ts";
import { temporaryDirectory } from "../node/testing/temporary-directory.ts";

for (const [system, line] of [
  ["darwin", "member stop --data-dir=data --apply"],
  ["darwin", "restore --from-member --data-dir=data --apply"],
  ["win32", "lab list"],
] as const)
  test(`on ${system}, cairn ${line} says that it needs Linux`, IMITATION, () => {
    const cwd = temporaryDirectory();
    const preload = `--import=data:text/javascript,Object.defineProperty(process,"platform",{value:"${system}"})`;
    const run = (...more: string[]) =>
      spawnSync(process.execPath, [preload, builtFile("bin/cairn"), ...line.split(" "), ...more], {
        cwd,
        encoding: "utf8",
      });
    const { status, stdout, stderr } = run();
    assert.match(stdout + stderr, /^Error: th[a-z ]+ needs Linux, because [^\n]+\n$/);
    assert.equal(status, 1);
    assert.deepEqual(readdirSync(cwd), []);
    assert.equal(run("--help").status, 0);
  });
