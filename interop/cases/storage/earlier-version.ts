// The previous version, as the upgrade tests run it.
import { findCommit, programsOf } from "../../lib/commit-build.ts";

/** After each release, set this to the release's commit. */
const COMMIT = "856a67c15a363d49bb10eed6074289a3064a083e";
export const EARLIER = COMMIT.slice(0, 7);

/** Translates a command of the documents for the pre-release build, in which `cairn member join` had another name. */
export function inEarlierTerms(command: string): string {
  return command.replace("cairn member join --apply", "cairn heal");
}

/** For `Case.cannotRun`. */
export async function needsHistory(): Promise<string | undefined> {
  return (await findCommit(COMMIT))
    ? undefined
    : `commit ${EARLIER} is not in this clone: git fetch --unshallow`;
}

/** Returns the directory with the previous version's etcd, etcdctl, etcdutl and cairn. */
export function earlierPrograms(): Promise<string> {
  return programsOf(COMMIT);
}
