// Goal: root never starts a program that another user can replace, and says so. Method: folders of different owners in
// a PATH.

import assert from "node:assert/strict";
import { chmodSync, chownSync } from "node:fs";
import { test } from "node:test";
import { promisify } from "node:util";
import { isRoot } from "./guarded/user.ts";
import { execFile, locateProgram, onDistrust, spawnSync } from "./programs.ts";
import { readText } from "./read-text.ts";
import { temporaryDirectory } from "./testing/temporary-directory.ts";

const skip = !isRoot() && "it needs root";

function folders() {
  const root = temporaryDirectory(
    Object.fromEntries(["a", "b"].map((name) => [`${name}/tool`, `#!/bin/sh\necho ${name} $PATH`])),
  );
  for (const name of ["a", "b"]) chmodSync(`${root}/${name}/tool`, 0o755);
  const told: string[] = [];
  onDistrust((path, reason) => told.push(`${path}: ${reason}`));
  const run = (PATH: string) => spawnSync("tool", [], { env: { PATH }, encoding: "utf8" });
  return { a: `${root}/a`, b: `${root}/b`, told, run };
}

test("another user's folder is passed over, is not handed on, and is named once", { skip }, () => {
  const { a, b, told, run } = folders();
  assert.equal(run(`${a}:${b}`).stdout, `a ${a}:${b}\n`);
  chownSync(a, 4321, 0);
  assert.equal(run(`${a}:${b}`).stdout, `b ${b}\n`);
  assert.match(`${run(a).error}`, /ENOENT/);
  assert.deepEqual(locateProgram("tool", { PATH: a }), {
    state: "distrusted",
    reason: `user 4321 can change ${a}`,
  });
  assert.deepEqual(locateProgram("other", { PATH: a }), { state: "missing" });
  assert.deepEqual(told, [`${a}/tool: user 4321 can change ${a}`]);
});

test("so is another user's file in a folder of root's", { skip }, () => {
  const { a, b, run } = folders();
  chownSync(`${a}/tool`, 4321, 0);
  assert.match(run(`${a}:${b}`).stdout, /^b /);
  assert.match(`${run(a).error}`, /ENOENT/);
});

test("a group may write the folder only if it is known to have no other members", { skip }, () => {
  const { a } = folders();
  const primary = readText("/etc/passwd").match(/(?<=^[^:]*:[^:]*:\d+:)\d+/gm)!;
  const empty = readText("/etc/group")
    .match(/\d+(?=:$)/gm)!
    .find((id) => !primary.includes(id));
  chmodSync(a, 0o2775);
  const states = [empty, primary.find((id) => id !== "0"), 54_321].map((gid) => {
    chownSync(a, 0, Number(gid));
    return locateProgram("tool", { PATH: a }).state;
  });
  assert.deepEqual(states, ["found", "distrusted", "distrusted"]);
});

test("execFile can be promisified like Node's", async () => {
  assert.deepEqual(await promisify(execFile)("echo", ["a"]), { stdout: "a\n", stderr: "" });
});
