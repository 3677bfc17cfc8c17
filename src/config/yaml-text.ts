// Parses the YAML of a configuration file as sigs.k8s.io/yaml does for etcd: YAML 1.1, with Go's error messages. Does
// not interpret the keys.
import { createRequire } from "node:module";
import type * as Yaml from "yaml";
import { errorText } from "../base/error-text.ts";

/** Limits aliases of aliases, which could expand without bound. */
const ALIASES_MAX = 100;

/**
 * YAML 1.1 as Go's library reads it: `yes` and `on` are true, but there are no dates and no base-60 numbers.
 */
const OPTIONS = {
  version: "1.1",
  uniqueKeys: false,
  intAsBigInt: true,
  strict: false,
  logLevel: "silent",
  customTags: (tags: Yaml.Tags): Yaml.Tags =>
    tags.filter(
      (tag) => typeof tag === "string" || (!tag.tag.endsWith(":timestamp") && tag.format !== "TIME"),
    ),
} as const;

export type YamlText = { readonly content: unknown } | { readonly problem: string };

export function readYaml(text: string): YamlText {
  const unreadable = characterProblem(text);
  if (unreadable !== undefined) return wrong(`yaml: ${unreadable}`);
  const yaml = loadYaml();
  const document = yaml.parseDocument(text, OPTIONS);
  const first = document.errors.find((error) => error.code !== "MULTIPLE_DOCS");
  if (first !== undefined) return wrong(`yaml: ${syntaxProblem(first, text)}`);
  const unsupported = nodeProblem(yaml, document);
  if (unsupported !== undefined) return wrong(unsupported);
  try {
    return { content: document.toJS({ mapAsMap: false, maxAliasCount: ALIASES_MAX }) };
  } catch (error) {
    const words = errorText(error);
    const anchor = /^Unresolved alias .*: (.*)/.exec(words)?.[1];
    return wrong(`yaml: ${anchor === undefined ? words : `unknown anchor '${anchor}' referenced`}`);
  }
}

/** Loads the YAML library on demand, because loading it takes longer than starting a member. */
function loadYaml(): typeof Yaml {
  return createRequire(import.meta.url)("yaml");
}

function wrong(what: string): YamlText {
  return { problem: `error converting YAML to JSON: ${what}` };
}

function characterProblem(text: string): string | undefined {
  // Node replaces bytes that are not valid UTF-8 with this character.
  if (text.includes("\ufffd")) return "invalid leading UTF-8 octet";
  // biome-ignore lint/suspicious/noControlCharactersInRegex: exactly these are what YAML refuses
  return /[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(text) ? "control characters are not allowed" : undefined;
}

/** Go's YAML library numbers lines from 1 in scanner errors (and omits "line 1"), but from 0 in parser errors. */
function syntaxProblem({ code, message, linePos }: Yaml.YAMLParseError, text: string): string {
  const at = linePos?.[0].line ?? 1;
  const scanner = (line: number, words: string): string => `${line > 1 ? `line ${line}: ` : ""}${words}`;
  if (code === "TAB_AS_INDENT") return scanner(at, "found a tab character that violates indentation");
  if (code === "BLOCK_AS_IMPLICIT_KEY") {
    // The value spans several lines. Go reports the line that contains the colon.
    const inner = text.split("\n")[at - 1]!.slice((linePos?.[0].col ?? 1) - 1);
    return scanner(/:(\s|$)/.test(inner) ? at : at + 1, "mapping values are not allowed in this context");
  }
  if (/^Missing closing ['"]quote/.test(message)) return scanner(at, "found unexpected end of stream");
  const end = /end with a ([\]}])/.exec(message)?.[1];
  if (end !== undefined) return `line ${Math.max(1, at - 1)}: did not find expected ',' or '${end}'`;
  return `line ${at}: ${message.split("\n")[0]!.replace(/ at line \d+, column \d+:?$/, "")}`;
}

/** Returns the tag that YAML infers for a plain scalar. */
function kindOf(yaml: typeof Yaml, source: string): string {
  const value: unknown = yaml.parse(source, OPTIONS);
  if (typeof value === "string") return "str";
  if (value === null) return "null";
  return typeof value === "boolean" ? "bool" : typeof value === "bigint" ? "int" : "float";
}

/** Finds keys and numbers that are valid in YAML but not in JSON. */
function nodeProblem(yaml: typeof Yaml, document: Yaml.Document): string | undefined {
  let problem: string | undefined;
  const found = (words: string): symbol => {
    problem = words;
    return yaml.visit.BREAK;
  };
  yaml.visit(document, {
    Pair(_, { key, value }) {
      if (yaml.isScalar(key) && key.value === null)
        return found(`unsupported map key of type: %!s(<nil>), key: <nil>, value: ${JSON.stringify(value)}`);
      if (!yaml.isCollection(key)) return undefined;
      const items = JSON.stringify(key).slice(1, -1);
      const type = yaml.isSeq(key) ? "[]interface {}" : "map[interface {}]interface {}";
      return found(`yaml: invalid map key: ${type}{${items}}`);
    },
    Scalar(_, { value, tag, source }) {
      const wanted =
        typeof value === "string" ? /^tag:yaml\.org,2002:(bool|int)$/.exec(tag ?? "")?.[1] : undefined;
      if (wanted !== undefined && source !== undefined)
        return found(`yaml: cannot decode !!${kindOf(yaml, source)} \`${source}\` as a !!${wanted}`);
      if (typeof value !== "number" || Number.isFinite(value)) return undefined;
      const shown = Number.isNaN(value) ? "NaN" : value > 0 ? "+Inf" : "-Inf";
      return found(`json: unsupported value: ${shown}`);
    },
  });
  return problem;
}
