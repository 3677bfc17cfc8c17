// Quotes text like Go's %q, which etcd's error messages and etcdctl's output use. Scripts compare the result character
// by character.
import { allocate, utf8ToBytes } from "../bytes.ts";

const ESCAPES = new Map<string, string>([
  ["\u0007", "\\a"],
  ["\b", "\\b"],
  ["\f", "\\f"],
  ["\n", "\\n"],
  ["\r", "\\r"],
  ["\t", "\\t"],
  ["\v", "\\v"],
  ["\\", "\\\\"],
  ['"', '\\"'],
]);

/** Go's printable characters: letters, marks, numbers, punctuation, symbols, and the ASCII space. */
const PRINTABLE = /^[\p{L}\p{M}\p{N}\p{P}\p{S} ]$/u;

function escapeRune(rune: string): string {
  const known = ESCAPES.get(rune);
  if (known !== undefined) return known;
  if (PRINTABLE.test(rune)) return rune;
  const code = rune.codePointAt(0)!;
  if (code < 0x20 || code === 0x7f) return `\\x${code.toString(16).padStart(2, "0")}`;
  if (code > 0xffff) return `\\U${code.toString(16).padStart(8, "0")}`;
  return `\\u${code.toString(16).padStart(4, "0")}`;
}

/** strconv.Quote, for a string that is valid UTF-8. */
export function goQuote(text: string): string {
  let out = '"';
  for (const rune of text) out += escapeRune(rune);
  return `${out}"`;
}

/** %q of a single character, in single quotes. */
export function goQuoteRune(rune: string): string {
  if (rune === "'") return "'\\''";
  if (rune === '"') return "'\"'";
  return `'${escapeRune(rune)}'`;
}

/** The longest escape for one byte: `\xNN`. */
const ESCAPE_BYTES_MAX = 4;
const QUOTE = 0x22;
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
/** What stands for each byte that is not part of a longer UTF-8 sequence. Built at the first use. */
let singleBytes: readonly Uint8Array[] | undefined;

function escapeByte(byte: number): string {
  return `\\x${byte.toString(16).padStart(2, "0")}`;
}

/** The length of the valid UTF-8 sequence of several bytes at `at`, or 0 (RFC 3629, section 4). */
function sequenceLength(bytes: Uint8Array, at: number): number {
  const first = bytes[at]!;
  if (first < 0xc2 || first > 0xf4) return 0;
  const length = first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
  if (at + length > bytes.length) return 0;
  const lowest = first === 0xe0 ? 0xa0 : first === 0xf0 ? 0x90 : 0x80;
  const highest = first === 0xed ? 0x9f : first === 0xf4 ? 0x8f : 0xbf;
  if (bytes[at + 1]! < lowest || bytes[at + 1]! > highest) return 0;
  for (let i = 2; i < length; i++) if ((bytes[at + i]! & 0xc0) !== 0x80) return 0;
  return length;
}

/** strconv.Quote, for any bytes. Bytes that are not valid UTF-8 become `\xNN`. */
export function goQuoteBytes(bytes: Uint8Array): string {
  singleBytes ??= Array.from({ length: 256 }, (_, byte) =>
    utf8ToBytes(byte < 0x80 ? escapeRune(String.fromCharCode(byte)) : escapeByte(byte)),
  );
  // A whole store may be printed, so the result is built as bytes, and not as a string per character.
  const out = allocate(ESCAPE_BYTES_MAX * bytes.length + 2);
  let end = 0;
  out[end++] = QUOTE;
  for (let at = 0; at < bytes.length; ) {
    const byte = bytes[at]!;
    if (byte > 0x22 && byte < 0x7f && byte !== 0x5c) {
      out[end++] = byte;
      at++;
      continue;
    }
    const length = sequenceLength(bytes, at);
    const escaped =
      length === 0
        ? singleBytes[byte]!
        : utf8ToBytes(escapeRune(decoder.decode(bytes.subarray(at, at + length))));
    for (let i = 0; i < escaped.length; i++) out[end++] = escaped[i]!;
    at += Math.max(1, length);
  }
  out[end++] = QUOTE;
  return decoder.decode(out.subarray(0, end));
}

/** Quotes like the errors of Go's time package: every non-ASCII byte becomes `\xNN`. */
export function goQuoteTime(text: string): string {
  let out = "";
  for (const byte of utf8ToBytes(text)) {
    if (byte < 0x20 || byte >= 0x80) out += escapeByte(byte);
    else out += (byte === 0x22 || byte === 0x5c ? "\\" : "") + String.fromCharCode(byte);
  }
  return `"${out}"`;
}
