// A process title is one string, from which the tools must get the member's arguments back.

/** Stands for a line break inside an argument. */
const BREAK = "\x1e";

/**
 * The words are joined with spaces, unless one contains white space. Line breaks then separate them, which ps and pgrep
 * show as spaces. Quotes would not do, because a title cannot be longer than the command line that it replaces.
 */
export function titleOf(words: readonly string[]): string {
  if (!words.some((word) => /[ \n]/.test(word))) return words.join(" ");
  return words.map((word) => word.replaceAll("\n", BREAK)).join("\n");
}

export function wordsOfTitle(title: string): string[] {
  return title.includes("\n")
    ? title.split("\n").map((word) => word.replaceAll(BREAK, "\n"))
    : title.split(" ");
}
