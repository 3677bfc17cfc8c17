// Goal: directories can be fsynced and files renamed on Windows, and no error is hidden on other systems. Method: Node's
// fs functions are replaced by ones that fail as libuv's do on Windows.
import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { nodeDisk } from "./disk.ts";
import { fsyncDirectory, fsyncDirectoryBlocking } from "./sync-directory.ts";
import { errno, IMITATION, imitate } from "./testing/other-systems.ts";
import { temporaryDirectory } from "./testing/temporary-directory.ts";

type Done = (error: Error | null, fd?: number) => void;

function replace(context: TestContext, functions: object): void {
  const original = Object.fromEntries(Object.keys(functions).map((name) => [name, Reflect.get(fs, name)]));
  Object.assign(fs, functions);
  syncBuiltinESMExports();
  context.after(() => {
    Object.assign(fs, original);
    syncBuiltinESMExports();
  });
}

/** Lets every fsync fail with `code`, and returns the modes in which directories are opened. */
function failFsync(context: TestContext, code: string): string[] {
  const modes: string[] = [];
  const { openSync } = fs;
  const open = (path: string, mode: string): number => {
    modes.push(mode);
    return openSync(path, "r");
  };
  replace(context, {
    open: (path: string, mode: string, done: Done) => done(null, open(path, mode)),
    openSync: open,
    fsync: (_fd: number, done: Done) => done(errno(code)),
    fsyncSync: () => assert.fail(errno(code)),
  });
  return modes;
}

for (const [system, code, isIgnored] of [
  ["win32", "EPERM", true],
  ["win32", "EIO", false],
  ["darwin", "EPERM", false],
] as const)
  test(
    `${system}: ${code} of a directory's fsync is ${isIgnored ? "ignored" : "reported"}`,
    IMITATION,
    async (context) => {
      const directory = temporaryDirectory();
      const modes = failFsync(context, code);
      const undo = imitate(system, false);
      const calls = [
        fsyncDirectory,
        async (path: string) => fsyncDirectoryBlocking(path),
        nodeDisk().syncDirectory,
      ];
      const results = await Promise.allSettled(calls.map((call) => call(directory)));
      undo();
      for (const result of results)
        assert.equal(
          result.status === "rejected" ? result.reason.code : undefined,
          isIgnored ? undefined : code,
        );
      assert.deepEqual(modes, Array(3).fill(system === "win32" ? "r+" : fs.constants.O_DIRECTORY));
    },
  );

test(
  "only on Windows, a rename is retried while another program has the file open",
  IMITATION,
  async (context) => {
    const directory = temporaryDirectory({ from: "new", to: "old" });
    const [from, to] = [join(directory, "from"), join(directory, "to")];
    const { rename } = fs;
    let calls = 0;
    replace(context, {
      rename: (a: string, b: string, done: Done) =>
        ++calls <= 2 ? done(errno("EPERM")) : rename(a, b, done),
    });
    await assert.rejects(nodeDisk().rename(from, to), { code: "EPERM" });
    context.after(imitate("win32"));
    await nodeDisk().rename(from, to);
    assert.equal(fs.readFileSync(to, "utf8"), "new");
  },
);
