// The flags of one command, and the parser of its arguments. Follows pflag: --flag value, --flag=value, -f value,
// -fvalue, -f=value, and bundled short booleans. Flags may appear anywhere before "--".
import { must } from "../base/assert.ts";
import { goQuoteRune } from "../base/go/quote.ts";
import type { Flag, FlagKind, FlagSpec } from "./flag.ts";
import { makeFlag, setFlag, standsAlone } from "./flag.ts";

/**
 * One occurrence of a flag on the command line. If `value` is undefined, the next argument is the value. `shown` is the
 * flag's name in error messages.
 */
type Mention = { readonly flag: Flag; readonly value: string | undefined; readonly shown: string };

const LONG_FLAG = /^--([^-=][^=]*)(?:=(.*))?$/s;

export class FlagSet {
  readonly #byName = new Map<string, Flag>();
  readonly #byShort = new Map<string, Flag>();
  /** The positional arguments, set by parse(). */
  args: string[] = [];
  /** Number of `args` before "--"; -1 without "--". */
  argsLengthAtDash = -1;

  add(spec: FlagSpec): void {
    this.share(makeFlag(spec));
  }

  /** Adds a flag that is shared with a parent command. An existing flag of the same name takes precedence. */
  share(flag: Flag): void {
    if (this.#byName.has(flag.spec.name)) return;
    this.#byName.set(flag.spec.name, flag);
    if (flag.spec.short !== undefined) this.#byShort.set(flag.spec.short, flag);
  }

  lookup(name: string): Flag | undefined {
    return this.#byName.get(name);
  }

  lookupShort(letter: string): Flag | undefined {
    return this.#byShort.get(letter);
  }

  /** All flags, sorted by name. */
  all(): Flag[] {
    return [...this.#byName.values()].sort((a, b) => (a.spec.name < b.spec.name ? -1 : 1));
  }

  /** Parses the command's arguments. Returns the error message for the first invalid one. */
  parse(args: readonly string[], flagsEndAfter = Number.POSITIVE_INFINITY): string | undefined {
    const queue = [...args];
    while (queue.length > 0) {
      const argument = queue.shift()!;
      if (!argument.startsWith("-") || argument.length === 1 || this.args.length >= flagsEndAfter) {
        this.args.push(argument);
        continue;
      }
      if (argument === "--") {
        this.argsLengthAtDash = this.args.length;
        this.args.push(...queue);
        return undefined;
      }
      for (const mention of argument[1] === "-" ? [this.#long(argument)] : this.#bundle(argument)) {
        if (typeof mention === "string") return mention;
        const value = mention.value ?? queue.shift();
        if (value === undefined) return `flag needs an argument: ${mention.shown}`;
        const error = setFlag(mention.flag, value);
        if (error !== undefined) return error;
      }
    }
    return undefined;
  }

  #long(argument: string): Mention | string {
    const [, name, attached] = LONG_FLAG.exec(argument) ?? [];
    if (name === undefined) return `bad flag syntax: ${argument}`;
    const flag = this.#byName.get(name);
    if (flag === undefined) return `unknown flag: --${name}`;
    return { flag, value: attached ?? (standsAlone(flag) ? "true" : undefined), shown: `--${name}` };
  }

  /**
   * Parses bundled short flags, such as `-abc`: any number of boolean flags, followed by at most one flag with a value.
   */
  *#bundle(argument: string): Generator<Mention | string, void> {
    for (let at = 1; at < argument.length; at++) {
      const flag = this.#byShort.get(argument[at]!);
      const shown = `${goQuoteRune(argument[at]!)} in -${argument.slice(at)}`;
      if (flag === undefined) return yield `unknown shorthand flag: ${shown}`;
      const [, equals, value] = /^(=)?(.+)$/s.exec(argument.slice(at + 1)) ?? [];
      if (equals !== undefined || !standsAlone(flag)) return yield { flag, value, shown };
      yield { flag, value: "true", shown };
    }
  }

  #value(name: string, ...kinds: FlagKind[]): Flag["value"] {
    const flag = must(this.#byName.get(name), `flag --${name} is declared`);
    return must(
      kinds.includes(flag.spec.kind) ? flag.value : undefined,
      `flag --${name} is a ${kinds.join(" or ")}`,
    );
  }

  changed(name: string): boolean {
    return this.#byName.get(name)?.changed ?? false;
  }

  bool(name: string): boolean {
    return this.#value(name, "bool") as boolean;
  }

  string(name: string): string {
    return this.#value(name, "string") as string;
  }

  strings(name: string): readonly string[] {
    return this.#value(name, "stringSlice", "stringArray") as readonly string[];
  }

  /** Returns the value of an integer flag. */
  int(name: string): bigint {
    return this.#value(name, "int", "int32", "int64", "uint", "uint32", "uint64") as bigint;
  }

  /** Returns the value of an integer or float flag as a double, which may round it. */
  number(name: string): number {
    return Number(this.#value(name, "int", "int32", "int64", "uint", "uint32", "uint64", "float64"));
  }

  /** Returns the value of a duration flag in milliseconds. */
  durationMillis(name: string): number {
    return Number(this.#value(name, "duration")) / 1e6;
  }
}
