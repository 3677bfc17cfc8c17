// The build that the upgrade tests start from and go back to. It is found in the git history, and must never be the
// build under test.
import { findCommit } from "../../../test/framework/commit-build.ts";
import type { Need } from "../../../test/framework/needs.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { mustRun } from "../../../test/framework/process/command.ts";

/** Names another commit, such as the tag of the last release. */
const VARIABLE = "CAIRN_EARLIER";
/** The files from which scripts/build/build-id.ts computes a release. */
const SHIPPED = ["src", "bin", "package-lock.json", ":!*.test.ts", ":!*/testing/*", ":!*/testdata/*"];

/**
 * Returns the newest commit of the main branch that this checkout contains, and whose programs differ from those of this
 * checkout. On the main branch itself, that is the commit before the last change of the programs.
 */
export async function earlierCommit(): Promise<string | undefined> {
  const named = process.env[VARIABLE];
  if (named) return await findCommit(named);
  const main = (await findCommit("origin/main")) ?? (await findCommit("main")) ?? (await findCommit("HEAD"));
  if (main === undefined) return undefined;
  const git = async (...args: string[]): Promise<string[]> =>
    (await mustRun(["git", ...args], { cwd: projectRoot })).trim().split("\n");
  const [landed] = await git("merge-base", main, "HEAD");
  for (const commit of await git("rev-list", "--first-parent", landed!))
    if ((await git("diff", "--name-only", commit, "--", ...SHIPPED))[0] !== "") return commit;
  return undefined;
}

export const EARLIER_BUILD: Need = {
  name: "the commit of the earlier build",
  remedy: `run git fetch --unshallow, or name a commit in ${VARIABLE}`,
  isMet: async () => (await earlierCommit()) !== undefined,
};
