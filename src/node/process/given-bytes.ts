// Node decodes arguments and variables as UTF-8, and replaces every other byte with U+FFFD. Two keys would then become
// one. This file recovers the bytes from /proc, as base/raw-bytes.ts represents them, or marks them as unknown.
import { readFileSync } from "node:fs";
import { hasRawBytes, hasUnknownByte, textWithRawBytes, UNKNOWN_BYTE } from "../../base/raw-bytes.ts";

const REPLACED = "\ufffd";

/** `args` are this process's arguments, or the last of them. Call it before the process changes its title. */
export function givenArguments(
  args: readonly string[],
  given = (): Buffer[] => wordsOf("cmdline"),
): string[] {
  const count = args.filter((arg) => arg.includes(REPLACED)).length;
  if (count === 0) return [...args];
  const words = given()
    .filter((word) => word.toString().includes(REPLACED))
    .slice(-count);
  return args.map((arg) => (arg.includes(REPLACED) ? recovered(arg, words.shift()) : arg));
}

/** The value of a variable, or "" if it is not set. */
export function givenVariable(name: string): string {
  const value = process.env[name] ?? "";
  if (!value.includes(REPLACED)) return value;
  const start = Buffer.from(`${name}=`);
  const word = wordsOf("environ").find((each) => each.subarray(0, start.length).equals(start));
  return recovered(value, word?.subarray(start.length));
}

/** Why `text` cannot be used as `what`, if it has bytes that must not be replaced. It never quotes the text, which may be a password. */
export function byteProblem(what: string, text: string, takesBytes = false): string | undefined {
  if (hasUnknownByte(text))
    return `${what} is not valid UTF-8, and its bytes cannot be read on this system; give a binary value to "etcdctl put" on stdin, and a binary key to "etcdctl txn" as "\\xNN"`;
  if (takesBytes || !hasRawBytes(text)) return undefined;
  return `${what} is not valid UTF-8; convert it, or check the encoding of the terminal or script`;
}

function recovered(text: string, word: Buffer | undefined): string {
  return word?.toString() === text ? textWithRawBytes(word) : text.replaceAll(REPLACED, UNKNOWN_BYTE);
}

function wordsOf(file: "cmdline" | "environ"): Buffer[] {
  try {
    const words = readFileSync(`/proc/self/${file}`, "latin1").split("\0");
    return words.map((word) => Buffer.from(word, "latin1"));
  } catch {
    return [];
  }
}
