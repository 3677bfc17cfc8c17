// Breaks a paragraph into lines for a terminal.

/** Every line begins with `indent`. A word that is longer than the width gets its own line. */
export function wrapText(text: string, width: number, indent = ""): string {
  const lines: string[] = [];
  let line = indent;
  for (const word of text.split(/\s+/)) {
    const isFirst = line === indent;
    if (!isFirst && line.length + 1 + word.length > width) {
      lines.push(line);
      line = indent + word;
    } else line += isFirst ? word : ` ${word}`;
  }
  lines.push(line);
  return lines.join("\n");
}
