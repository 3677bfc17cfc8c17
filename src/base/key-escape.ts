// Keys as printable ASCII that can be turned back into the same bytes. A backslash is doubled, and every byte that is
// not printable becomes \xNN. The loops avoid a callback for each byte, because a key can have more than a megabyte.
import { latin1FromBytes, utf8ToBytes } from "./bytes.ts";
import { goQuoteBytes } from "./go/quote.ts";

const BACKSLASH = 0x5c;
const LETTER_X = 0x78;
const DIGITS = "0123456789abcdef";
const DIGIT_VALUES = Array.from({ length: 256 }, (_, byte) => Number.parseInt(String.fromCharCode(byte), 16));
const GO_ESCAPES: Readonly<Record<string, number>> = {
  a: 7,
  b: 8,
  t: 9,
  n: 10,
  v: 11,
  f: 12,
  r: 13,
  '"': 34,
};

/** Escapes a key in latin1. */
export function escapeKey(key: string): string {
  if (!/[^ -[\]-~]/.test(key)) return key;
  const text = new Uint8Array(4 * key.length);
  let length = 0;
  for (let at = 0; at < key.length; at++) {
    const byte = key.charCodeAt(at);
    const isPrintable = byte >= 0x20 && byte < 0x7f;
    if (!isPrintable || byte === BACKSLASH) text[length++] = BACKSLASH;
    text[length++] = isPrintable ? byte : LETTER_X;
    if (isPrintable) continue;
    text[length++] = DIGITS.charCodeAt(byte >> 4);
    text[length++] = DIGITS.charCodeAt(byte & 15);
  }
  return latin1FromBytes(text.subarray(0, length));
}

/** A key in double quotes, with its printable characters as they are. `typedKey` takes the text between the quotes. */
export function quotedKey(key: Uint8Array): string {
  return goQuoteBytes(key).replace(/\\(u.{4}|U.{8}|[^uU])/g, (text, code: string) => {
    if (code === "x" || code === "\\") return text;
    const point = code.length > 1 ? Number.parseInt(code.slice(1), 16) : GO_ESCAPES[code]!;
    return Array.from(
      utf8ToBytes(String.fromCodePoint(point)),
      (byte) => `\\x${DIGITS[byte >> 4]}${DIGITS[byte & 15]}`,
    ).join("");
  });
}

/** Converts a key as it is typed to latin1. */
export function typedKey(text: string): string {
  return unescapeKey(latin1FromBytes(utf8ToBytes(text)));
}

/** The inverse of `escapeKey`, from latin1 to latin1. A backslash that starts no escape sequence is kept. */
export function unescapeKey(text: string): string {
  if (!text.includes("\\")) return text;
  const key = new Uint8Array(text.length);
  const digit = (at: number): number => DIGIT_VALUES[text.charCodeAt(at)] ?? Number.NaN;
  let length = 0;
  for (let at = 0; at < text.length; at++) {
    const escaped = text.charCodeAt(at) === BACKSLASH ? text.charCodeAt(at + 1) : 0;
    const coded = escaped === LETTER_X ? 16 * digit(at + 2) + digit(at + 3) : -1;
    key[length++] = coded >= 0 ? coded : text.charCodeAt(at);
    if (coded >= 0) at += 3;
    else if (escaped === BACKSLASH) at++;
  }
  return latin1FromBytes(key.subarray(0, length));
}
