// Builds a commit from the git history into the cache, once. Its code is never modified.

import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { cacheDir, projectRoot } from "./paths.ts";
import { mustRun, runCommand } from "./process/command.ts";

const BUILD_MILLIS = 600_000;

/** Returns the full id, or undefined if this clone has no such commit. */
export async function findCommit(name: string): Promise<string | undefined> {
  const command = ["git", "rev-parse", "--verify", "--quiet", "--end-of-options", `${name}^{commit}`];
  const found = await runCommand(command, { cwd: projectRoot }).catch(() => undefined);
  return found?.code === 0 ? found.stdout.trim() : undefined;
}

/** Returns the directory with the commit's etcd, etcdctl, etcdutl and cairn. */
export async function programsOf(commit: string): Promise<string> {
  const root = join(cacheDir, `cairn-${commit.slice(0, 7)}`);
  if (!existsSync(root)) await build(commit, root);
  return join(root, "bin");
}

async function build(commit: string, root: string): Promise<void> {
  console.log(`        building ${commit.slice(0, 7)} (about a minute)`);
  mkdirSync(cacheDir, { recursive: true });
  const cwd = mkdtempSync(`${root}.part-`);
  try {
    // A member may run as another user.
    chmodSync(cwd, 0o755);
    await mustRun(["git", "archive", "--output", join(cwd, "source.tar"), commit], { cwd: projectRoot });
    const run = (...argv: string[]) => mustRun(argv, { cwd, timeoutMs: BUILD_MILLIS });
    await run("tar", "-xf", "source.tar");
    await run("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund");
    // A commit in the middle of a rebased series can have type errors, which do not affect its programs.
    const { scripts } = JSON.parse(readFileSync(join(cwd, "package.json"), "utf8"));
    await run("npm", "exec", "--call", scripts.build.replace("tsc -b", "tsc -b --noCheck"));
    // Another case may have built it meanwhile.
    if (!existsSync(root)) renameSync(cwd, root);
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}
