// Draws lines of terminal output, with their ANSI colours, as a window in SVG. The picture has its own background and
// refers to nothing else, so that it looks the same on light and dark pages.

const FONT = { pixels: 14, family: "ui-monospace, Menlo, Consolas, 'DejaVu Sans Mono', monospace" };
/** Common monospace fonts advance by 0.55 to 0.602 em. */
const COLUMN_PIXELS = 0.605 * FONT.pixels;
const LINE_PIXELS = 20;
const MARGIN_PIXELS = 20;
const TITLE_PIXELS = 34;
const COLOURS = { background: "#15191e", frame: "#3a424c", text: "#dde3ea", dim: "#939eab" };

/** The attributes for each parameter of an SGR escape sequence. */
const STYLES: Readonly<Record<string, string>> = {
  0: "",
  1: ' font-weight="bold"',
  2: ` fill="${COLOURS.dim}"`,
  31: ' fill="#ff8579"',
  32: ' fill="#7fdc8c"',
  33: ' fill="#f0c05a"',
  36: ' fill="#6cd0dd"',
};
const ESCAPE = "\u001b[";

type Window = { readonly title: string; readonly columns: number; readonly lines: readonly string[] };

export function terminalSvg({ title, columns, lines }: Window): string {
  const width = Math.ceil(columns * COLUMN_PIXELS) + 2 * MARGIN_PIXELS;
  const baseline = (row: number): number => TITLE_PIXELS + 8 + (row + 1) * LINE_PIXELS;
  const height = baseline(lines.length - 1) + MARGIN_PIXELS;
  // A colour stays in effect across line breaks.
  let style = "";
  const rows = lines.flatMap((line, row) => {
    const spans = line.split(ESCAPE).map((part, at) => {
      const start = at === 0 ? 0 : part.indexOf("m") + 1;
      if (at > 0) style = styleOf(part.slice(0, start - 1));
      const text = escapeXml(part.slice(start));
      return style === "" || text === "" ? text : `<tspan${style}>${text}</tspan>`;
    });
    const place = `x="${MARGIN_PIXELS}" y="${baseline(row)}"`;
    return line === "" ? [] : [`<text ${place} xml:space="preserve">${spans.join("")}</text>`];
  });
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" font-family="${FONT.family}" font-size="${FONT.pixels}" fill="${COLOURS.text}">
<title>${escapeXml(title)}</title>
<rect x="0.5" y="0.5" width="${width - 1}" height="${height - 1}" rx="8" fill="${COLOURS.background}" stroke="${COLOURS.frame}"/>
<path d="M1 ${TITLE_PIXELS + 0.5}H${width - 1}" stroke="${COLOURS.frame}"/>
${[25, 45, 65].map((x) => `<circle cx="${x}" cy="18" r="5.5" fill="${COLOURS.frame}"/>`).join("")}
<text x="${width / 2}" y="22" text-anchor="middle" font-size="12" fill="${COLOURS.dim}">${escapeXml(title)}</text>
${rows.join("\n")}
</svg>
`;
}

function styleOf(parameters: string): string {
  return parameters
    .split(";")
    .map((one) => {
      const style = STYLES[one];
      if (style === undefined) throw new Error(`cannot draw the escape sequence ${parameters}m`);
      return style;
    })
    .join("");
}

function escapeXml(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
}
