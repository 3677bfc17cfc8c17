// Turns the bytes of a file that a person has written into text. It never guesses an encoding.
import { isUtf8 } from "node:buffer";
import { legacyHookDecode } from "@exodus/bytes/encoding-lite.js";
import { UNKNOWN_BYTE } from "../base/raw-bytes.ts";

/**
 * The "decode" of the WHATWG Encoding standard, which Node lacks: the text is UTF-8, unless a byte order mark says that it
 * is UTF-16. The mark is removed, and invalid bytes become U+FFFD.
 */
export function decodeText(bytes: Uint8Array): string {
  return legacyHookDecode(bytes);
}

/** YAML allows the character U+FFFD but no invalid bytes, so these become a mark that its parser refuses. */
export function decodeYaml(bytes: Uint8Array): string {
  const text = decodeText(bytes);
  return isUtf8(bytes) ? text : text.replaceAll("\ufffd", UNKNOWN_BYTE);
}
