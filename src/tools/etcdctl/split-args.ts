// Splits a line of interactive input into arguments, as etcdctl does: quotes keep spaces, and an argument in double
// quotes is a Go string literal.
import { textWithRawBytes } from "../../base/raw-bytes.ts";
import { Exit, fail } from "../../cli/exit.ts";
import { scanQuoted } from "../../cli/format.ts";

const ARGUMENT = /"(?:[^"\\]|\\.)*"|'[^']*'|[^'"\s]\S*[^'"\s]?/g;

export function splitArgs(line: string): string[] {
  return (line.match(ARGUMENT) ?? []).map((word) => {
    if (word.startsWith("'")) return word.slice(1, -1);
    if (!word.startsWith('"')) return word;
    const literal = scanQuoted(word, 0);
    if (literal === undefined) return fail(Exit.InvalidInput, "bad syntax");
    return textWithRawBytes(literal.value);
  });
}
