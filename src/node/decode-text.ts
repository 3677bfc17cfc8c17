// Turns the bytes of a file that a person has written into text. It never guesses an encoding.
import { legacyHookDecode } from "@exodus/bytes/encoding-lite.js";

/**
 * The "decode" of the WHATWG Encoding standard, which Node lacks: the text is UTF-8, unless a byte order mark says that it
 * is UTF-16. The mark is removed, and invalid bytes become U+FFFD.
 */
export function decodeText(bytes: Uint8Array): string {
  return legacyHookDecode(bytes);
}
