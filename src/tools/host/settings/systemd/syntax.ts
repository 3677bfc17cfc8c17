// The syntax of unit files (systemd.syntax(7)), of their command lines (systemd.service(5)), and of environment files
// (systemd.exec(5)). It throws `NotUnderstood` where systemd fails, or where its versions differ.
import { NotUnderstood } from "../doubts.ts";
import type { Flags } from "../member-settings.ts";

export type Assignment = {
  readonly key: string;
  readonly value: string;
  readonly path: string;
  /** "/etc/systemd/system/etcd.service:7" */
  readonly place: string;
};

const SPACE = " \t\r\n";
const NAME = /^[A-Za-z_]\w*$/;

/** Unlike String.trim, it keeps a no-break space and a byte order mark. */
function stripped(text: string): string {
  let [from, to] = [0, text.length];
  while (from < to && SPACE.includes(text[from]!)) from++;
  while (to > from && SPACE.includes(text[to - 1]!)) to--;
  return text.slice(from, to);
}

function isContinued(line: string): boolean {
  let count = 0;
  while (line[line.length - 1 - count] === "\\") count++;
  return count % 2 === 1;
}

/** The assignments in one section of a file, in order. A line at which systemd gives up is added to `errors`. */
export function sectionOf(wanted: string, path: string, text: string, errors: NotUnderstood[]): Assignment[] {
  if (text.includes("\0"))
    errors.push(new NotUnderstood(`${path}:1`, "systemd reads only UTF-8: save the file so"));
  const found: Assignment[] = [];
  let [section, begun, first] = ["", "", 0];
  for (const [at, raw] of [...text.split(/\r\n|\n\r|\r|\n/), ""].entries()) {
    if (/^[ \t]*[#;]/.test(raw)) continue;
    if (begun === "") first = at + 1;
    if (isContinued(raw)) {
      begun += `${raw.slice(0, -1)} `;
      continue;
    }
    const [line, place] = [stripped((begun + raw).replace(/^\ufeff/, "")), `${path}:${first}`];
    const equals = line.indexOf("=");
    begun = "";
    if (line.includes("\ufffd")) errors.push(new NotUnderstood(place, "the line is not valid UTF-8"));
    else if (line.startsWith(".include "))
      errors.push(new NotUnderstood(place, "only old versions of systemd have .include"));
    else if (line.startsWith("[") && !line.endsWith("]"))
      errors.push(new NotUnderstood(place, "a section's header must end with ]"));
    else if (line.startsWith("[")) section = line.slice(1, -1);
    else if (section === wanted && equals > 0)
      found.push({
        key: stripped(line.slice(0, equals)),
        value: stripped(line.slice(equals + 1)),
        path,
        place,
      });
  }
  return found;
}

const ESCAPES: Flags = { a: "\x07", b: "\b", f: "\f", n: "\n", r: "\r", s: " ", t: "\t", v: "\v" };
const NUMERIC_ESCAPE = /x([0-7][\da-fA-F])|([01][0-7]{2})|u([\da-fA-F]{4})/y;

/**
 * Splits at white space, and removes quotes. `unescaped` gets the position after a backslash, and returns the text that
 * the sequence stands for, with its length.
 */
function split(
  text: string,
  unescaped: (at: number) => [string, number],
): { words: string[]; isOpen: boolean } {
  const words: string[] = [];
  let [word, quote]: [string | undefined, string] = [undefined, ""];
  for (let at = 0; at < text.length; at++) {
    const one = text[at]!;
    if (one === "\\") {
      const [meant, length] = unescaped(at + 1);
      word = (word ?? "") + meant;
      at += length;
    } else if (quote === "" && SPACE.includes(one)) {
      if (word !== undefined) words.push(word);
      word = undefined;
    } else if (quote === "" ? one === '"' || one === "'" : one === quote) {
      word ??= "";
      quote = quote === "" ? one : "";
    } else word = (word ?? "") + one;
  }
  return { words: word === undefined ? words : [...words, word], isOpen: quote !== "" };
}

/** The words of a setting, with C's escapes. `other` gives the meaning of a backslash before any other character. */
export function wordsOf(
  { value, place }: Pick<Assignment, "value" | "place">,
  other?: (character: string) => string,
): string[] {
  const { words, isOpen } = split(value, (at) => {
    const one = value[at];
    if (one === undefined)
      throw new NotUnderstood(place, "white space follows the backslash at the end of a line");
    if (`\\"'`.includes(one) || Object.hasOwn(ESCAPES, one)) return [ESCAPES[one] ?? one, 1];
    NUMERIC_ESCAPE.lastIndex = at;
    const [all = "", hex, octal, unicode] = NUMERIC_ESCAPE.exec(value) ?? [];
    const code = Number.parseInt(hex ?? octal ?? unicode ?? "0", octal === undefined ? 16 : 8);
    if (code > 0) return [String.fromCharCode(code), all.length];
    if (other === undefined || /[\dxuU]/.test(one))
      throw new NotUnderstood(place, `the escape \\${one} is not understood`);
    return [other(one), 1];
  });
  if (isOpen) throw new NotUnderstood(place, "a quote is not closed");
  return words;
}

/** `$NAME` as a word of its own becomes any number of words. `${NAME}` never changes their number. */
export function withVariables(words: readonly string[], lookUp: (name: string) => string): string[] {
  return words.flatMap((word) => {
    if (!/^\$(?![{$])/.test(word))
      return word.replace(/\$(?:\$|\{([^}:]*)([}:]|$))/g, (all, name?: string, end?: string) =>
        name === undefined ? "$" : end === "}" ? lookUp(name) : all,
      );
    const value = lookUp(word.slice(1));
    return split(value, (at) => [value[at] ?? "", 1]).words;
  });
}

/** systemd ignores an assignment to anything but a name, such as `export NAME`. */
export function variablesOf(assignments: readonly string[]): Flags {
  const pairs = assignments.map((one) => [
    one.slice(0, Math.max(0, one.indexOf("="))),
    one.slice(one.indexOf("=") + 1),
  ]);
  return Object.fromEntries(pairs.filter(([name]) => NAME.test(name!)));
}

/** From this version on, a backslash at the end of a comment does not make the next line a comment. */
const PLAIN_COMMENTS_SINCE = 254;

/** The variables of an environment file, for this version of systemd. Without one, all versions must agree. */
export function environmentFileOf(path: string, text: string, version?: number): Flags {
  if (text.includes("\0")) throw new NotUnderstood(`${path}:1`, "systemd reads only UTF-8: save the file so");
  const all = environmentLines(text, (version ?? PLAIN_COMMENTS_SINCE) < PLAIN_COMMENTS_SINCE);
  const refuse = (at: number, why: string): never => {
    throw new NotUnderstood(`${path}:${text.slice(0, at).split("\n").length}`, why);
  };
  const old = version === undefined ? environmentLines(text, true) : all;
  for (const [at, assignment] of all) {
    if (assignment.includes("\ufffd")) refuse(at, "the line is not valid UTF-8");
    if (!old.has(at))
      refuse(
        at,
        "the comment above ends with a backslash, so older versions of systemd ignore this line: remove the backslash",
      );
  }
  return variablesOf([...all.values()]);
}

/** For a file of our own, or one that no unit is known to read. It never throws. */
export function variablesIn(text: string): Flags {
  return variablesOf([...environmentLines(text, false).values()]);
}

/** Each assignment as NAME=VALUE, by the position at which it begins. */
function environmentLines(text: string, commentsContinue: boolean): Map<number, string> {
  const found = new Map<number, string>();
  let at = 0;
  const isAt = (characters: string): boolean => at < text.length && characters.includes(text[at]!);
  /** Reads up to one of `ends`. `escaped` gives the meaning of a backslash and the character after it. */
  const upTo = (ends: string, escaped?: (next: string) => string): string => {
    let [read, kept] = ["", 0];
    for (; at < text.length && !isAt(ends); at++) {
      const isEscape = escaped !== undefined && isAt("\\");
      const isSpace = isAt(SPACE);
      read += isEscape ? escaped(text[++at] ?? "") : text[at];
      if (!isSpace) kept = read.length;
    }
    return ends.includes("\n") ? read.slice(0, kept) : read;
  };
  for (; at < text.length; at++) {
    if (isAt(SPACE)) continue;
    const start = at;
    const name = isAt("#;") ? upTo("\r\n", commentsContinue ? String : undefined) : upTo("=\r\n");
    if (!isAt("=")) continue;
    let value = "";
    // Quotes count only at the start of the value, or after another quoted part.
    for (at++; isAt(`"' \t`); at++) {
      const quote = text[at]!;
      if (isAt(SPACE)) continue;
      at++;
      value += upTo(
        quote,
        quote === "'"
          ? undefined
          : (next) => ('"\\`$'.includes(next) ? next : next === "\n" ? "" : `\\${next}`),
      );
    }
    found.set(start, `${name}=${value}${upTo("\r\n", (next) => ("\r\n".includes(next) ? "" : next))}`);
  }
  return found;
}
