// Draws four cells of the grid as bars, for the README. They must always include a cell in which etcd does better. The
// picture has a background of its own, so that it is readable on light and dark pages.
import { type Comparison, nameOf, type Outcome, SIDES } from "./cells.ts";
import { formatSeconds, text } from "./heat-map.ts";

const ROWS = [
  ["fsync-1500-leader-alive", "The leader's disk", "takes 1.5 s per fsync"],
  ["fsync-700-all-alive", "All three disks", "take 0.7 s per fsync"],
  ["reads-20-all-alive", "All three disks", "serve 20 reads per second"],
  ["cpu-30-all-alive", "All three members", "have a CPU limit of 30m"],
] as const;
const SERVERS = { cairn: { name: "Cairn", fill: "#0072b2" }, etcd: { name: "etcd", fill: "#d55e00" } };
const TITLE = "The longest delay of a watch event (shorter is better)";
const [WIDTH, MARGIN, TOP, LEFT] = [720, 20, 54, 270];
const [ROW_HEIGHT, BAR_HEIGHT, BAR_WIDTH_MAX] = [54, 18, 380];

function delayOf(outcome: Outcome | undefined): number | undefined {
  if (outcome === undefined || "error" in outcome) return undefined;
  return Math.max(outcome.healthyEventDelay, outcome.degradedEventDelay);
}

export function drawBars(grid: readonly Comparison[]): string {
  const delays = ROWS.map(([name]) => {
    const comparison = grid.find(({ cell }) => nameOf(cell) === name);
    return SIDES.map((side) => delayOf(comparison?.[side]));
  });
  const longest = Math.max(1, ...delays.flat().map((seconds) => seconds ?? 0));
  const rows = ROWS.flatMap(([, ...labels], row) =>
    SIDES.map((side, line) => {
      const [y, seconds] = [TOP + row * ROW_HEIGHT + line * (BAR_HEIGHT + 2), delays[row]![line]];
      const width = Math.round((BAR_WIDTH_MAX * (seconds ?? 0)) / longest);
      return [
        text(MARGIN, y + 14, labels[line]!),
        text(LEFT - 8, y + 14, SERVERS[side].name, 'text-anchor="end"', 'fill="#555"'),
        `<rect x="${LEFT}" y="${y}" width="${width}" height="${BAR_HEIGHT}" fill="${SERVERS[side].fill}"/>`,
        text(LEFT + width + 6, y + 14, seconds === undefined ? "no result" : `${formatSeconds(seconds)} s`),
      ].join("");
    }),
  );
  const height = TOP + ROWS.length * ROW_HEIGHT + 4;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="14" fill="#222">`,
    `<title>${TITLE}</title>`,
    `<rect width="100%" height="100%" rx="6" fill="#fff"/>`,
    text(MARGIN, 32, TITLE, 'font-size="16"', 'font-weight="bold"'),
    ...rows,
    "</svg>\n",
  ].join("\n");
}
