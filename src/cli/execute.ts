// Builds a command tree and runs a command line on it, with cobra's error messages.

import { must } from "../base/assert.ts";
import { indented } from "../base/printable.ts";
import { byteProblem } from "../node/process/given-bytes.ts";
import { hideInMessage } from "../node/process/hidden-passwords.ts";
import { adviceFor, suggestionFor } from "./advice.ts";
import { Command, type CommandSpec, type Outcome, type Output, type RootOptions } from "./command.ts";
import { Exit, ExitError, SilentExit } from "./exit.ts";
import { helpText, usageText } from "./usage.ts";

/** Builds the command tree, and adds cobra's `help` command. */
export function commandTree(spec: CommandSpec, options: RootOptions = {}): Command {
  const help: CommandSpec = {
    use: "help [command]",
    short: "Help about any command",
    long: `Help provides help for any command in the application.\nSimply type ${spec.use} help [path to command] for full details.`,
    run: ({ command, args: path, output }) => {
      const root = must(command.parent, "help is a subcommand of the root");
      const found = root.find(path);
      if (found.error === undefined) return output.out(helpText(found.command));
      output.err(`Unknown help topic [${path.map((p) => `\`${p}\``).join(" ")}]\n${usageText(root, false)}`);
    },
  };
  const grouped = options.helpGroup === undefined ? help : { ...help, group: options.helpGroup };
  return new Command({ ...spec, commands: [...(spec.commands ?? []), grouped] }, options);
}

/** Returns an error message if the arguments are invalid or required flags are missing. */
function refusal(command: Command): string | undefined {
  const wrong = command.spec.args?.(command.flags.args, command);
  if (wrong !== undefined) return wrong;
  if (!command.runnable) return "a subcommand is required";
  // The tools inherit this flag with etcdctl's connection flags, and must not ignore it.
  if (isCairn(command) && command.flags.changed("write-out")) return "unknown flag: --write-out";
  const missing = command.flags.all().filter((flag) => flag.spec.required === true && !flag.changed);
  if (missing.length === 0) return undefined;
  return `required flag(s) "${missing.map((flag) => flag.spec.name).join('", "')}" not set`;
}

function encodingProblem({ spec, flags }: Command): string | undefined {
  const { from = Number.POSITIVE_INFINITY, flags: byteFlags = [] } = spec.takesBytes ?? {};
  return [
    ...flags.args.map((arg, at) => byteProblem(`argument ${at + 1}`, arg, at >= from)),
    ...flags
      .all()
      .filter(({ changed }) => changed)
      .map(({ spec: { name }, value }) => byteProblem(`--${name}`, String(value), byteFlags.includes(name))),
  ].find((problem) => problem !== undefined);
}

/**
 * Whether to show the help of a command group. etcd's tools also do so for an unknown subcommand, unless the group has
 * an `args` check, which rejects it. `cairn` fails instead, so that a script does not take the help for a backup.
 */
function isGroupAlone(command: Command): boolean {
  return (
    !isCairn(command) && !command.runnable && command.spec.args?.(command.flags.args, command) === undefined
  );
}

/** The tools of `cairn` have their own usage errors. All other programs keep cobra's. */
function isCairn(command: Command): boolean {
  return command.path().startsWith("cairn");
}

function usageError(error: string, command: Command, given: readonly string[], output: Output): Outcome {
  if (!isCairn(command)) {
    output.err(`Error: ${error}\n${usageText(command)}\n`);
    return { code: Exit.Error, error };
  }
  output.err(`Error: ${hideInMessage(error, given)}\n${adviceFor(error, command)}\n`);
  return { code: Exit.Usage, error };
}

function failed({ message, code }: ExitError, command: Command, output: Output): Outcome {
  output.err(`Error: ${isCairn(command) ? indented(message) : message}\n`);
  if (!isCairn(command)) return { code, error: undefined };
  const suggestion = suggestionFor(message, command);
  if (suggestion !== undefined) output.err(`${suggestion}\n`);
  return { code: code === Exit.BadArgs ? Exit.Usage : code, error: undefined };
}

/** Only URLs are masked, because a key or an image may look like a login, and printed commands must work. */
function withoutUrlPasswords(output: Output, args: readonly string[]): Output {
  const urls = args.filter((arg) => arg.includes(":/"));
  if (urls.length === 0) return output;
  return {
    out: (text, isEscaped) =>
      output.out(typeof text === "string" ? hideInMessage(text, urls) : text, isEscaped),
    err: (text) => output.err(hideInMessage(text, urls)),
  };
}

/** Runs a command line, given without the program's name. Throws only on internal errors. */
export async function execute(root: Command, given: readonly string[], output: Output): Promise<Outcome> {
  const { command, rest, error } = root.find(given);
  // etcd's tools quote their arguments unchanged, and scripts may compare that output.
  const hiddenArgs = isCairn(root) ? given : [];
  if (error !== undefined) {
    output.err(`Error: ${hideInMessage(error, hiddenArgs)}\nRun '${command.path()} --help' for usage.\n`);
    return { code: 1, error };
  }
  const parseError = command.flags.parse(rest, command.spec.flagsEndAfter);
  const isMistyped = isCairn(command) && !command.runnable && command.flags.args.length > 0;
  if (parseError === undefined && !isMistyped && (command.flags.bool("help") || isGroupAlone(command))) {
    output.out(helpText(command));
    return { code: 0, error: undefined };
  }
  const refused = parseError ?? refusal(command);
  if (refused !== undefined) return usageError(refused, command, given, output);
  const undecoded = encodingProblem(command);
  if (undecoded !== undefined) return failed(new ExitError(Exit.BadArgs, undecoded), command, output);
  const masked = withoutUrlPasswords(output, hiddenArgs);
  try {
    await command.spec.run!({ command, flags: command.flags, args: command.flags.args, output: masked });
  } catch (failure) {
    if (!(failure instanceof ExitError)) throw failure;
    return failed(failure, command, masked);
  }
  return { code: 0, error: undefined };
}

/** Like `execute`, for the entry of a program: a command may also end with a `SilentExit`. */
export async function exitCodeOf(root: Command, args: readonly string[], output: Output): Promise<number> {
  try {
    return (await execute(root, args, output)).code;
  } catch (error) {
    if (error instanceof SilentExit) return error.code;
    throw error;
  }
}
