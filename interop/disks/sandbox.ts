// Starts the tasks on real disks, each in a sandbox. Every task can use the same ports, and so the same prepared store.
import { existsSync } from "node:fs";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { missingTool, needsRootAnd } from "../../test/framework/process/client-program.ts";
import type { CommandOptions } from "../../test/framework/process/command.ts";
import { runTask } from "../../test/framework/process/sandbox.ts";
import type { Tasks } from "./tasks.ts";

/** The argument and the result are passed as JSON. Throws with the task's output if it fails. */
export async function inSandbox<Name extends keyof Tasks>(
  name: Name,
  argument: Parameters<Tasks[Name]>[0],
  options: CommandOptions = {},
): Promise<Awaited<ReturnType<Tasks[Name]>>> {
  // Go cannot download modules in the sandbox.
  await peer("disk");
  return runTask<Awaited<ReturnType<Tasks[Name]>>>("dist/interop/disks/tasks.js", name, argument, options);
}

export async function whyNoSandbox(): Promise<string | undefined> {
  const missing =
    ["/dev/fuse", "/dev/loop-control"].find((path) => !existsSync(path)) ??
    (await missingTool({ needs: ["ext4", "xfs", "btrfs"].map((kind) => [`mkfs.${kind}`, "-V"]) }));
  return missing === undefined ? needsRootAnd("setpriv", "losetup") : `needs ${missing}`;
}
