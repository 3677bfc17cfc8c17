// A command that we print or run, as data. Its text, its JSON and its run on another host all come from the same words,
// so nothing ever parses a command's text.
import { type Shell, sh, shellWords } from "../../base/shell.ts";

/** A value that only the operator knows. The text shows its name, after the `prefix` of its word. */
export type Input = { readonly prefix: string; readonly name: string };
export type Word = string | Input;
export type Words = readonly Word[];

/** What the operator does next. Without `words` it is a sentence, or a line that needs a shell. */
export type Next = {
  readonly on: string;
  readonly command: Shell;
  readonly words?: Words;
  /** The names of the inputs among its words. */
  readonly inputs?: readonly string[];
  readonly details?: string;
};

/** The first of its words is the program. */
export type Command = Next & { readonly words: Words };

export function commandOn(node: string, words: Words): Command {
  const inputs = words.flatMap((word) => (typeof word === "string" ? [] : word.name));
  return { on: node, words, inputs, command: textOf(words) };
}

export function input(name: string): Input {
  return { prefix: "", name };
}

/** A `Shell` is text that is quoted already, and is no value. */
type Value = (string & { readonly __brand?: never }) | number | bigint | undefined | Input | Words;

/** Splits at the spaces of the template, and never within a value. An array adds words of its own. */
export function argv(literals: TemplateStringsArray, ...values: readonly Value[]): Words {
  const words: Word[] = [];
  let open: string | undefined;
  const close = (): void => {
    if (open !== undefined) words.push(open);
    open = undefined;
  };
  for (const [at, literal] of literals.entries()) {
    for (const piece of literal.match(/ |[^ ]+/g) ?? [])
      if (piece === " ") close();
      else open = (open ?? "") + piece;
    if (at === values.length) break;
    const value = values[at];
    if (typeof value !== "object") {
      // This is the same file, and no option.
      open = (open ?? (/^-./s.test(`${value}`) ? "./" : "")) + value;
    } else if ("name" in value) {
      words.push({ prefix: open ?? "", name: value.name });
      open = undefined;
    } else {
      close();
      words.push(...value);
    }
  }
  close();
  return words;
}

export function textOf(words: Words): Shell {
  const parts = words.map((word) => {
    const text = typeof word === "string" ? word : word.prefix + word.name;
    const [, flag, value] = /^(--[\w-]+=)(.+)$/s.exec(text) ?? [];
    return flag === undefined ? shellWords([text]) : sh`${[shellWords([flag])]}${value}`;
  });
  return sh`${parts}`;
}

/** The name of the flag that a word sets, if it does. */
export function flagOf(word: Word): string | undefined {
  return /^--([\w-]+)/.exec(typeof word === "string" ? word : word.prefix)?.[1];
}

/** `flags` without those that `later` sets, and then `later`. */
export function withFlags(flags: Words, later: Words): Words {
  const kept = flags.filter((word) => later.includes(word) || !later.map(flagOf).includes(flagOf(word)));
  return [...new Set([...kept, ...later])];
}

/** Places a command's arguments beside its flags. Unlike a value of `argv`, one that begins with a dash need not be a file. */
export function withArguments(args: readonly string[], flags: Words): Words {
  return args.some((word) => /^-./s.test(word)) ? [...flags, "--", ...args] : [...args, ...flags];
}

/** Adds flags to a whole command line, whose arguments may follow "--". */
export function withFlag(words: Words, ...flags: Words): Words {
  return words.toSpliced(words.includes("--") ? words.indexOf("--") : words.length, 0, ...flags);
}

/** The subcommand of `cairn member` that the words run, or "restore". */
export function verbOf([program, command, subcommand]: Words = []): string | undefined {
  const verb = command === "member" ? subcommand : command === "restore" ? command : undefined;
  return program === "cairn" && typeof verb === "string" ? verb : undefined;
}
