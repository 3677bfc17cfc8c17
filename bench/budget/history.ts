// Checks that the budget has changed only in a commit that says why.
import { spawnSync } from "node:child_process";

/**
 * Returns the last commit that changed `file` if its message has no line that begins with "Budget:". Without git or
 * history there is nothing to check. That includes the first commit of a shallow clone, which seems to add every file.
 */
export function unexplainedCommit(root: string, file: string): string | undefined {
  const args = ["log", "-1", "--format=%P%n%h %s%n%b", "--", file];
  const { status, stdout } = spawnSync("git", args, { cwd: root, encoding: "utf8" });
  if (status !== 0) return undefined;
  const [parents, commit, ...body] = stdout.split("\n");
  return parents === "" || body.some((line) => /^Budget: \S/.test(line)) ? undefined : commit;
}
