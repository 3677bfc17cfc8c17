// Parses the command line like Go's flag package: one or two dashes, `-flag=value` or `-flag value`, booleans without a
// value. The first argument without a dash ends the flags. Error messages are those of Go and etcd.

import { must } from "../base/assert.ts";
import { goQuote } from "../base/go/quote.ts";
import { hidePassword } from "../node/process/hidden-passwords.ts";
import { experimentalFlag } from "./experimental-flags.ts";
import { FLAG_BY_NAME, IGNORED_FLAGS } from "./flag-table.ts";
import type { FlagValues } from "./flag-values.ts";

export type CommandLine =
  | { readonly kind: "parsed"; readonly rest: readonly string[] }
  | { readonly kind: "help" }
  | { readonly kind: "wrong"; readonly message: string; readonly unknownFlag?: string };

/** Stores each flag in `values`, except --experimental-* flags, which go to `experimental` as typed. */
export function readCommandLine(
  args: readonly string[],
  values: FlagValues,
  experimental: Map<string, string>,
): CommandLine {
  let at = 0;
  while (at < args.length) {
    const arg = args[at]!;
    if (arg.length < 2 || !arg.startsWith("-")) break;
    at++;
    if (arg === "--") break;
    const name = arg.startsWith("--") ? arg.slice(2) : arg.slice(1);
    if (name === "" || name.startsWith("-") || name.startsWith("=")) return wrong(`bad flag syntax: ${arg}`);
    const flag = splitFlag(name);
    const kind = flagKind(flag.name);
    if (kind === undefined) {
      if (flag.name === "help" || flag.name === "h") return { kind: "help" };
      return {
        kind: "wrong",
        message: `flag provided but not defined: -${flag.name}`,
        unknownFlag: flag.name,
      };
    }
    let value = flag.value;
    if (value === undefined && kind === "switch") value = "true";
    if (value === undefined && at < args.length) value = args[at++];
    if (value === undefined) return wrong(`flag needs an argument: -${flag.name}`);
    const message = setFlag(flag.name, value, kind, values, experimental);
    if (message !== undefined) return wrong(message);
  }
  return { kind: "parsed", rest: args.slice(at) };
}

function wrong(message: string): CommandLine {
  return { kind: "wrong", message };
}

function splitFlag(text: string): { name: string; value: string | undefined } {
  const at = text.indexOf("=");
  return at < 0 ? { name: text, value: undefined } : { name: text.slice(0, at), value: text.slice(at + 1) };
}

/** Returns "switch" if the flag can be given without a value, and undefined if there is no such flag. */
function flagKind(name: string): "switch" | "value" | undefined {
  if (IGNORED_FLAGS.includes(name)) return "switch";
  const old = experimentalFlag(name);
  if (old?.gate !== undefined) return "switch";
  const flag = FLAG_BY_NAME.get(old?.flag ?? name);
  if (flag === undefined) return undefined;
  return flag.kind === "bool" ? "switch" : "value";
}

/** Returns Go's error message with the flag's name, or undefined on success. */
function setFlag(
  name: string,
  value: string,
  kind: "switch" | "value",
  values: FlagValues,
  experimental: Map<string, string>,
): string | undefined {
  const problem = storeFlag(name, value, values, experimental);
  if (problem === undefined) return undefined;
  if (kind === "switch") return `invalid boolean value ${goQuote(value)} for -${name}: ${problem}`;
  return `invalid value ${goQuote(value)} for flag -${name}: ${problem}`;
}

/** Returns Go's error message without the flag's name, or undefined on success. Each caller adds its own prefix. */
export function storeFlag(
  name: string,
  value: string,
  values: FlagValues,
  experimental: Map<string, string>,
): string | undefined {
  if (IGNORED_FLAGS.includes(name)) return undefined;
  const old = experimentalFlag(name);
  const problem =
    old === undefined
      ? values.parse(must(FLAG_BY_NAME.get(name), `${name} is a flag`).name, value)
      : old.check(value);
  if (old !== undefined && problem === undefined) experimental.set(name, value);
  // Go's messages quote parts of the value, in which a password can no longer be recognized.
  return problem === undefined || hidePassword(value) === value ? problem : "parse error";
}
