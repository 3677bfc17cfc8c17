// Runs a task in new mount, network and PID namespaces. The kernel then removes its processes, mounts and devices however
// it ends, even if the caller gets SIGKILL. Go cannot download modules there, so programs must be built beforehand.
import { join } from "node:path";
import { projectRoot } from "../paths.ts";
import { type CommandOptions, mustRun } from "./command.ts";
import { runProgram } from "./run-program.ts";

const TASK_MILLIS_MAX = 600_000;
const ENTER = [
  ...["setpriv", "--pdeathsig", "KILL"],
  ...["unshare", "--mount", "--net", "--pid", "--mount-proc", "--kill-child"],
  ...["sh", "-ec", 'ip link set lo up; exec "$@"', "sh"],
];

/**
 * `script` is relative to the project, and calls `serveTask`. The argument and the result are passed as JSON. Throws with
 * the task's output if it fails.
 */
export async function runTask<Result>(
  script: string,
  name: string,
  argument: unknown,
  options: CommandOptions = {},
): Promise<Result> {
  const task = [process.execPath, join(projectRoot, script), name, JSON.stringify(argument)];
  return JSON.parse(await mustRun([...ENTER, ...task], { timeoutMs: TASK_MILLIS_MAX, ...options })).result;
}

/** Declared as a method, so that each task may narrow the type of its argument. */
type Task = { run(argument: unknown): unknown }["run"];

/** Runs the task that the arguments of this process name, prints the result as JSON, and exits. */
export function serveTask(tasks: Readonly<Record<string, Task>>): Promise<never> {
  return runProgram(async () => {
    if (process.pid !== 1) throw new Error("tasks change mounts, and must be started in a sandbox");
    const [name, argument] = process.argv.slice(2) as [string, string];
    console.log(JSON.stringify({ result: await tasks[name]!(JSON.parse(argument)) }));
  });
}
