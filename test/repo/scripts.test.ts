// Goal: `npm ci`, `npm start` and `npm test` also work in cmd.exe, which npm uses on Windows. Method: read the scripts.
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { projectFile } from "../../src/node/testing/project-files.ts";

test("the scripts behind the README's commands need no POSIX shell", () => {
  const { scripts } = JSON.parse(readFileSync(projectFile("package.json"), "utf8"));
  for (const name of ["prepare", "build", "start", "test"])
    for (const command of (scripts[name] as string).split(/ && | \|\| /))
      assert.match(command.replace(/"[^"$%]*"/g, ""), /^(exec )?(node|npm|tsc) [\w ./=-]+$/, name);
  assert.ok(existsSync(projectFile("exec.cmd")));
});
