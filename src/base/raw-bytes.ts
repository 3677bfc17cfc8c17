// Carries bytes that are not UTF-8 through code that handles text, such as the parser of a command line. As in Python's
// "surrogateescape", such a byte becomes the lone surrogate U+DC00 plus its value, which no decoded text contains.
import { concatBytes, latin1FromBytes, latin1ToBytes, utf8ToBytes } from "./bytes.ts";

const BASE = 0xdc00;
/** Stands for a byte whose value cannot be found out. */
export const UNKNOWN_BYTE = "\udc00";
const RAW_BYTE = /([\udc00-\udcff])/u;
const strict = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The well-formed sequences of more than one byte (Unicode, table 3-7), or else one byte. */
const SEQUENCE =
  /[\xc2-\xdf][\x80-\xbf]|(?:\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]|\xed[\x80-\x9f])[\x80-\xbf]|(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf]{2}|[\x80-\xff]/g;

/** Decodes UTF-8 without losing anything: `rawBytesOf` is its inverse. */
export function textWithRawBytes(bytes: Uint8Array): string {
  return latin1FromBytes(bytes).replace(SEQUENCE, (part) =>
    part.length === 1 ? String.fromCharCode(BASE + part.charCodeAt(0)) : strict.decode(latin1ToBytes(part)),
  );
}

export function hasRawBytes(text: string): boolean {
  return RAW_BYTE.test(text);
}

export function hasUnknownByte(text: string): boolean {
  return /\udc00/u.test(text);
}

export function rawBytesOf(text: string): Uint8Array {
  if (!hasRawBytes(text)) return utf8ToBytes(text);
  const parts = text.split(RAW_BYTE);
  return concatBytes(
    parts.map((part, at) => (at % 2 === 0 ? utf8ToBytes(part) : Uint8Array.of(part.charCodeAt(0) - BASE))),
  );
}
