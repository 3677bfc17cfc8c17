// Finds the files of a pinned Go module, for test data that is read in place and never copied into the project.
import { join } from "node:path";
import { projectRoot } from "../paths.ts";
import { mustRun } from "./command.ts";

/**
 * Returns the directory of `module` in the version that `pinnedIn`/go.mod requires. Go downloads the module if
 * necessary.
 */
export async function goModuleDir(pinnedIn: string, module: string): Promise<string> {
  const options = { cwd: join(projectRoot, pinnedIn), timeoutMs: 170_000 };
  return (JSON.parse(await mustRun(["go", "mod", "download", "-json", module], options)) as { Dir: string })
    .Dir;
}
