// Draws tables like etcdctl and etcdutl 3.7: box lines, centered headings in capitals, right-aligned cells.

export function drawTable(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  const titles = headings.map((text) => text.replaceAll("_", " ").toUpperCase());
  const widths = titles.map((title, i) => Math.max(title.length, ...rows.map((row) => row[i]!.length)));
  const rule = (left: string, middle: string, right: string): string =>
    `${left}${widths.map((width) => "─".repeat(width + 2)).join(middle)}${right}\n`;
  const line = (cells: readonly string[]): string => `│ ${cells.join(" │ ")} │\n`;
  let text = rule("┌", "┬", "┐") + line(titles.map((title, i) => centered(title, widths[i]!)));
  if (rows.length > 0) text += rule("├", "┼", "┤");
  for (const row of rows) text += line(row.map((cell, i) => cell.padStart(widths[i]!)));
  return text + rule("└", "┴", "┘");
}

function centered(text: string, width: number): string {
  const gap = width - text.length;
  return text.padStart(text.length + Math.floor(gap / 2)).padEnd(width);
}
