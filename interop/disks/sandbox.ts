// Starts the tasks on real disks, each in a sandbox. Every task can use the same ports, and so the same prepared store.
import { peer } from "../../test/framework/peers/go-programs.ts";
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
