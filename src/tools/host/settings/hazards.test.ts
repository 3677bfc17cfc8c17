// Goal: dangerous flags and a volume that is not mounted are found, however the member is run.
import assert from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { test } from "node:test";
import { linuxOnly } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { flagsOfVariables } from "./flags.ts";
import { startBlockersOf, unsafeFlagsOf } from "./hazards.ts";

test("a flag is dangerous only with a value that switches it on", () => {
  const found = (value: string): number =>
    unsafeFlagsOf(flagsOfVariables({ ETCD_FORCE_NEW_CLUSTER: value })).length;
  assert.deepEqual(["true", "1", "false", "False", "0", ""].map(found), [1, 1, 0, 0, 0, 0]);
});

test("a volume that is not mounted blocks a member, also through a link", linuxOnly("mounts"), () => {
  const fstab = "/dev/sdb /data ext4 nofail 0 2\n/dev/sdc /missing ext4 defaults 0 2\n";
  const root = temporaryDirectory({
    "etc/fstab": fstab,
    "data/etcd/file": "",
    "etc/systemd/system/fast.mount": "[Mount]\nWhere=/fast\n",
  });
  symlinkSync("data/not-yet", `${root}/link`);
  const commands = (directory: string) =>
    startBlockersOf({ flags: {} }, directory, root).map(({ command }) => command);
  assert.deepEqual(["/data/etcd", "/missing/etcd", "/database", "/link/etcd", "/fast/etcd"].map(commands), [
    ["mount /data"],
    ["mount /missing"],
    [],
    ["mount /data"],
    ["systemctl start fast.mount"],
  ]);
});
