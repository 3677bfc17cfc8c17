// Goal: the lowest CPU limit of a cgroup and its parents is found, in both versions of cgroups. Method: folders of files.
import assert from "node:assert/strict";
import { test } from "node:test";
import { temporaryDirectory, writeFiles } from "../testing/temporary-directory.ts";
import { cgroupCores } from "./cpu.ts";

function coresOf(files: Record<string, string>): number {
  const directory = temporaryDirectory();
  writeFiles(directory, { "pod/cpu.stat": "", "pod/member/cpu.stat": "", ...files });
  return cgroupCores(`${directory}/pod/member`);
}

test("a parent's limit counts if it is lower", () => {
  assert.equal(coresOf({ "pod/cpu.max": "10000 100000\n", "pod/member/cpu.max": "200000 100000\n" }), 0.1);
  assert.equal(
    coresOf({ "pod/member/cpu.cfs_quota_us": "50000\n", "pod/member/cpu.cfs_period_us": "100000\n" }),
    0.5,
  );
});

test("a cgroup without a quota has no limit", () => {
  const unlimited = {
    "pod/cpu.max": "max 100000\n",
    "pod/member/cpu.cfs_quota_us": "-1\n",
    "pod/member/cpu.cfs_period_us": "100000\n",
  };
  assert.equal(coresOf(unlimited), Number.POSITIVE_INFINITY);
});
