// The start-up step of every program, in the npm package and in the executable. It undoes what Node does to the state
// that a process inherits, so that a shell and its other commands see what they see of a Go program (decision 035).
// It runs before every command, so it must load no module that Node has not loaded already.

import { keepDescriptorFlags, keepTerminalModes } from "../host/standard-streams.ts";
import { ignoreInheritedSignals, restoreDefaultAction } from "./inherited-signals.ts";
import { hideSavedVariables } from "./node-variables.ts";

/** Node's exit code for an ES module that waits for something that can no longer happen. */
const UNFINISHED_EXIT_CODE = 13;
const STOP_SIGNALS = [
  ["SIGINT", 2],
  ["SIGTERM", 15],
] as const;

/** Prepares the process, and then loads and runs its program. */
export function start(run: () => unknown, { isServer = false } = {}): void {
  // Node would open its debugger to every local user.
  process.on("SIGUSR1", () => {});
  if (process.platform !== "win32") {
    // Node's own handlers of these signals would reset the terminal.
    for (const [signal] of STOP_SIGNALS)
      if (process.listenerCount(signal) === 0) restoreDefaultAction(signal);
    // Go exits with 2. The default action would dump core.
    process.on("SIGQUIT", () => process.exit(2));
    ignoreInheritedSignals();
    keepTerminalModes();
  }
  if (process.pid === 1) stopAsProcessOne();
  if (process.platform === "linux") keepDescriptorFlags();
  hideSavedVariables();
  // Node sizes its thread pool at the first use. Eight of these threads read cold values.
  if (isServer) process.env["UV_THREADPOOL_SIZE"] ??= "12";
  const unfinished = (): void => {
    process.exitCode = UNFINISHED_EXIT_CODE;
  };
  process.once("beforeExit", unfinished);
  void Promise.resolve(run()).then(() => process.off("beforeExit", unfinished));
}

/**
 * Linux discards every signal for process 1 of a container that has no handler. Other processes keep the default action,
 * which also works while the main thread is blocked.
 */
function stopAsProcessOne(): void {
  for (const [signal, number] of STOP_SIGNALS)
    process.on(signal, () => {
      // Exit only if the command has no listener of its own for a graceful stop. This listener runs first, so the count
      // still includes listeners added with once().
      if (process.listenerCount(signal) === 1) process.exit(128 + number);
    });
}
