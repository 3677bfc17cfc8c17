// Reads single values as protobuf-go's protojson does (1.36.11): numbers may be strings and may have an exponent, and
// both alphabets of base64 are accepted. Returns undefined if the value is invalid for the field.
import type { FieldKind } from "../../wire/rows.ts";

/** Digits of the longest uint64. */
const DIGITS_MAX = 20;
const NUMBER = /^(-?)(0|[1-9][0-9]*)(?:\.([0-9]+))?(?:[eE]([+-]?[0-9]+))?(?![-+._a-zA-Z0-9])/;

type Range = readonly [min: bigint, max: bigint];
const RANGES: Partial<Record<FieldKind, Range>> = {
  int64: [-(2n ** 63n), 2n ** 63n - 1n],
  uint64: [0n, 2n ** 64n - 1n],
  uint32: [0n, 2n ** 32n - 1n],
  enum: [-(2n ** 31n), 2n ** 31n - 1n],
};

export function readInteger(text: string, kind: FieldKind): bigint | undefined {
  const digits = integerDigits(text);
  if (digits === undefined) return undefined;
  const value = BigInt(digits);
  const [min, max] = RANGES[kind]!;
  return value >= min && value <= max ? value : undefined;
}

/**
 * A number inside a string ends at the first character that cannot be part of a number, as a JSON number token does.
 */
function integerDigits(text: string): string | undefined {
  const [, sign = "", whole = "", fraction = "", exponent = "0"] = NUMBER.exec(text) ?? [];
  if (whole === "") return undefined;
  const left = whole === "0" ? "" : whole;
  const right = withoutTrailingZeros(fraction);
  if (left === "" && right === "") return "0";
  const shift = Number(exponent);
  if (shift < 0) {
    const kept = left.length + shift;
    if (right !== "" || kept > DIGITS_MAX || withoutTrailingZeros(left).length > kept) return undefined;
    return sign + left.slice(0, kept);
  }
  if (right.length > shift || left.length + shift > DIGITS_MAX) return undefined;
  return sign + left + right.padEnd(shift, "0");
}

function withoutTrailingZeros(digits: string): string {
  let end = digits.length;
  while (digits[end - 1] === "0") end--;
  return digits.slice(0, end);
}

export function readBase64(text: string): Uint8Array | undefined {
  const url = text.includes("-") || text.includes("_");
  // Go's base64 decoder skips line breaks, but counts them when it checks the padding. Do the same.
  const bare = text.includes("\r") || text.includes("\n") ? text.replace(/[\r\n]+/g, "") : text;
  const padding = bare.endsWith("==") ? 2 : bare.endsWith("=") ? 1 : 0;
  const isPadded = text.length % 4 === 0;
  if (isPadded ? bare.length % 4 !== 0 : padding > 0 || bare.length % 4 === 1) return undefined;
  const letters = padding === 0 ? bare : bare.slice(0, -padding);
  const encoding = url ? "base64url" : "base64";
  const bytes = Buffer.from(letters, encoding);
  // Node skips what is not base64. Encoding the whole groups again shows that ten times as fast as a regular expression.
  const groups = letters.length >>> 2;
  if (bytes.length < 3 * groups || bytes.toString(encoding, 0, 3 * groups) !== letters.slice(0, 4 * groups))
    return undefined;
  const alphabet = url ? /^[A-Za-z0-9_-]*$/ : /^[A-Za-z0-9+/]*$/;
  return alphabet.test(letters.slice(4 * groups)) ? bytes : undefined;
}
