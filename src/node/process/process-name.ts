// Renames the process after the typed command, so that ps, pgrep and service scripts find `etcd` instead of `node`. If
// the system does not allow renaming, the old name stays and startup continues.
import { readFileSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { hidePasswords } from "./hidden-passwords.ts";
import { IS_EXECUTABLE } from "./own-files.ts";
import { titleOf } from "./title.ts";

/** `args` is the program followed by its arguments. */
export function nameProcess(args: readonly string[]): void {
  const command = typedCommand() ?? args[0] ?? "etcd";
  const name = basename(command, ".js");
  // The long name (/proc/PID/cmdline). It must not be longer than the original command line, so the script's
  // path is used as typed.
  process.title = titleOf([command.replace(/\.js$/, ""), ...hidePasswords(args.slice(1))]);
  if (process.platform !== "linux") return;
  try {
    // The short name, which `ps -C` and `pgrep` compare. Node has just set it to the start of the long name.
    writeFileSync("/proc/self/comm", name);
  } catch {
    // /proc is not mounted or is read-only.
  }
}

/** Keeps a password in a tool's arguments out of `ps`. Any other command line stays as it is. */
export function hideOwnPasswords(): void {
  const args = process.argv.slice(1);
  if (hidePasswords(args).some((hidden, at) => hidden !== args[at])) nameProcess(args);
}

/**
 * True if started as `cairn`, as this package's `npm start` does too. Under any other name, such as `etcd` or a link to
 * it, the output must match etcd's, because tools parse it. That also applies to tools that use a pseudo-terminal or
 * their own `npm start`.
 */
export function isStartedAsCairn(program: string): boolean {
  return basename(program).startsWith("cairn");
}

/** The script as it was typed, after `node` and its options. process.argv has the absolute path instead. */
function typedCommand(): string | undefined {
  // The single executable has no script, and process.argv has its name as typed.
  if (IS_EXECUTABLE) return undefined;
  try {
    const args = readFileSync("/proc/self/cmdline", "utf8").split("\0");
    return args.slice(1 + process.execArgv.length).find((word) => word !== "--") || undefined;
  } catch {
    return undefined;
  }
}
