// Builds the previous version from the git history into the cache, once. Its code is never modified.
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { cacheDir, projectRoot } from "../../lib/paths.ts";
import { mustRun, runCommand } from "../../lib/process/command.ts";

/** After each release, set this to the release's commit. */
const COMMIT = "856a67c15a363d49bb10eed6074289a3064a083e";
export const EARLIER = COMMIT.slice(0, 7);
const BUILD_MILLIS = 600_000;

/** Translates a command of the documents for the pre-release build, in which `cairn member join` had another name. */
export function inEarlierTerms(command: string): string {
  return command.replace("cairn member join --apply", "cairn heal");
}

/** For `Case.cannotRun`. */
export async function needsHistory(): Promise<string | undefined> {
  const found = await runCommand(["git", "cat-file", "-e", COMMIT], { cwd: projectRoot }).catch(
    () => undefined,
  );
  return found?.code === 0 ? undefined : `commit ${EARLIER} is not in this clone: git fetch --unshallow`;
}

/** Returns the directory with the previous version's etcd, etcdctl, etcdutl and cairn. */
export async function earlierPrograms(): Promise<string> {
  const root = join(cacheDir, `cairn-${EARLIER}`);
  if (!existsSync(root)) await build(root);
  return join(root, "bin");
}

async function build(root: string): Promise<void> {
  console.log(`        building ${EARLIER} (about 30 s)`);
  mkdirSync(cacheDir, { recursive: true });
  const cwd = mkdtempSync(`${root}.part-`);
  try {
    await mustRun(["git", "archive", "--output", join(cwd, "source.tar"), COMMIT], { cwd: projectRoot });
    for (const command of [
      "tar -xf source.tar",
      "npm ci --ignore-scripts --no-audit --no-fund",
      "npm run build",
    ])
      await mustRun(command.split(" "), { cwd, timeoutMs: BUILD_MILLIS });
    // Another case may have built it meanwhile.
    if (!existsSync(root)) renameSync(cwd, root);
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}
