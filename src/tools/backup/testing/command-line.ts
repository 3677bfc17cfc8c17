// Runs command lines in this process, and writes a small store for them to read.
import type { CommandSpec } from "../../../cli/command.ts";
import { commandTree, execute } from "../../../cli/execute.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { Repository } from "../repository.ts";
import { DirectoryStore } from "../store/directory.ts";
import { GeneratedStore } from "./generated-store.ts";

/** Returns the exit code, a space, and all output. `run` replaces the action of the root's first command. */
export async function runLine(root: CommandSpec, line: string, run?: CommandSpec["run"]): Promise<string> {
  const parts: unknown[] = [];
  const out = (part: unknown): void => void parts.push(part);
  const tree = commandTree(run ? { ...root, commands: [{ ...root.commands![0]!, run }] } : root);
  const { code } = await execute(tree, line.split(" "), { out, err: out });
  return `${code} ${parts.join("")}`;
}

/** Full snapshots of revisions 1 and 3, and deltas of 2 to 3 and 4 to 5. One object or revision is added each second. */
export async function storeDirectory(): Promise<{ path: string; generated: GeneratedStore }> {
  const [path, generated] = [temporaryDirectory(), new GeneratedStore(new SeededRandom(1))];
  Object.assign(generated.store, { repository: new Repository(new DirectoryStore(path), undefined) });
  await generated.addTimeline();
  await generated.addDelta(2);
  await generated.addFullSnapshot(3, ["alice"]);
  await generated.addDelta(2);
  return { path, generated };
}
