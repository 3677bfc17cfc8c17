// Starts a command that runs for the user, such as the job of `etcdctl lock`. It inherits what it would inherit from a Go
// program: the user's environment, and the signals that the caller has ignored.
import { type ChildProcess, spawn } from "node:child_process";
import { accessSync, constants, statSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { latin1FromBytes } from "../../base/bytes.ts";
import { hasRawBytes, hasUnknownByte, rawBytesOf } from "../../base/raw-bytes.ts";
import { isTerminal } from "../host/standard-streams.ts";
import { givenVariable } from "./given-bytes.ts";
import { ignoredSignals } from "./inherited-signals.ts";

const SHELL = "/bin/sh";

/** The command shares stdout and stderr, and has no input. `env` is built from userEnvironment(). */
export function spawnUserCommand(command: readonly string[], env: NodeJS.ProcessEnv): ChildProcess {
  const exact = withRawBytes([...ignoringPrefix(command[0]!), ...command], env);
  const [program, ...args] = exact.command;
  return spawn(program!, args, { env: exact.env, stdio: ["ignore", "inherit", "inherit"] });
}

/** Node passes only UTF-8 to a child. If there are other bytes, a shell in between gets them escaped, and restores them. */
function withRawBytes(command: readonly string[], inherited: NodeJS.ProcessEnv) {
  const names = Object.keys(inherited).filter(
    (name) =>
      /^[a-z_]\w*$/i.test(name) &&
      inherited[name] === process.env[name] &&
      hasRawBytes(givenVariable(name)) &&
      !hasUnknownByte(givenVariable(name)),
  );
  if (names.length === 0 && !command.some(hasRawBytes)) return { command, env: inherited };
  const escaped = (text: string): string =>
    latin1FromBytes(rawBytesOf(text)).replace(
      /[\\\x80-\xff]/g,
      (byte) => `\\0${byte.charCodeAt(0).toString(8)}`,
    );
  // The x keeps the shell from dropping final newlines.
  const restore = (name: string): string => `${name}=$(printf %bx "$${name}"); ${name}=\${${name}%x};`;
  const script = `${names.map(restore).join(" ")} for cairn_word; do ${restore("cairn_word")} shift; set -- "$@" "$cairn_word"; done; exec "$@"`;
  return {
    command: [SHELL, "-c", script, "sh", ...command.map(escaped)],
    env: { ...inherited, ...Object.fromEntries(names.map((name) => [name, escaped(givenVariable(name))])) },
  };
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
