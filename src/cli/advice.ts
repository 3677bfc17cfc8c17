// What `cairn` prints after a usage error: a suggestion and a pointer to the help. cobra prints the whole usage, which
// pushes the error off the screen. The advice never repeats an argument, which may contain a password.
import { didYouMean, similarNames } from "../base/similar-names.ts";
import type { Command } from "./command.ts";
import { listedFlags } from "./flag.ts";

/** Each row has words that other programs use for the same command. */
const COMMAND_SYNONYMS = [
  ["list", "ls", "ps", "get", "describe", "show", "status", "info", "health"],
  ["doctor", "status", "health", "check", "diagnose"],
  ["remove", "rm", "delete", "del", "leave"],
  ["serve", "start", "run", "up"],
  ["stop", "down", "kill"],
  ["issue", "create", "new", "generate"],
  ["set-address", "move", "update"],
  ["verify", "check", "test"],
  ["changes", "log", "history", "diff"],
  ["run", "save", "create", "take"],
  ["dashboard", "ui", "web"],
];
/** The same for flags. */
const FLAG_SYNONYMS = [
  ["cacert", "ca-file", "trusted-ca-file", "certificate-authority"],
  ["endpoints", "server", "host", "url", "address"],
  ["namespace", "n"],
  ["store", "dir", "to", "from", "bucket", "repo"],
];
const JSON_FLAGS = ["json", "format", "write-out", "w", "output", "o"];
const APPLY_FLAGS = ["dry-run", "yes", "y", "confirm"];

function subcommands(command: Command): Command[] {
  return command.commands.filter(({ available }) => available);
}

function namesOf({ name, spec }: Command): string[] {
  return [name, ...(spec.aliases ?? [])];
}

function named(commands: readonly Command[], names: readonly string[]): Command[] {
  return commands.filter((one) => namesOf(one).some((name) => names.includes(name)));
}

/** Returns the subcommands of `command` that `typed` may stand for, or else commands one level further down. */
function commandsLike(typed: string, command: Command): Command[] {
  const children = subcommands(command);
  const further = children.flatMap(subcommands);
  const synonyms = COMMAND_SYNONYMS.filter((row) => row.includes(typed)).flat();
  const closestFirst = [
    [...named(children, [typed, ...synonyms]), ...named(further, [typed])],
    named(children, similarNames(typed, children.flatMap(namesOf))),
    named(further, synonyms.slice(0, 1)),
  ];
  return closestFirst.find(({ length }) => length > 0) ?? [];
}

export function commandSuggestion(typed: string, command: Command): string | undefined {
  return didYouMean(commandsLike(typed, command).map((one) => one.path()));
}

/** Suggests a command that both words stand for. They may come in either order, as in kubectl's "get members". */
export function pairSuggestion(one: string, other: string, root: Command): string | undefined {
  const paths = (noun: string, verb: string): string[] =>
    commandsLike(noun, root).flatMap((group) => commandsLike(verb, group).map((each) => each.path()));
  return didYouMean(paths(one, other)) ?? didYouMean(paths(other, one));
}

function flagSuggestion(typed: string, command: Command): string | undefined {
  const names = listedFlags(command.flags.all()).map(({ spec }) => spec.name);
  if (!command.runnable) return `Put the subcommand before its flags. ${synopsis(command)}`;
  if (JSON_FLAGS.includes(typed))
    return names.includes("output")
      ? "Use --output json, or no flag for text."
      : "This command prints only text.";
  if (APPLY_FLAGS.includes(typed) && names.includes("apply"))
    return "Without --apply, this command is a dry run.";
  const synonyms = FLAG_SYNONYMS.flatMap((row) =>
    row.includes(typed) && names.includes(row[0]!) ? row[0]! : [],
  );
  return didYouMean((synonyms.length > 0 ? synonyms : similarNames(typed, names)).map((name) => `--${name}`));
}

/** Returns one line that says what was probably meant, if `error` is about an unknown command or flag. */
export function suggestionFor(error: string, command: Command): string | undefined {
  const flag = /^unknown (?:flag: --|shorthand flag: '.' in -)([\w-]+)/.exec(error)?.[1];
  const word = /^unknown command "([\w-]+)"/.exec(error)?.[1];
  const { hints = {} } = command.spec;
  const typed = flag ?? word ?? "";
  if (Object.hasOwn(hints, typed)) return hints[typed];
  if (flag !== undefined) return flagSuggestion(flag, command);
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
