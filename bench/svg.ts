// The parts that the plots of the benchmarks share.

const WIDTH = 760;
export const LEFT = 80;
export const SERVERS = [
  { side: "peer", name: "etcd", colour: "#d55e00" },
  { side: "ours", name: "Cairn", colour: "#0072b2" },
] as const;

/** Maps the range of `values` to the coordinates `from` to `to`. */
export function logScale(values: readonly number[], from: number, to: number): (value: number) => number {
  const [least, most] = [Math.min(...values), Math.max(...values)];
  return (value) => Math.round(from + ((to - from) * Math.log(value / least)) / Math.log(most / least));
}

export function text(x: number, y: number, content: string, anchor = "start"): string {
  return `<text x="${x}" y="${y}" text-anchor="${anchor}">${content}</text>`;
}

export function strokeOf(colour: string, width: number, dashes = "none"): string {
  return `fill="none" stroke="${colour}" stroke-width="${width}" stroke-dasharray="${dashes}"`;
}

export function line(points: readonly (readonly [x: number, y: number])[], stroke: string): string {
  return `<polyline points="${points.join(" ")}" ${stroke}/>`;
}

export function picture(title: string, subtitle: string, height: number, parts: readonly string[]): string {
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="13" fill="#333">`,
    `<title>${title}</title>`,
    // An opaque background keeps the plot readable on a dark page.
    `<rect width="100%" height="100%" fill="#fff"/>`,
    `<g font-size="16" font-weight="bold">${text(LEFT, 28, title)}</g>`,
    text(LEFT, 50, subtitle),
    ...parts,
    "</svg>\n",
  ].join("\n");
}
