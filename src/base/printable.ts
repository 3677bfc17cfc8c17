// Makes text safe to show. The name of a key, a file or a member must never be able to control the reader's terminal.

/** C0, DEL, C1, Unicode's line separators, and the marks that reorder text. */
export const CONTROL = /[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;

/** The notation is JSON's, so that JSON still has the same value afterwards. */
function escaped(character: string): string {
  return character === "\n" ? "\\n" : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/** Escapes every control character, so the result is one line. A second call changes nothing. */
export function printable(text: string): string {
  return text.replace(CONTROL, escaped);
}

/** The same for text that is already laid out with newlines and tabs. */
export function printableLines(text: string): string {
  return text.replace(CONTROL, (one) => (one === "\n" || one === "\t" ? one : escaped(one)));
}

/** One line of a tool's output. It may have a blank line before or after it, but a value in it cannot begin another. */
export function printableLine(line: string): string {
  const isMargin = (at: number): boolean => line[at] === "\n" && (at === 0 || at === line.length - 1);
  return `${line.replace(CONTROL, (one, at: number) => (isMargin(at) ? one : escaped(one)))}\n`;
}

/** Indents the further lines of an error, so that a name in it cannot pass for a line of ours, such as the next command. */
export function indented(message: string): string {
  return message.replace(/\n(?![ \n]|$)/g, "\n  ");
}
