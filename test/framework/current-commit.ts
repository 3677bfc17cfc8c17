// Names the code that a long run tests. Its results are kept under that name, so they never count for other code.
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { cacheDir, projectRoot } from "./paths.ts";

/** It has a directory for each commit. */
export const RESULTS_DIR = join(cacheDir, "long");

/** Returns git's output, trimmed, or undefined if it fails. */
function git(...argv: string[]): string | undefined {
  const { status, stdout } = spawnSync("git", argv, { cwd: projectRoot, encoding: "utf8" });
  return status === 0 ? stdout.trim() : undefined;
}

/** The short hash. It ends with `-dirty` if a file has changed since, or if git cannot tell. */
export function currentCommit(): string {
  const changes = git("status", "--porcelain");
  const head = git("rev-parse", "--short=8", "HEAD");
  return head && changes === "" ? head : `${head || "0"}-dirty`;
}
