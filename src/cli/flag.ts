// One command-line flag as in Go's pflag: its kind, how its text is parsed, and how the usage text shows its default.
// Error messages are those of Go, because scripts match them.
import { formatDuration, parseDuration } from "../base/go/duration.ts";
import { goQuote } from "../base/go/quote.ts";
import { parseBool, parseInteger, strconvError } from "../base/go/values.ts";

export type FlagKind =
  | "bool"
  | "string"
  | "int"
  | "int32"
  | "int64"
  | "uint"
  | "uint32"
  | "uint64"
  | "float64"
  | "duration"
  | "stringSlice"
  | "stringArray";

/** Integers and durations (in nanoseconds) are bigints, because an int64 does not fit into a double. */
export type FlagValue = boolean | string | number | bigint | readonly string[];

/** Values that shells complete, each with an optional `<TAB>description`. A function loads them on demand. */
export type Choices = readonly string[] | (() => Promise<readonly string[]>);

export type FlagSpec = {
  readonly name: string;
  readonly kind: FlagKind;
  readonly usage: string;
  readonly short?: string;
  /** The default; durations in nanoseconds. Absent for the zero value of the kind. */
  readonly value?: FlagValue;
  readonly choices?: Choices;
  readonly required?: boolean;
  readonly hidden?: boolean;
};

/** A flag with its current value. `changed` is true if the command line or an environment variable has set it. */
export type Flag = {
  readonly spec: FlagSpec;
  readonly initial: FlagValue;
  value: FlagValue;
  changed: boolean;
};

type Read = { readonly value: FlagValue } | { readonly error: string };

const ZERO: Record<FlagKind, FlagValue> = {
  bool: false,
  string: "",
  int: 0n,
  int32: 0n,
  int64: 0n,
  uint: 0n,
  uint32: 0n,
  uint64: 0n,
  float64: 0,
  duration: 0n,
  stringSlice: [],
  stringArray: [],
};

export function makeFlag(spec: FlagSpec): Flag {
  const initial = spec.value ?? ZERO[spec.kind];
  return { spec, initial, value: initial, changed: false };
}

/** True for flags that need no value: `--flag` means `--flag=true`. */
export function standsAlone(flag: Flag): boolean {
  return flag.spec.kind === "bool";
}

function readInteger(text: string, call: string, low: bigint, high: bigint): Read {
  const parsed = parseInteger(text, low, high);
  return parsed.ok ? parsed : { error: strconvError(call, text, parsed.error) };
}

function signed(text: string, bits: bigint): Read {
  return readInteger(text, "ParseInt", -(1n << (bits - 1n)), (1n << (bits - 1n)) - 1n);
}

function unsigned(text: string, bits: bigint): Read {
  return readInteger(text, "ParseUint", 0n, (1n << bits) - 1n);
}

function readBool(text: string): Read {
  const value = parseBool(text);
  if (value !== undefined) return { value };
  return { error: strconvError("ParseBool", text) };
}

function readFloat(text: string): Read {
  if (!/^[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?$/.test(text)) {
    return { error: strconvError("ParseFloat", text) };
  }
  return { value: Number(text) };
}

/** Splits a comma-separated list like Go's encoding/csv: a field in double quotes may contain commas. */
function readCsv(text: string): string[] {
  if (text === "") return [];
  const fields: string[] = [];
  let field = "";
  let quoted = false;
  for (let i = 0; i < text.length; i++) {
    const c = text[i]!;
    if (quoted && c === '"' && text[i + 1] === '"') {
      field += c;
      i++;
    } else if (c === '"' && (quoted || field === "")) quoted = !quoted;
    else if (c === "," && !quoted) {
      fields.push(field);
      field = "";
    } else field += c;
  }
  fields.push(field);
  return fields;
}

/** Appends values to a list flag. The flag's first occurrence replaces the default instead. */
function appended(flag: Flag, more: readonly string[]): Read {
  return { value: flag.changed ? [...(flag.value as readonly string[]), ...more] : [...more] };
}

function readText(flag: Flag, text: string): Read {
  switch (flag.spec.kind) {
    case "bool":
      return readBool(text);
    case "string":
      return { value: text };
    case "int":
    case "int64":
      return signed(text, 64n);
    case "int32":
      return signed(text, 32n);
    case "uint":
    case "uint64":
      return unsigned(text, 64n);
    case "uint32":
      return unsigned(text, 32n);
    case "float64":
      return readFloat(text);
    case "duration":
      return parseDuration(text);
    case "stringSlice":
      return appended(flag, readCsv(text));
    case "stringArray":
      return appended(flag, [text]);
  }
}

/** Sets the flag from text. Returns pflag's error message if the text is invalid. */
export function setFlag(flag: Flag, text: string): string | undefined {
  const read = readText(flag, text);
  if ("error" in read) {
    const { short, name } = flag.spec;
    const shown = short === undefined ? `--${name}` : `-${short}, --${name}`;
    return `invalid argument ${goQuote(text)} for ${goQuote(shown)} flag: ${read.error}`;
  }
  flag.value = read.value;
  flag.changed = true;
  return undefined;
}

const TYPE_NAME: Record<FlagKind, string> = {
  bool: "",
  string: "string",
  int: "int",
  int32: "int32",
  int64: "int",
  uint: "uint",
  uint32: "uint32",
  uint64: "uint",
  float64: "float",
  duration: "duration",
  stringSlice: "strings",
  stringArray: "stringArray",
};

/**
 * Returns the placeholder for the flag's value, and the usage text with back quotes removed. If the usage text has a
 * back-quoted word, that word is the placeholder.
 */
export function placeholder(spec: FlagSpec): { name: string; usage: string } {
  const quoted = /`([^`]*)`/.exec(spec.usage);
  if (quoted === null) return { name: TYPE_NAME[spec.kind], usage: spec.usage };
  return { name: quoted[1]!, usage: spec.usage.replace(quoted[0], quoted[1]!) };
}

export function shownDefault(flag: Flag): string {
  const value = flag.initial;
  if (flag.spec.kind === "duration")
    return value === 0n ? "" : ` (default ${formatDuration(value as bigint)})`;
  if (typeof value === "string") return value === "" ? "" : ` (default ${goQuote(value)})`;
  if (typeof value === "object") return value.length === 0 ? "" : ` (default [${value.join(",")}])`;
  return value === false || value === 0n || value === 0 ? "" : ` (default ${String(value)})`;
}

/** The flags that a usage text lists, sorted by name. */
export function listedFlags(flags: readonly Flag[]): Flag[] {
  return flags
    .filter(({ spec }) => spec.hidden !== true)
    .sort((a, b) => (a.spec.name < b.spec.name ? -1 : 1));
}

/** pflag's FlagUsages: one line per flag, with the usages aligned in one column. */
export function flagUsages(flags: readonly Flag[]): string {
  const lines: { head: string; tail: string }[] = [];
  let longest = 0;
  for (const flag of flags) {
    const { spec } = flag;
    const { name, usage } = placeholder(spec);
    const start = spec.short === undefined ? `      --${spec.name}` : `  -${spec.short}, --${spec.name}`;
    const head = name === "" ? start : `${start} ${name}`;
    longest = Math.max(longest, head.length);
    lines.push({ head, tail: usage + shownDefault(flag) });
  }
  const indent = `\n${" ".repeat(longest + 3)}`;
  return lines
    .map(({ head, tail }) => `${head.padEnd(longest)}   ${tail.replaceAll("\n", indent)}\n`)
    .join("");
}
