// Reduces what a program has printed, or a user has pasted, to its error. kubectl and the API server quote whole objects
// in some errors, and none of their contents may remain.
import { stripVTControlCharacters } from "node:util";
import { withoutSecrets } from "../../model/secrets.ts";

const ERROR_CHARACTERS_MAX = 4000;
/** Clients log the same failure for each retry. */
const LOG_LINES_MAX = 3;
/** To remove a shorter value, such as "true", would destroy the words of the error. */
const SECRET_CHARACTERS_MIN = 6;

const DUMPS: readonly (readonly [pattern: RegExp, replacement: string])[] = [
  // A template's input, and the difference between two versions of a Pod.
  [/(?:Printing more information for debugging|\n@@ |\n\s{1,4}&?core\.\w{1,40}\{).*/s, ""],
  [
    /error when (?:applying patch|creating patch with|\w{1,12} \w{1,12} configuration from):\s.*?(?:\sfor: (?="[^,}])|$)/gs,
    "",
  ],
  [/(error executing (?:template|jsonpath)) .*/s, "$1 …"],
  [/(error found in #).*/g, "$1…"],
  [/(unable to parse )"(?:[^"\\]|\\.)*"?/g, '$1"…"'],
  [/(--(?:[a-z-]{0,12}(?:token|password)|user|from-literal|patch|env|set)[ =]).*/g, "$1…"],
];
/** client-go quotes the body of a response that is not a Status. The API server's own error message is kept. */
const QUOTED_BODY = /(?<=an error on the server \(\\?")(?!Internal Server Error: ).*/g;
/** The phrases in such a body that identify the program that has responded. */
const KNOWN_PHRASES =
  /50[0234] [A-Z][a-z]{2,8} [A-Z][a-z]{2,10}|Bad Gateway|no healthy upstream|upstream connect error|\[-\][\w/-]{1,80} failed/g;
const LOG_FIELDS = ["level", "msg", "target", "environment-variable", "err", "error"];
const KLOG = /^[IWEF]\d{4} /;
/** The first line of a warning, a pasted command, a request trace or an object. */
const NOISE =
  /^(?:Warning: (?!version difference)|\S{0,80}[$#] |(?:sudo )?(?:kubectl (?:patch|set|exec) |etcdctl (?:put|user|-))|I\d{4} (?!.* err=)|[\da-f]{8} {2}|(?:apiVersion|kind|items|metadata|data|stringData|binaryData|spec|status|type):|[{}]$)/;

/** Returns "" if `output` has no error. `secrets` are removed wherever they appear. */
export function errorIn(output: string, secrets: readonly string[] = []): string {
  let text = stripVTControlCharacters(output).replaceAll("\r", "");
  for (const [pattern, replacement] of DUMPS) text = text.replace(pattern, replacement);
  text = text.replace(QUOTED_BODY, (body) => {
    const phrases = body.match(KNOWN_PHRASES) ?? (body.startsWith("<") ? ["<html>"] : []);
    return `${[...new Set(phrases), "…"].join(" ")}")`;
  });
  for (const secret of secrets)
    if (secret.length >= SECRET_CHARACTERS_MIN) text = text.replaceAll(secret, "…");
  const lines = new Set<string>();
  const logged: string[] = [];
  let noiseIndent = Number.POSITIVE_INFINITY;
  for (const whole of text.split("\n")) {
    const line = whole.trim();
    const indent = whole.search(/[^\s-]/);
    if (line === "" || indent > noiseIndent) continue;
    noiseIndent = NOISE.test(line) ? indent : Number.POSITIVE_INFINITY;
    if (noiseIndent === indent) continue;
    if (line.startsWith('{"')) logged.push(errorFields(line) ?? "");
    else if (KLOG.test(line)) logged.push(withoutValues(line));
    else lines.add(withoutValues(line));
  }
  // The log often has the cause of a timeout, which the error itself omits.
  const kept = [...lines, ...logged.filter(Boolean).slice(-LOG_LINES_MAX)].join("\n");
  return withoutSecrets(kept.replace(/(?!\n)\p{Cc}/gu, " ")).slice(0, ERROR_CHARACTERS_MAX);
}

/** Reads a line of a JSON log, or a Status. */
function errorFields(line: string): string | undefined {
  try {
    const entry = JSON.parse(line);
    if (entry.kind === "Status") return withoutValues(entry.message);
    if (!(entry.error || entry.err || entry.level === "fatal" || entry.level === "error")) return undefined;
    const names = LOG_FIELDS.filter((name) => typeof entry[name] === "string");
    return JSON.stringify(Object.fromEntries(names.map((name) => [name, withoutValues(entry[name])])));
  } catch {
    return undefined; // A line that is not valid JSON may be the beginning of a response body.
  }
}

/** Removes everything up to the last bracket, because the values of an object can contain brackets too. */
function withoutValues(whole: string): string {
  const line = whole.replace(
    /((?:Invalid|Unsupported|Duplicate) value: )(?:"(?:[^"\\]|\\.)*"?|\\".*|\[.*)/g,
    '$1"…"',
  );
  const start = line.search(/\{\\{0,3}"|map\[|(?<=[\w&])\{/);
  if (start < 0) return line;
  const end = Math.max(line.lastIndexOf("}"), line.lastIndexOf("]"));
  const rest = line.slice(end + 1);
  return `${line.slice(0, start)}…${end > start && /^["')]{0,2}[: ]/.test(rest) ? rest : ""}`;
}
