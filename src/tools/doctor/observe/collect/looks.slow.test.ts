// Goal: the looks report what is really on this machine. Method: make a large directory and an open file.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { test } from "node:test";
import { temporaryDirectory, writeFiles } from "../../../../node/testing/temporary-directory.ts";
import { takeLooks } from "./looks.ts";

test("root sees the largest directory and who has its file open, and other users get no partial list", async (t) => {
  const of = temporaryDirectory();
  writeFiles(of, { "small/a": "a", "large; true/b": "b".repeat(1 << 20) });
  const file = openSync(`${of}/small/a`, "r");
  const holder = spawn(process.execPath, ["-e", "setInterval(() => {}, 1e6)"], {
    stdio: [file, "ignore", "ignore"],
  });
  t.after(() => holder.kill());
  await once(holder, "spawn");
  closeSync(file);
  const seen = await takeLooks([
    { at: "largest paths", of },
    { at: "processes that have these files open", of },
  ]);
  if (process.platform !== "linux" || process.getuid?.() !== 0) return assert.deepEqual(seen, []);
  assert.match(
    seen.map(({ lines }) => lines.join()).join("\n"),
    new RegExp(`large; true/b \\S+ MiB.*\\n.* \\(pid ${holder.pid}\\)$`),
  );
});

test("a list that is cut short says so", async () => {
  const of = temporaryDirectory(
    Object.fromEntries([..."abcdef"].map((name) => [`${name}/x`, "x".repeat(1 << 18)])),
  );
  const [seen] = await takeLooks([{ at: "largest paths", of }]);
  assert.equal(
    seen?.lines.at(-1),
    process.platform === "linux" && process.getuid?.() === 0 ? "and 8 more" : undefined,
  );
});
