// Tells the operator how to bring back values of which no member has a sound copy. Only builds messages.
import { utf8FromBytes } from "../../base/bytes.ts";
import { shellQuote } from "../../base/shell-quote.ts";

export function lostValueSteps(keys: readonly Uint8Array[]): string[] {
  return keys.map((key) => `cairn restore BACKUP --prefix ${shellQuote(utf8FromBytes(key))}`);
}
