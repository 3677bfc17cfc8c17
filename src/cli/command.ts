// A command tree that behaves like Go's cobra, the library behind etcdctl and etcdutl: subcommands, inherited flags,
// unique prefixes of command names, and cobra's error messages. It writes only to the given Output, and returns the
// exit code instead of exiting.
import { goQuote } from "../base/go/quote.ts";
import { editDistance } from "../base/similar-names.ts";
import type { Choices, Flag, FlagSpec } from "./flag.ts";
import { makeFlag, standsAlone } from "./flag.ts";
import { FlagSet } from "./flag-set.ts";

/**
 * A command's stdout and stderr. No newline is added. The tools of `cairn` escape control characters in text, unless it
 * `isEscaped`: then its values were escaped before it got our own colours.
 */
export type Output = { out(text: string | Uint8Array, isEscaped?: boolean): void; err(text: string): void };

/** The arguments of a command's run function. */
export type Invocation = {
  readonly command: Command;
  readonly flags: FlagSet;
  readonly args: readonly string[];
  readonly output: Output;
};

/** Checks the positional arguments. Returns an error message, or undefined if they are valid. */
export type ArgsCheck = (args: readonly string[], command: Command) => string | undefined;

export type CommandSpec = {
  /** Usage line, such as "restore <filename> [options]". Its first word is the command's name. */
  readonly use: string;
  readonly short?: string;
  readonly long?: string;
  readonly example?: string;
  readonly aliases?: readonly string[];
  readonly suggestFor?: readonly string[];
  readonly hidden?: boolean;
  /** Id of one of the parent's groups, under which the usage lists the command. */
  readonly group?: string;
  readonly groups?: readonly { readonly id: string; readonly title: string }[];
  readonly args?: ArgsCheck;
  /** Shell completions for the first argument, or for every argument with `choicesRepeat`. */
  readonly choices?: Choices;
  readonly choicesRepeat?: boolean;
  readonly flags?: readonly FlagSpec[];
  readonly persistentFlags?: readonly FlagSpec[];
  /** The names of the flags that most uses need. The help lists them first, in this order. */
  readonly commonFlags?: readonly string[];
  /** What to say about an unknown flag or subcommand, by its name, if it belongs to another command. */
  readonly hints?: Readonly<Record<string, string>>;
  readonly flagsInUseLine?: boolean;
  /** Everything after this many arguments is an argument too, because the flags there belong to another program. */
  readonly flagsEndAfter?: number;
  /**
   * The arguments from this position on, and these flags, may have bytes that are not UTF-8: the command reads them with
   * `rawBytesOf`. Such bytes are refused everywhere else.
   */
  readonly takesBytes?: { readonly from?: number; readonly flags?: readonly string[] };
  readonly commands?: readonly CommandSpec[];
  readonly run?: (invocation: Invocation) => void | Promise<void>;
};

/** The differences between the help texts of etcdctl and etcdutl. */
export type RootOptions = {
  /** etcdutl's help prints only the usage. */
  readonly helpIsUsage?: boolean;
  /** etcdctl does not list the --help flag of the root command. */
  readonly hideHelpFlag?: boolean;
  /** etcdctl adds this text to the end of every help. */
  readonly helpSuffix?: string;
  readonly helpGroup?: string;
};

/**
 * `error` is set if the command line was invalid. The error has already been printed; etcdutl prints it a second time,
 * as the real etcdutl does.
 */
export type Outcome = { readonly code: number; readonly error: string | undefined };

export const args = {
  none: ((given, command) =>
    given.length > 0
      ? `unknown command ${goQuote(given[0]!)} for ${goQuote(command.path())}`
      : undefined) as ArgsCheck,
  exactly: (count: number): ArgsCheck => {
    return (given) =>
      given.length === count ? undefined : `accepts ${count} arg(s), received ${given.length}`;
  },
  atLeast: (count: number): ArgsCheck => {
    return (given) =>
      given.length >= count ? undefined : `requires at least ${count} arg(s), only received ${given.length}`;
  },
  atMost: (count: number): ArgsCheck => {
    return (given) =>
      given.length <= count ? undefined : `accepts at most ${count} arg(s), received ${given.length}`;
  },
  between: (low: number, high: number): ArgsCheck => {
    return (given) =>
      given.length >= low && given.length <= high
        ? undefined
        : `accepts between ${low} and ${high} arg(s), received ${given.length}`;
  },
  oneOf: (valid: readonly string[]): ArgsCheck => {
    return (given, command) => {
      const wrong = given.find((argument) => !valid.includes(argument));
      if (wrong === undefined) return undefined;
      return `invalid argument ${goQuote(wrong)} for ${goQuote(command.path())}${suggestions(command, given[0]!)}`;
    };
  },
  all: (...checks: readonly ArgsCheck[]): ArgsCheck => {
    return (given, command) => {
      for (const check of checks) {
        const error = check(given, command);
        if (error !== undefined) return error;
      }
      return undefined;
    };
  },
} as const;

