// Starts a command that runs for the user, such as the job of `etcdctl lock`. It inherits what it would inherit from a Go
// program: the user's environment, and the signals that the caller has ignored.
import { type ChildProcess, spawn } from "node:child_process";
import { accessSync, constants, statSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { isTerminal } from "../host/standard-streams.ts";
import { ignoredSignals } from "./inherited-signals.ts";

const SHELL = "/bin/sh";

/** The command shares stdout and stderr, and has no input. `env` is built from userEnvironment(). */
export function spawnUserCommand(command: readonly string[], env: NodeJS.ProcessEnv): ChildProcess {
  const [program, ...args] = [...ignoringPrefix(command[0]!), ...command];
  return spawn(program!, args, { env, stdio: ["ignore", "inherit", "inherit"] });
}

/** Node resets every signal in a child, so a program in between ignores them again and replaces itself by the command. */
function ignoringPrefix(program: string): string[] {
  const names = ignoredSignals().map((signal) => signal.slice("SIG".length));
  // The caller must get the error of a missing command from spawn().
  if (names.length === 0 || !isInstalled(program)) return [];
  // A shell drops variables with unusual names. nohup does not, but it would redirect a terminal.
  if (names.join() === "HUP" && ![1, 2].some(isTerminal) && isInstalled("nohup")) return ["nohup"];
  return isInstalled(SHELL) ? [SHELL, "-c", `trap "" ${names.join(" ")}; exec "$@"`, "sh"] : [];
}

function isInstalled(program: string): boolean {
  const directories = program.includes("/") ? ["."] : (process.env["PATH"]?.split(delimiter) ?? []);
  return directories.some((directory) => {
    try {
      const path = resolve(directory, program);
      accessSync(path, constants.X_OK);
      return statSync(path).isFile();
    } catch {
      return false;
    }
  });
}
