// Separates what a program says in a log line from what it only repeats: keys, names, paths and other text of its
// clients. Anyone who reaches a port can get text into a log, so a signature must never be matched against a raw line.
import { SIGNATURES } from "../../model/signatures.ts";

/** A string of JSON or of Go's %q. A pasted line may end inside it. */
const QUOTED = /"((?:[^"\\]|\\.)*)("?)/g;
const LABEL_CHARACTERS_MAX = 40;
/**
 * The labels that precede a program's own words in zap, logrus, klog and Go's errors. Any other field may be a
 * client's.
 */
const OWN_LABEL =
  /(?:^|[\s{,("])(?:level|ts|time|logger|caller|msg|message|log|err|error|desc|s|why|reason|output|alarm|problem|cause|containerMessage|(?:Run|Create)ContainerError)"? ?[:=] ?$|\.go:\d{1,9}\] $|error on the server \($/i;
const FIELD_NAME = /^[\w -]{1,60}$/;
const ADDRESS = /^(?:[a-z-]{1,20}:\/\/)?[\w.[\]:-]{1,253}(:23(?:79|80))\b/;
/** Unquoted text that a client controls. Its end is unknown, so the rest of the field is removed with it. */
const UNQUOTED = /(denied the request|is valid for|application protocols|user-agent:|\baccept:).*/s;
const OBJECT_PATH = /\/(?:registry|apis?)\/[^\s"]*/g;
/** The errors in these lines quote unauthenticated input, so only the reason for the refusal is taken from them. */
const REFUSAL =
  /rejected connection|TLS handshake error|failed to parse a JWT|invalid auth(?:entication| token)|Unable to authenticate the request|failed version compatibility check/;
const REFUSAL_REASONS = Object.values(SIGNATURES).flatMap(({ texts, explainsRefusal }) =>
  explainsRefusal ? texts! : [],
);

/** The unwrapped line without the text that clients control. It is for matching; evidence quotes the line itself. */
export function ownText(line: string): string {
  const own = ownWords(line);
  const refusal = REFUSAL.exec(own);
  if (refusal === null) return own;
  const reasons = REFUSAL_REASONS.flatMap(
    (texts) =>
      texts
        .exec(own)?.[0]
        .replace(
          /^(Unable to (?:authenticate the request|connect to the server)).*(?=certificate)/,
          "$1: ",
        ) ?? [],
  );
  return [own.slice(0, refusal.index) + refusal[0], ...reasons].join(": ");
}

function ownWords(text: string): string {
  const words = replaceQuoted(text, (inner, before, after) => {
    if (OWN_LABEL.test(before)) return ownWords(inner);
    if (after === ":" && /[{,] ?$/.test(before) && FIELD_NAME.test(inner)) return inner;
    return ADDRESS.exec(inner)?.[1] ?? "";
  });
  return words.replace(OBJECT_PATH, "/").replace(UNQUOTED, "$1");
}

/** The line about a slow request, with keys that still show their prefix but cannot be mistaken for a size or a step. */
export function withPlainKeys(line: string): string {
  const plain = (key: string): string => key.replace(/[^\w/.-]/g, "_");
  return replaceQuoted(line, (inner, before) => {
    if (/(?:key|range_end|name|role|user):$/.test(before)) return plain(inner);
    // etcd's traces do not quote keys. The server's own fields follow them.
    const [head] = /^\{(?:range_begin|key):/.exec(inner) ?? [];
    if (head === undefined) return withPlainKeys(inner);
    const end = inner.lastIndexOf(head === "{key:" ? "; req_size:" : "; response_count:");
    return head + plain(inner.slice(head.length).split(";")[0]!) + (end < 0 ? ";" : inner.slice(end));
  });
}

/** `replace` gets each quoted text with one level of escapes removed. */
function replaceQuoted(
  text: string,
  replace: (inner: string, before: string, after: string) => string,
): string {
  return text.replace(QUOTED, (all: string, inner: string, end: string, at: number) => {
    const before = text.slice(Math.max(0, at - LABEL_CHARACTERS_MAX), at);
    const replaced = replace(inner.replace(/\\(["\\])/g, "$1"), before, text.charAt(at + all.length));
    return `"${replaced.replace(/["\\]/g, "\\$&")}${end}`;
  });
}
