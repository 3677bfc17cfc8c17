// Masks passwords in arguments and variables before they are logged or shown. A URL may be malformed, so ambiguous text
// is masked too. The result is never longer than the input, because a process title cannot grow.
import { goQuote } from "../../base/go/quote.ts";
import { isWellFormedUrl } from "../postgres/url.ts";

const MARK = "*";
/** What may precede the user of a URL: the name of a flag or variable, and a scheme, even a mistyped one. */
const URL_START = /^(?:[\w-]+=)?(?:["' ]*\w+(?::\/\/|\/\/))?/;
/** A user and a password. A port does not match, because a later path or member name may contain an @. */
const LOGIN = /^[^:/=[]+:(?!\d+[,/]).*@/s;
/** A password parameter. Any name with a percent-encoded letter may be one. */
const PARAMETER = /(?:password|passwd|pwd|%[0-7][\da-f][a-z]*)\s*=(?=.)/is;

/**
 * Masks one argument or variable. `name` is the flag or variable whose value is `text`. Omit it if `text` begins with
 * the name.
 */
export function hidePassword(text: string, name = ""): string {
  const whole = name === "" ? text : `${name}=${text}`;
  const hidden = whole
    .replace(/^([\w-]*(?:password|jwt[-_]token)=).+/is, `$1${MARK}`)
    .replace(/^([\w-]+[-_]user=[^:]*:).+/is, `$1${MARK}`);
  return hideInUrl(hidden).slice(whole.length - text.length);
}

export function hidePasswords(args: readonly string[]): string[] {
  const hidden = args.map((arg, at) =>
    hidePassword(arg, /^-[\w-]+$/.exec(arg.startsWith("--") ? "" : (args[at - 1] ?? ""))?.[0]),
  );
  // The shell splits an unquoted URL at each space of its password.
  let start: number | undefined;
  for (const [at, arg] of args.entries()) {
    if (arg === "" || arg.startsWith("--")) start = undefined;
    if (start !== undefined && arg.includes("@")) hidden.fill(MARK, start + 1, at + 1);
    else if (hidden[at] !== arg && arg.includes("://")) start = at;
  }
  return hidden;
}

/** Masks the passwords of `args` wherever an error message quotes an argument, or the name or value of a flag. */
export function hideInMessage(message: string, args: readonly string[]): string {
  let result = message;
  for (const [at, hidden] of hidePasswords(args).entries()) {
    if (hidden === args[at]) continue;
    for (const omitted of [/^-*/, /^-[\w-]+=/, /^-+|=.*/gs]) {
      const [part, shown] = [args[at]!.replace(omitted, ""), hidden.replace(omitted, "")];
      result = result.replaceAll(goQuote(part), () => goQuote(shown));
      // A bare password may be an ordinary word of the message, and masking that word would reveal it.
      if (/[:=@]/.test(part)) result = result.replaceAll(part, () => shown);
    }
  }
  return result;
}

/** Masks the password of a database URL in running text, such as a log line, where the end of the URL is unknown. */
export function hideInText(text: string): string {
  return text.replace(/(?<=postgres(?:ql)?:\/\/).+/is, hideLogin);
}

function hideInUrl(text: string): string {
  const database = /(?<=journal[-_]url[= ]).|postgres(?:ql)?:\//is.exec(text);
  if (database !== null) {
    // In a malformed URL, any part may be the password.
    const [before, url] = [text.slice(0, database.index), text.slice(database.index)];
    return (
      hideInUrl(before) +
      (isWellFormedUrl(url) ? hideInText(url) : url.replace(/^(\w+:\/\/)?.+/s, `$1${MARK}`))
    );
  }
  const start = URL_START.exec(text)![0];
  const rest = text.slice(start.length);
  return LOGIN.test(rest) || PARAMETER.test(rest) ? start + hideLogin(rest) : text;
}

/** Hides the text from the first colon to the last @, and everything after a password parameter. */
function hideLogin(rest: string): string {
  const parameter = PARAMETER.exec(rest);
  const end = parameter === null ? rest.length : parameter.index + parameter[0].length;
  const [from, to] = [rest.indexOf(":") + 1, rest.lastIndexOf("@")];
  const tail = parameter === null ? "" : MARK;
  if (from === 0 || from >= Math.min(to, end)) return rest.slice(0, end) + tail;
  return rest.slice(0, from) + MARK + (to < end ? rest.slice(to, end) + tail : "");
}
