// Removes secrets from an observation: passwords, tokens and private keys in flags, log lines, URLs and error
// texts. The collectors read many sources that may quote one, so everything passes through here.
import { hideInText, hidePassword } from "../../../node/process/hidden-passwords.ts";

const MARK = "…";

/** Names of flags and fields whose whole value is a secret. */
const SECRET_NAME = /password|secret$|discovery-token|journal-url|^token$/i;
/** Names whose value may begin with `user:password`, with or without a scheme. */
const URL_NAME = /(url|endpoint|server|proxy|discovery.user)$/i;

const PATTERNS: readonly (readonly [pattern: RegExp, replacement: string])[] = [
  [/-----BEGIN [A-Z ]*PRIVATE KEY-----[\s\S]*?(?:-----END [A-Z ]*PRIVATE KEY-----|$)/g, MARK],
  // The user part of a URL, also if its password has an unescaped @ or /.
  [/\/\/[^/:\s"[]*:(?!\d+[/,])(?:(?!\/\/)[^\s"])*@/g, `//${MARK}@`],
  [/\/\/[^/\s"']+@/g, `//${MARK}@`],
  // The same without a scheme. An image with a tag and a digest looks similar.
  [/((?:^| )[\w.-]+:)(?!\/\/|\d+[/,])[^\s"]+@(?!sha256:)/g, `$1${MARK}@`],
  [/(journal[-_]url=)[^\s"]+/gi, `$1${MARK}`],
  [/([-_]user=[^\s:=]*:)[^\s"]+/gi, `$1${MARK}`],
  [/(invalid port \\?":)[^"\\]+/g, `$1${MARK}`],
  // JSON web tokens, and the value of an Authorization header.
  [/\beyJ(?:(?!-eyJ)[\w-])*?\.[\w-]+(\.[\w-]*)?/g, MARK],
  [/\b(Bearer|Basic) [\w+/=.~-]{8,}/g, `$1 ${MARK}`],
  [
    /((?:password|passwd|_pass|_pwd|api_?key|secret|token)[\\"']*\s*[=:]\s*[\\"']*)(?!no such file|permission denied)[^\\"'\s,;&]+/gi,
    `$1${MARK}`,
  ],
];

/** Returns a copy without secrets. `value` consists of plain JSON data. */
export function withoutSecrets<T>(value: T): T {
  return cleaned(value, "") as T;
}

function cleaned(value: unknown, name: string): unknown {
  if (typeof value === "string")
    return SECRET_NAME.test(name) && value !== ""
      ? MARK
      : cleanText(URL_NAME.test(name) ? hidePassword(value, name) : hideInText(value));
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map((one) => cleaned(one, name));
  return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, cleaned(one, key)]));
}

function cleanText(text: string): string {
  return PATTERNS.reduce((rest, [pattern, replacement]) => rest.replace(pattern, replacement), text);
}
