// What `cairn` prints after a usage error: a suggestion and a pointer to the help. cobra prints the whole usage, which
// pushes the error off the screen. The advice never repeats an argument, which may contain a password.
import { didYouMean, similarNames } from "../base/similar-names.ts";
import type { Command } from "./command.ts";
import { listedFlags } from "./flag.ts";

/** Each row has words that other programs use for the same command. */
const COMMAND_SYNONYMS = [
  ["list", "ls", "show", "status", "info", "health"],
  ["doctor", "status", "health", "check", "diagnose"],
  ["remove", "rm", "delete", "del", "leave"],
  ["serve", "start", "run", "up"],
  ["stop", "down", "kill"],
  ["issue", "create", "new", "generate"],
  ["set-address", "move", "update"],
  ["verify", "check", "test"],
  ["dashboard", "ui", "web"],
];
const JSON_FLAGS = ["json", "format", "write-out", "w", "output", "o"];
const APPLY_FLAGS = ["dry-run", "yes", "y", "confirm"];

function subcommands(command: Command): Command[] {
  return command.commands.filter(({ available }) => available);
}

/** Suggests the subcommands of `command` that `typed` may stand for, or else commands one level further down. */
export function commandSuggestion(typed: string, command: Command): string | undefined {
  const namesOf = ({ name, spec }: Command): string[] => [name, ...(spec.aliases ?? [])];
  const named = (commands: Command[], names: string[]): string[] =>
    commands.filter((one) => namesOf(one).some((name) => names.includes(name))).map((one) => one.path());
  const children = subcommands(command);
  const synonyms = COMMAND_SYNONYMS.filter((row) => row.includes(typed)).flat();
  const known = [...named(children, synonyms), ...named(children.flatMap(subcommands), [typed])];
  return didYouMean(known) ?? didYouMean(named(children, similarNames(typed, children.flatMap(namesOf))));
}

function flagSuggestion(typed: string, command: Command): string | undefined {
  const { flagHints = {} } = command.spec;
  if (Object.hasOwn(flagHints, typed)) return flagHints[typed];
  const names = listedFlags(command.flags.all()).map(({ spec }) => spec.name);
  if (!command.runnable) return `Put the subcommand before its flags. ${synopsis(command)}`;
  if (JSON_FLAGS.includes(typed))
    return names.includes("output") ? "Did you mean --output json?" : "This command prints only text.";
  if (APPLY_FLAGS.includes(typed) && names.includes("apply"))
    return "Without --apply, this command is a dry run.";
  return didYouMean(similarNames(typed, names).map((name) => `--${name}`));
}

/** Returns one line that says what was probably meant, if `error` is about an unknown command or flag. */
export function suggestionFor(error: string, command: Command): string | undefined {
  const flag = /^unknown (?:flag: --|shorthand flag: '.' in -)([\w-]+)/.exec(error)?.[1];
  if (flag !== undefined) return flagSuggestion(flag, command);
  const word = /^unknown command "([\w-]+)"/.exec(error)?.[1];
  return word === undefined ? undefined : commandSuggestion(word, command);
}

function synopsis(command: Command): string {
  if (command.runnable) return `Usage: ${command.parent!.path()} ${command.spec.use}`;
  const names = subcommands(command).map(({ name }) => name);
  return `The subcommands are: ${names.join(", ")}.`;
}

/** Returns the two lines that follow a usage error. */
export function adviceFor(error: string, command: Command): string {
  return `${suggestionFor(error, command) ?? synopsis(command)}\nRun '${command.path()} --help' for usage.`;
}
