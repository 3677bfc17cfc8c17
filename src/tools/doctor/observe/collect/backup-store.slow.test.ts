// Goal: the doctor looks for a backup where our systemd unit makes it. Method: the shipped unit, and its settings file.
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { projectFile } from "../../../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../../../node/testing/temporary-directory.ts";
import { unitStore } from "./backup-store.ts";

test("the backup store is the systemd unit's default, unless its settings name another", () => {
  const unit = readFileSync(projectFile("deploy/cairn-backup.service"), "utf8");
  const root = temporaryDirectory();
  assert.equal(unitStore(root), /BACKUP_STORE=(\S+)/.exec(unit)![1]);
  mkdirSync(`${root}/etc/default`, { recursive: true });
  writeFileSync(root + /EnvironmentFile=-(\S+)/.exec(unit)![1], 'BACKUP_STORE="/mnt/backup"\n');
  assert.equal(unitStore(root), "/mnt/backup");
});
