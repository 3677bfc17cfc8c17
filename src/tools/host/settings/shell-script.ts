// Splits a shell script into simple commands, without running anything. It knows quotes, variables and redirections, and
// throws `NotUnderstood` at a construct that decides which commands run.
import { hostname } from "node:os";
import { Doubts, NotUnderstood } from "./doubts.ts";
import type { Flags } from "./member-settings.ts";

export type Scope = {
  /** Undefined for a variable that is not set. */
  readonly variable: (name: string, place: string) => string | undefined;
  /** $0 and the script's arguments. */
  readonly args: readonly string[];
  readonly doubts: Doubts;
  /** The file and line of this position in the script. */
  readonly placeOf: (at: number) => string;
};

export type SimpleCommand = {
  /** NAME=VALUE, from before the first word. */
  readonly assignments: readonly string[];
  readonly words: readonly string[];
  readonly place: string;
  /** The operator after it: ";", "&&", "||", "|" or "&". */
  readonly end: string;
};

const SPACES = /(?:[ \t]|\\\n)*(?:#[^\n]*)?/y;
const OPERATOR = /&&|\|\||[;\n|]|&(?!>)/y;
const REDIRECTION = /(?:\d?(?:>>|[<>]&?)|&>>?)(?![<(])[ \t]*/y;
const ASSIGNMENT = /([A-Za-z_]\w*)(\+?)=/y;
const EXPANSION =
  /\$(?:([A-Za-z_]\w*|[\d@*#?$!-])|\{(\w+|@)(?:(:?-)([^{}$`'"\\]*))?\}|\(([^()]*)\)|(?=[{('"]))|`([^`]*)`/y;

/** Each command is expanded only when it is requested, so that it sees the variables that those before it have set. */
export function* commandsIn(script: string, scope: Scope): Generator<SimpleCommand> {
  const reader = new Reader(script, scope);
  while (!reader.isAtEnd) yield reader.command();
}

/** The words of the first command, for files that are only inspected. What is unknown stays as it is written. */
export function shellWordsIn(line: string, variables: Flags): string[] {
  const doubts = new Doubts();
  const scope: Scope = { variable: (name) => variables[name], args: [], doubts, placeOf: () => "" };
  try {
    return new Reader(line, scope).command().words.map((word) => doubts.asWritten(word));
  } catch (error) {
    if (!(error instanceof NotUnderstood)) throw error;
    return line.split(/\s+/).filter(Boolean);
  }
}

class Reader {
  readonly #script: string;
  readonly #scope: Scope;
  /** An assignment sees those before it in its command. The command's words do not. */
  readonly #assigned = new Map<string, string>();
  #isInAssignment = false;
  #at = 0;
  #place = "";

  constructor(script: string, scope: Scope) {
    this.#script = script;
    this.#scope = scope;
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#script.length;
  }

  command(): SimpleCommand {
    const [assignments, words]: [string[], string[]] = [[], []];
    this.#place = this.#scope.placeOf(this.#at);
    this.#assigned.clear();
    for (;;) {
      this.#take(SPACES);
      const end = this.isAtEnd ? ";" : this.#take(OPERATOR)?.[0];
      if (end !== undefined) return { assignments, words, place: this.#place, end: end === "\n" ? ";" : end };
      if (this.#take(REDIRECTION)) this.#word(false);
      else {
        const [, name, appends] =
          ((words.length === 0 || words[0] === "export") && this.#take(ASSIGNMENT)) || [];
        this.#isInAssignment = name !== undefined && words.length === 0;
        if (name === undefined) words.push(...this.#word(true));
        else {
          const value = ((appends && this.#variable(name)) ?? "") + this.#word(false).join(" ");
          this.#assigned.set(name, value);
          (this.#isInAssignment ? assignments : words).push(`${name}=${value}`);
        }
      }
    }
  }

  #variable(name: string): string | undefined {
    const assigned = this.#isInAssignment ? this.#assigned.get(name) : undefined;
    return assigned ?? this.#scope.variable(name, this.#place);
  }

  /** With `splits`, the value of a variable outside quotes becomes any number of words. */
  #word(splits: boolean): string[] {
    const words: string[] = [];
    let [word, quote]: [string | undefined, string] = [undefined, ""];
    const add = (parts: readonly string[], keepsEmpty: boolean): void => {
      for (const [at, part] of parts.entries()) {
        if (at > 0 && word !== undefined) words.push(word);
        if (at > 0) word = undefined;
        if (keepsEmpty || part !== "") word = (word ?? "") + part;
      }
    };
    const start = this.#at;
    if (this.#script.startsWith('"$@"', start) && this.#scope.args.length <= 1) this.#at += 4;
    while (!this.isAtEnd) {
      const values = quote === "'" ? undefined : this.#expansion(quote);
      if (values !== undefined) {
        const isWhole = quote !== "" || !splits;
        add(isWhole ? values : values.join(" ").split(/[ \t\n]+/), isWhole);
        continue;
      }
      const one = this.#script[this.#at]!;
      if (quote === "" && " \t\n;&|<>()".includes(one)) break;
      this.#at++;
      if (one === "\\" && quote !== "'") {
        const next = this.#script[this.#at++] ?? "";
        if (next !== "\n") add([quote === "" || '$`"\\'.includes(next) ? next : one + next], true);
      } else if (quote === "" ? one === '"' || one === "'" : one === quote) {
        add([""], true);
        quote = quote === "" ? one : "";
      } else if (quote === "" && ((splits && "*{".includes(one)) || (one === "~" && word === undefined)))
        add(
          [this.#scope.doubts.mark(one, this.#place, `the shell may expand ${one}: put it in quotes`)],
          true,
        );
      else add([one], true);
    }
    if (quote !== "") throw new NotUnderstood(this.#place, "a quote is not closed");
    if (this.#at === start && (splits || /[()<]/.test(this.#script[start] ?? "")))
      throw new NotUnderstood(this.#place, `the shell's ${this.#script[start]} is not understood`);
    return word === undefined ? words : [...words, word];
  }

  #expansion(quote: string): readonly string[] | undefined {
    if (quote !== "" && /^\$['"]/.test(this.#script.slice(this.#at, this.#at + 2))) return undefined;
    const found = this.#take(EXPANSION);
    if (found === undefined) return undefined;
    const { args, doubts } = this.#scope;
    const [written, bare, braced, operator, fallback, ...commands] = found;
    const [name, command] = [bare ?? braced, (commands[0] ?? commands[1])?.trim()];
    if (written === "$") throw new NotUnderstood(this.#place, "an expansion of the shell is not understood");
    if (command === "hostname") return [hostname()];
    if (command === "hostname -s") return [hostname().split(".")[0]!];
    if (name === "@") return args.slice(1);
    if (name === undefined || /\W/.test(name))
      return [
        doubts.mark(
          written,
          this.#place,
          `the value of ${name === undefined ? "$(…)" : written} is not known`,
        ),
      ];
    const value = /^\d/.test(name) ? args[Number(name)] : this.#variable(name);
    return [(operator === ":-" ? value || fallback : (value ?? fallback)) ?? ""];
  }

  #take(pattern: RegExp): RegExpExecArray | undefined {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#script) ?? undefined;
    this.#at += found?.[0].length ?? 0;
    return found;
  }
}
