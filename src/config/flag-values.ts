// The typed values of all flags, whether they came from the command line, the environment or the file.
import { AssertionError, must, unreachable } from "../base/assert.ts";
import { parseDuration } from "../base/go/duration.ts";
import { goQuote } from "../base/go/quote.ts";
import { type Parsed, parseBool, parsed, parseInteger, strconvError, unparsed } from "../base/go/values.ts";
import { byteOrder } from "../node/metrics/format.ts";
import { type EndpointUrl, parseUrls, withoutDuplicates } from "../node/net/urls.ts";
import { FeatureGates } from "./feature-gates.ts";
import { FLAG_BY_NAME, FLAGS, type FlagDefinition, type FlagName } from "./flag-table.ts";

type FlagValue = string | boolean | number | readonly string[] | readonly EndpointUrl[] | FeatureGates;

const UINT64_MAX = 2n ** 64n - 1n;
const INT64_MIN = -(2n ** 63n);
const INT64_MAX = 2n ** 63n - 1n;

export class FlagValues {
  readonly #values = new Map<FlagName, FlagValue>();
  /** Names of the flags that were set explicitly. All other flags have their default values. */
  readonly set = new Set<FlagName>();

  constructor() {
    for (const flag of FLAGS)
      this.#values.set(flag.name, must(parseDefault(flag), `${flag.name} has a valid default`));
  }

  /** Parses and stores the text of a flag. Returns Go's error message, or undefined on success. */
  parse(name: FlagName, text: string): string | undefined {
    const flag = must(FLAG_BY_NAME.get(name), `${name} is a flag`);
    const value = parseKind(flag, text, this.#values.get(name));
    if (!value.ok) return value.error;
    this.put(name, value.value);
    return undefined;
  }

  /** Stores a value that already has the flag's type. */
  put(name: FlagName, value: FlagValue): void {
    this.#values.set(name, value);
    this.set.add(name);
  }

  /** Replaces all values with those of `other`. */
  replaceWith(other: FlagValues): void {
    for (const [name, value] of other.#values) this.#values.set(name, value);
    this.set.clear();
    for (const name of other.set) this.set.add(name);
  }

  text(name: FlagName): string {
    const value = this.#get(name);
    return typeof value === "string" ? value : wrongKind(name);
  }

  bool(name: FlagName): boolean {
    const value = this.#get(name);
    return typeof value === "boolean" ? value : wrongKind(name);
  }

  number(name: FlagName): number {
    const value = this.#get(name);
    return typeof value === "number" ? value : wrongKind(name);
  }

  /** In milliseconds. Durations are stored in nanoseconds, as in Go. */
  millis(name: FlagName): number {
    return this.number(name) / 1e6;
  }

  texts(name: FlagName): readonly string[] {
    const value = this.#get(name);
    return Array.isArray(value)
      ? value.filter((one): one is string => typeof one === "string")
      : wrongKind(name);
  }

  urls(name: FlagName): readonly EndpointUrl[] {
    const value = this.#get(name);
    if (!Array.isArray(value)) return wrongKind(name);
    return value.filter((one): one is EndpointUrl => typeof one === "object");
  }

  gates(): FeatureGates {
    const value = this.#get("feature-gates");
    return value instanceof FeatureGates ? value : wrongKind("feature-gates");
  }

  #get(name: FlagName): FlagValue {
    return must(this.#values.get(name), `${name} is a flag`);
  }
}

function wrongKind(name: FlagName): never {
  throw new AssertionError(`the flag ${name} was read with a type other than its declared type`);
}

function parseDefault(flag: FlagDefinition): FlagValue | undefined {
  if (flag.default === "" && flag.kind !== "string") return flag.kind === "gates" ? new FeatureGates() : [];
  const value = parseKind(flag, flag.default, undefined);
  return value.ok ? value.value : undefined;
}

function parseKind(flag: FlagDefinition, text: string, before: FlagValue | undefined): Parsed<FlagValue> {
  switch (flag.kind) {
    case "string":
      return parsed(text);
    case "bool": {
      const value = parseBool(text);
      return value === undefined ? unparsed("parse error") : parsed(value);
    }
    case "uint":
    case "uint64":
      return parseCount(text, 0n, UINT64_MAX);
    case "uint32":
      return parseUint32(text);
    case "int":
    case "int64":
      return parseCount(text, INT64_MIN, INT64_MAX);
    case "duration": {
      const value = parseDuration(text);
      return value.ok ? parsed(Number(value.value)) : unparsed("parse error");
    }
    case "urls":
      return parseUrlFlag(text, before);
    case "origins":
      return parseOrigins(text);
    case "strings":
      return parsed(text.split(","));
    case "unique-strings":
      return parsed([...new Set(text.split(","))].sort(byteOrder));
    case "choice":
      return flag.choices.includes(text) ? parsed(text) : unparsed("invalid value");
    case "v2-stages": {
      const wrong = text.split(",").find((stage) => !flag.choices.includes(stage));
      return wrong === undefined ? parsed(text) : unparsed(`invalid value ${goQuote(wrong)}`);
    }
    case "gates":
      return (before instanceof FeatureGates ? before : new FeatureGates()).with(text);
    default:
      return unreachable(flag.kind);
  }
}

/**
 * Parses a 64-bit count. Above 2^53 the result is the nearest double, which still compares correctly with
 * real counts.
 */
function parseCount(text: string, min: bigint, max: bigint): Parsed<number> {
  const value = parseInteger(text, min, max);
  if (value.ok) return parsed(Number(value.value));
  return unparsed(value.error === "invalid syntax" ? "parse error" : value.error);
}

/** etcd's uint32 flag returns strconv's error message, not that of the flag package. */
function parseUint32(text: string): Parsed<number> {
  const value = parseInteger(text, 0n, 2n ** 32n - 1n);
  if (value.ok) return parsed(Number(value.value));
  return unparsed(strconvError("ParseUint", text, value.error));
}

/** As in etcd, an empty string keeps the previous URLs and only marks the flag as set. */
function parseUrlFlag(text: string, before: FlagValue | undefined): Parsed<FlagValue> {
  if (text === "") return parsed(before ?? []);
  const urls = parseUrls(text.split(","));
  return urls.ok ? parsed(withoutDuplicates(urls.value)) : urls;
}

/** Parses --cors: `*`, or URLs, which are stored as text. */
export function parseOrigins(text: string): Parsed<readonly string[]> {
  if (text === "*") return parsed(["*"]);
  const urls = parseUrls(text.split(","));
  return urls.ok ? parsed(withoutDuplicates(urls.value).map((url) => url.text)) : urls;
}
