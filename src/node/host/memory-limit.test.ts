// Goal: the memory limit of a cgroup includes those of its parents. Method: the files of both versions in a directory.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { cgroupMemoryLimit } from "./load.ts";

test("the lowest limit of a cgroup and its parents counts", () => {
  const root = temporaryDirectory();
  mkdirSync(`${root}/slice/unit`, { recursive: true });
  writeFileSync(`${root}/slice/unit/memory.max`, "max\n");
  assert.equal(cgroupMemoryLimit(`${root}/slice/unit`), undefined);
  writeFileSync(`${root}/slice/memory.max`, "5000\n");
  assert.equal(cgroupMemoryLimit(`${root}/slice/unit`), 5000);
  writeFileSync(`${root}/slice/unit/memory.high`, "4000\n");
  assert.equal(cgroupMemoryLimit(`${root}/slice/unit`), 4000);
  writeFileSync(`${root}/memory.stat`, "rss 1\nhierarchical_memory_limit 3000\n");
  assert.equal(cgroupMemoryLimit(root), 3000);
});
