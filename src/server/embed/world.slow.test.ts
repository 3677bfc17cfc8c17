// Goal: only a fault of the log is reported as one. Method: the last log line for each kind of fatal error.
import assert from "node:assert/strict";
import { test } from "node:test";
import { unexpectedText } from "../../node/process/unexpected.ts";
import { DiskError } from "../../ports/disk.ts";
import { fatalLine } from "./world.ts";

test("a refused system call is blamed neither on the log nor on a bug", () => {
  const refused = Object.assign(new Error("EPERM: operation not permitted"), { syscall: "uname" });
  assert.match(fatalLine(new DiskError("EIO", "/data/1.segment", "EIO"))[0], /log can no longer be trusted/);
  assert.doesNotMatch(fatalLine(refused)[0], /log/);
  assert.doesNotMatch(unexpectedText("etcd", refused, false), /bug/);
});
