// Formats values as Go prints them: %q of bytes, %x of ids, and integers. Also parses quoted strings
// and numbers. Scripts parse etcdctl's output, so every character counts.

import { parseInteger, strconvError } from "../base/go/values.ts";
import { rawBytesOf } from "../base/raw-bytes.ts";
import { hexId } from "../core/cluster/ids.ts";

/** Part of the output. Strings are written as UTF-8, bytes unchanged. */
export type Chunk = string | Uint8Array;
/** A generator that has several short chunks at hand saves time by giving them together. */
export type Chunks = Iterable<Chunk | readonly Chunk[]>;

const PACKED_BYTES = 256 << 10;
/** A UTF-16 unit takes at most this many bytes in UTF-8. */
const BYTES_PER_UNIT_MAX = 3;

/** Packs chunks into few buffers, so that a long output needs neither a write per chunk nor a copy of the whole. */
export function* packChunks(chunks: Chunks): Generator<Uint8Array> {
  let buffer = Buffer.allocUnsafe(0);
  let end = 0;
  for (const given of chunks) {
    const group = typeof given === "string" || given instanceof Uint8Array ? [given] : given;
    for (let i = 0; i < group.length; i++) {
      const chunk = group[i]!;
      const isText = typeof chunk === "string";
      const bytesMax = isText ? BYTES_PER_UNIT_MAX * chunk.length : chunk.length;
      if (end + bytesMax > buffer.length) {
        if (end > 0) yield buffer.subarray(0, end);
        buffer = Buffer.allocUnsafe(Math.max(PACKED_BYTES, bytesMax));
        end = 0;
      }
      if (isText) end += buffer.write(chunk, end);
      else if (bytesMax === 1) buffer[end++] = chunk[0]!;
      else if (bytesMax > 0) {
        buffer.set(chunk, end);
        end += bytesMax;
      }
    }
  }
  if (end > 0) yield buffer.subarray(0, end);
}

const SIMPLE_ESCAPES: Readonly<Record<string, number>> = {
  a: 7,
  b: 8,
  f: 12,
  n: 10,
  r: 13,
  t: 9,
  v: 11,
  "\\": 92,
  '"': 34,
};

/** Parses a Go string literal ("…" or `…`) at `at`, like Sscanf's %q. */
export function scanQuoted(text: string, at: number): { value: Uint8Array; end: number } | undefined {
  const quote = text[at];
  if (quote === "`") {
    const end = text.indexOf("`", at + 1);
    return end < 0 ? undefined : { value: rawBytesOf(text.slice(at + 1, end)), end: end + 1 };
  }
  if (quote !== '"') return undefined;
  const parts: Uint8Array[] = [];
  for (let i = at + 1; i < text.length; i++) {
    const c = text[i]!;
    if (c === '"') return { value: Buffer.concat(parts), end: i + 1 };
    if (c !== "\\") {
      const rune = String.fromCodePoint(text.codePointAt(i)!);
      parts.push(rawBytesOf(rune));
      i += rune.length - 1;
      continue;
    }
    const escaped = scanEscape(text, i + 1);
    if (escaped === undefined) return undefined;
    parts.push(escaped.bytes);
    i = escaped.end - 1;
  }
  return undefined;
}

/** Parses the escape sequence after a backslash. */
function scanEscape(text: string, at: number): { bytes: Buffer; end: number } | undefined {
  const c = text[at] ?? "";
  const simple = SIMPLE_ESCAPES[c];
  if (simple !== undefined) return { bytes: Buffer.of(simple), end: at + 1 };
  const octal = /^[0-3][0-7]{2}/.exec(text.slice(at, at + 3));
  if (octal !== null) return { bytes: Buffer.of(Number.parseInt(octal[0], 8)), end: at + 3 };
  const digits = c === "x" ? 2 : c === "u" ? 4 : c === "U" ? 8 : 0;
  const hex = text.slice(at + 1, at + 1 + digits);
  if (digits === 0 || hex.length !== digits || !/^[0-9a-fA-F]+$/.test(hex)) return undefined;
  const code = Number.parseInt(hex, 16);
  if (digits === 2) return { bytes: Buffer.of(code), end: at + 3 };
  if (code > 0x10ffff || (code >= 0xd800 && code < 0xe000)) return undefined;
  return { bytes: Buffer.from(String.fromCodePoint(code)), end: at + 1 + digits };
}

/** Formats bytes as `\x66\x6f\x6f`, for --hex. */
export function hexBytes(bytes: Uint8Array): string {
  let out = "";
  for (const byte of bytes) out += `\\x${byte.toString(16).padStart(2, "0")}`;
  return out;
}

/** %16x: padded with spaces. */
export function hexIdPadded(id: bigint): string {
  return hexId(id).padStart(16);
}

/** %016x of a signed lease id. */
export function hexLease(id: bigint): string {
  return id < 0n ? `-${(-id).toString(16).padStart(15, "0")}` : id.toString(16).padStart(16, "0");
}

/** Formats a number as an integer, without an exponent however large it is. */
export function integer(value: number): string {
  return Number.isSafeInteger(value) ? String(value) : BigInt(value).toString();
}

const I64_MAX = 2n ** 63n - 1n;
const U64_MAX = 2n ** 64n - 1n;

/** strconv.ParseInt with 64 bits. Returns the value, or Go's error message. */
export function parseInt64(text: string, base: 10 | 16): bigint | string {
  const result = parseInteger(text, -I64_MAX - 1n, I64_MAX, base);
  return result.ok ? result.value : strconvError("ParseInt", text, result.error);
}

export function parseUint64(text: string, base: 10 | 16): bigint | string {
  const result = parseInteger(text, 0n, U64_MAX, base);
  return result.ok ? result.value : strconvError("ParseUint", text, result.error);
}
