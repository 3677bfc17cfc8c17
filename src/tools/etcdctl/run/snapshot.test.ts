// Goal: a snapshot that is reported as saved keeps its name after a power loss. Method: a real member, and an fsync of
// the target directory that fails.
import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { commandTree, execute } from "../../../cli/execute.ts";
import { Exit } from "../../../cli/exit.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { startTestServer } from "../../../server/embed/testing/test-server.ts";
import { etcdctl } from "../commands.ts";

test("snapshot save fails if the directory's fsync fails, but not if that is unsupported", async (t) => {
  const server = await startTestServer(temporaryDirectory());
  const directory = temporaryDirectory();
  const { fsync } = fs;
  // The command logs its progress there.
  t.mock.method(process.stderr, "write", () => true);
  try {
    for (const [code, expected] of [
      ["EIO", Exit.Interrupted],
      ["EINVAL", 0],
    ] as const) {
      const path = join(directory, code);
      t.mock.method(fs, "fsync", (fd: number, done: fs.NoParamCallback) => {
        const isAfterRename = fs.fstatSync(fd).ino === fs.statSync(directory).ino && fs.existsSync(path);
        return isAfterRename ? done(Object.assign(new Error(code), { code })) : fsync(fd, done);
      });
      syncBuiltinESMExports();
      const args = ["snapshot", "save", path, `--endpoints=${server.endpoint}`, "--dial-timeout=10m"];
      assert.equal((await execute(commandTree(etcdctl), args, { out() {}, err() {} })).code, expected);
    }
  } finally {
    await server.close();
  }
});