export class Command {
  readonly spec: CommandSpec;
  readonly parent: Command | undefined;
  readonly options: RootOptions;
  readonly name: string;
  readonly commands: Command[] = [];
  /** The command's flags and all inherited ones. */
  readonly flags: FlagSet = new FlagSet();
  /** The command's own flags including --help, which the usage lists first. */
  readonly localFlags: Flag[] = [];
  readonly inheritedFlags: Flag[] = [];
  readonly #persistent: Flag[];

  constructor(spec: CommandSpec, options: RootOptions, parent?: Command) {
    this.spec = spec;
    this.options = options;
    this.parent = parent;
    this.name = spec.use.split(" ", 1)[0]!;
    this.#persistent = (spec.persistentFlags ?? []).map(makeFlag);
    const hidden = parent === undefined && options.hideHelpFlag === true;
    const help = makeFlag({ name: "help", short: "h", kind: "bool", usage: `help for ${this.name}`, hidden });
    for (const flag of [...(spec.flags ?? []).map(makeFlag), ...this.#persistent, help]) {
      if (this.flags.lookup(flag.spec.name) !== undefined) continue;
      this.flags.share(flag);
      this.localFlags.push(flag);
    }
    for (let above = parent; above !== undefined; above = above.parent) {
      for (const flag of above.#persistent) {
        if (this.flags.lookup(flag.spec.name) !== undefined) continue;
        this.flags.share(flag);
        this.inheritedFlags.push(flag);
      }
    }
    for (const child of spec.commands ?? []) this.commands.push(new Command(child, options, this));
  }

  path(): string {
    return this.parent === undefined ? this.name : `${this.parent.path()} ${this.name}`;
  }

  get runnable(): boolean {
    return this.spec.run !== undefined;
  }

  /** True if the usage text lists the command: it is not hidden, and it or a subcommand can run. */
  get available(): boolean {
    if (this.spec.hidden === true) return false;
    return this.runnable || this.commands.some((child) => child.available);
  }

  /** Returns the subcommand with this name or alias, or the only one with this prefix. */
  child(name: string): Command | undefined {
    const exact = this.commands.find((c) => c.name === name || c.spec.aliases?.includes(name));
    if (exact !== undefined) return exact;
    const names = (c: Command): string[] => [c.name, ...(c.spec.aliases ?? [])];
    const matches = this.commands.filter((c) => names(c).some((n) => n.startsWith(name)));
    return matches.length === 1 ? matches[0] : undefined;
  }

  /**
   * Returns the indexes of the positional arguments, using this command's flags to distinguish them from flag values.
   */
  positions(given: readonly string[]): number[] {
    const found: number[] = [];
    for (let i = 0; i < given.length; i++) {
      const argument = given[i]!;
      if (argument === "--") break;
      if (this.#takesNext(argument)) i++;
      else if (argument !== "" && !argument.startsWith("-")) found.push(i);
    }
    return found;
  }

  #takesNext(argument: string): boolean {
    if (argument.includes("=") || !argument.startsWith("-")) return false;
    if (argument.startsWith("--")) {
      const flag = this.flags.lookup(argument.slice(2));
      return flag === undefined || !standsAlone(flag);
    }
    if (argument.length !== 2) return false;
    const flag = this.flags.lookupShort(argument[1]!);
    return flag === undefined || !standsAlone(flag);
  }

  /** Finds the command that the arguments name. `rest` holds the remaining arguments, which that command parses. */
  find(given: readonly string[]): { command: Command; rest: readonly string[]; error: string | undefined } {
    const first = this.positions(given)[0];
    const next = first === undefined ? undefined : this.child(given[first]!);
    if (first !== undefined && next !== undefined) {
      return next.find([...given.slice(0, first), ...given.slice(first + 1)]);
    }
    return {
      command: this,
      rest: given,
      error: this.#unknown(first === undefined ? undefined : given[first]),
    };
  }

  #unknown(argument: string | undefined): string | undefined {
    const strict = this.spec.args === undefined && this.commands.length > 0 && this.parent === undefined;
    if (!strict || argument === undefined) return undefined;
    return `unknown command ${goQuote(argument)} for ${goQuote(this.path())}${suggestions(this, argument)}`;
  }
}

/** Largest edit distance at which a command is suggested. */
const EDITS_MAX = 2;

/**
 * Returns cobra's "Did you mean this?" text, which follows an "unknown command" error; empty without a
 * suggestion.
 */
function suggestions(command: Command, typed: string): string {
  const lower = typed.toLowerCase();
  const names = command.commands
    .filter((child) => child.available)
    .filter((child) => {
      const name = child.name.toLowerCase();
      const explicit = child.spec.suggestFor?.some((other) => other.toLowerCase() === lower) ?? false;
      return editDistance(lower, name) <= EDITS_MAX || name.startsWith(lower) || explicit;
    })
    .map((child) => `\t${child.name}\n`);
  return names.length === 0 ? "" : `\n\nDid you mean this?\n${names.join("")}`;
}
