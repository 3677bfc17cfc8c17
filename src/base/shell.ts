// The template from which every command for a shell is made. Operators paste our commands as root, and the names in them
// are chosen by others, so a value must never become shell syntax or an option.
import type { Brand } from "./brand.ts";
import { CONTROL, printable } from "./printable.ts";

/** A command, or a part of one, whose syntax is all ours. Only this file makes one. */
export type Shell = Brand<string, "Shell">;

/** A `Shell` is a string at run time, and would be quoted again. So the types accept it only in an array. */
type Value = (string & { readonly __brand?: never }) | number | bigint | undefined | readonly Shell[];

/** What is open at some point of a command. */
type Opening = "'" | '"' | "(" | "#";

/** zsh replaces a word that begins with `=` with the path of a program. */
const PLAIN = /^(?!=)[\w@%+=:,./-]+$/;

/**
 * Quotes each value as its place requires: in a word, between quotes, or in a comment. An array holds parts of a command,
 * which are joined with spaces. Backticks are not supported. A value in the program of sed or grep
 * also needs `literalPattern`, and a nested shell gets its values as arguments.
 */
export function sh(literals: TemplateStringsArray, ...values: readonly Value[]): Shell {
  return values.reduce<string>(
    (before, value, at) =>
      before + (Array.isArray(value) ? value.join(" ") : placed(String(value), before)) + literals[at + 1],
    literals[0]!,
  ) as Shell;
}

/** Quotes an argument vector. Unlike a value of `sh`, a word may be an option. */
export function shellWords(words: readonly string[]): Shell {
  return words.map(quoted).join(" ") as Shell;
}

/** Gives a command these lines as its input. None of them can end the document. */
export function hereDocument(lines: readonly string[]): Shell {
  let end = "EOF";
  while (lines.includes(end)) end += "_";
  return [`<<'${end}'`, ...lines.map(printable), end].join("\n") as Shell;
}

/** Quoted text, and a variable that stands for a secret. */
const INERT = /'[^']*'|\\'|\$'(?:[^'\\]|\\[\\n\d])*'|"\$\{\w+:\?\}"|\$\{\w+:\?\}/g;

/** Accepts a command that was read back from a file, if it has only words. Anything else becomes a single word. */
export function recordedWords(text: string): Shell {
  const hasOnlyWords = text.search(CONTROL) < 0 && /^[\w@%+=:,./ -]*$/.test(text.replace(INERT, ""));
  return (hasOnlyWords ? text : quoted(text)) as Shell;
}

/** Replaces a part of a command with another. `from` must match whole words that are not quoted. */
export function replaceWords(command: Shell, from: string | RegExp, to: (found: string) => Shell): Shell {
  return command.replaceAll(from, (found: string, ...rest: unknown[]) => {
    const at = rest.find((one) => typeof one === "number");
    return (openingOf(command.slice(0, at)) ?? "(") === "(" ? to(found) : found;
  }) as Shell;
}

/** Escapes text for an extended regular expression, or for either half of sed's `s,,,`. */
export function literalPattern(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|,&]/g, "\\$&").replaceAll("\n", "\\n");
}

function placed(value: string, before: string): string {
  const opening = openingOf(before);
  // An interactive zsh has no comments, and would run the text.
  if (opening === "#") return value.replace(/[^\w@%+=:,./ -]/g, "_");
  // This is the same file. Any other name that may begin with a dash belongs after `=` or `--`.
  const isOption = /^-./s.test(value) && /(?:^| )["']?$/.test(before) && !before.endsWith(" -- ");
  const text = isOption ? `./${value}` : value;
  if (opening === "'") return text.includes("'") || text.search(CONTROL) >= 0 ? `'${quoted(text)}'` : text;
  if (opening === '"') return PLAIN.test(text) ? text : `"${quoted(text)}"`;
  return quoted(text);
}

/** Control characters are written in $'…', so that a command is one printable line, and still names the same file. */
function quoted(word: string): string {
  if (PLAIN.test(word)) return word;
  if (word.search(CONTROL) < 0) return `'${word.replaceAll("'", "'\\''")}'`;
  // A shell that does not know $'…' would end the word at \'.
  return `$'${word.replaceAll("\\", "\\\\").replaceAll("'", "\\047").replaceAll("\n", "\\n").replace(CONTROL, octal)}'`;
}

function octal(character: string): string {
  return encodeURIComponent(character).replace(
    /%(..)/g,
    (_, hex) => `\\${Number.parseInt(hex, 16).toString(8).padStart(3, "0")}`,
  );
}

function openingOf(text: string): Opening | undefined {
  const open: Opening[] = [];
  for (let at = 0; at < text.length; at++) {
    const [inner, one] = [open.at(-1), text[at]];
    if (inner === "'" || inner === "#") {
      if (one === (inner === "#" ? "\n" : "'")) open.pop();
    } else if (one === "\\") at++;
    else if (one === (inner === '"' ? '"' : ")")) open.pop();
    else if (inner === '"') {
      if (one === "(" && text[at - 1] === "$") open.push(one);
    } else if (one === "'" || one === '"' || one === "(" || (one === "#" && text[at - 1] === " "))
      open.push(one);
  }
  return open.at(-1);
}
