// Turns the bytes of a file that a person has written into text. It never guesses an encoding.

const MARKED: Readonly<Record<string, string>> = { "255,254": "utf-16le", "254,255": "utf-16be" };

/** The text is UTF-8, unless a byte order mark says that it is UTF-16. The mark is removed, and invalid bytes become U+FFFD. */
export function decodeText(bytes: Uint8Array): string {
  return new TextDecoder(MARKED[bytes.subarray(0, 2).join()]).decode(bytes);
}
