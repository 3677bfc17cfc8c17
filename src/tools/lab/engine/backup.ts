// Saves a backup of a lab's cluster and restores it on all members, with etcdctl and etcdutl, like an
// operator.
import { copyFileSync } from "node:fs";
import { MEMBER_NAMES, memberPaths } from "../../lab-state/layout.ts";
import type { Lab } from "./lab.ts";

/** The backup contains all writes that have been acknowledged so far. */
export async function backUp(lab: Lab): Promise<void> {
  await operate(lab, "m1", ["etcdctl", "snapshot", "save", lab.pathsOn("m1").backup]);
}

/**
 * Gives every member the backup's data and starts them as a new cluster. With `bump`, the revision is raised and older
 * revisions are marked as compacted, so that watchers notice the restore.
 */
export async function restore(lab: Lab, bump: boolean): Promise<void> {
  await Promise.all(MEMBER_NAMES.map((name) => lab.member("kill", name)));
  for (const name of MEMBER_NAMES) {
    const { data, backup } = lab.pathsOn(name);
    if (name !== "m1")
      copyFileSync(memberPaths(lab.directory, "m1").backup, memberPaths(lab.directory, name).backup);
    const flags = lab.readFlags(name);
    await lab.wipe(name);
    const identity = (
      ["name", "initial-cluster", "initial-advertise-peer-urls", "initial-cluster-token"] as const
    ).map((flag) => `--${flag}=${flags[flag]}`);
    const revision = bump ? ["--bump-revision=1000000000", "--mark-compacted"] : [];
    await operate(lab, name, [
      "etcdutl",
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

/** Runs a command on a node, and returns its output. Throws if it fails. */
export async function operate(lab: Lab, name: string, args: readonly string[]): Promise<string> {
  const { code, text, error } = await lab.execute(name, `'${args.join("' '")}'`);
  if (code !== 0) throw new Error(`${args[0]} failed on ${name}: ${error}`);
  return text;
}
