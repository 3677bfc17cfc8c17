// Saves a backup of a lab's cluster and restores it on all members, with etcdctl and etcdutl, like an
// operator.
import { execFile } from "node:child_process";
import { copyFileSync, mkdirSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import { promisify } from "node:util";
import { MEMBER_NAMES, memberPaths, paths } from "../../lab-state/layout.ts";
import type { Lab } from "./lab.ts";

const TOOL_MILLIS = 60_000;

/** The backup contains all writes that have been acknowledged so far. */
export async function backUp(lab: Lab): Promise<void> {
  const { ledger, backup, backupLedger } = paths(lab.directory);
  copyFileSync(ledger, backupLedger);
  mkdirSync(dirname(backup), { recursive: true });
  await tool(lab, "etcdctl", ["--endpoints", lab.endpoint("a"), "snapshot", "save", backup]);
}

/**
 * Gives every member the backup's data and starts them as a new cluster. With `bump`, the revision is raised
 * and older ones are marked as compacted, so that watchers notice the restore.
 */
export async function restore(lab: Lab, bump: boolean): Promise<void> {
  const { backup } = paths(lab.directory);
  await Promise.all(MEMBER_NAMES.map((name) => lab.member("kill", name)));
  for (const name of MEMBER_NAMES) {
    const { data } = memberPaths(lab.directory, name);
    const flags = lab.readFlags(name);
    rmSync(data, { recursive: true, force: true });
    const identity = ["name", "initial-cluster", "initial-advertise-peer-urls", "initial-cluster-token"].map(
      (flag) => `--${flag}=${flags[flag]}`,
    );
    const revision = bump ? ["--bump-revision=1000000000", "--mark-compacted"] : [];
    await tool(lab, "etcdutl", [
      "snapshot",
      "restore",
      backup,
      `--data-dir=${data}`,
      ...identity,
      ...revision,
    ]);
  }
  await Promise.all(MEMBER_NAMES.map((name) => lab.member("start", name)));
}

async function tool(lab: Lab, name: string, words: readonly string[]): Promise<void> {
  const { ETCDCTL_ENDPOINTS: _all, ...environment } = lab.environment();
  const env = { ...process.env, ...environment };
  await promisify(execFile)(`${paths(lab.directory).bin}/${name}`, [...words], { env, timeout: TOOL_MILLIS });
}
