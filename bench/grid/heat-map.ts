// Draws the grid as a heat map. The colour of a cell follows its worst figure, so an advantage in one figure must never
// hide a failure in another.
import {
  type Cell,
  type Comparison,
  isMuchWorse,
  type Measurement,
  PLACES,
  type Settings,
  TIMES,
} from "./cells.ts";

const [MARGIN, LEFT, TOP] = [20, 164, 142];
const [CELL_WIDTH, CELL_HEIGHT, GROUP_GAP] = [102, 38, 10];
const PLACE_COUNT = Object.keys(PLACES).length;
const COLUMNS = 2 * PLACE_COUNT;
const WIDTH = LEFT + COLUMNS * CELL_WIDTH + GROUP_GAP + MARGIN;
const FIGURES = [
  ["gap", 18],
  ["events", 50],
  ["terms", 83],
] as const;
const [BOLD, CENTRED, SMALL] = ['font-weight="bold"', 'text-anchor="middle"', 'font-size="9" fill="#666"'];
const TITLE = "Degraded members: Cairn beside etcd (lower is better)";
const PLACE_LABELS = { leader: "Leader", follower: "Follower", two: "Both", all: "All three" };
const RESOURCES = {
  fsync: { label: "fsync", unit: " ms" },
  reads: { label: "Reads", unit: "/s" },
  cpu: { label: "CPU", unit: "m" },
};
const SHADES = {
  muchBetter: { fill: "#0072b2", ink: "#fff", label: "Cairn: better by 2× and 3 s" },
  better: { fill: "#bcdcef", ink: "#222", label: "better by 1.5× and 1 s" },
  similar: { fill: "#efefef", ink: "#222", label: "similar" },
  worse: { fill: "#f8d5b8", ink: "#222", label: "worse by 1.5× and 1 s" },
  muchWorse: { fill: "#c44e00", ink: "#fff", label: "worse by 2× and 3 s" },
};

export function text(x: number, y: number, content: string, ...attributes: string[]): string {
  return `<text ${[`x="${x}" y="${y}"`, ...attributes].join(" ")}>${content}</text>`;
}

function isWorse(seconds: number, otherSeconds: number): boolean {
  return seconds >= 1.5 * otherSeconds && seconds >= otherSeconds + 1;
}

/** The ways in which Cairn's time can differ from etcd's. The first that applies gives the colour. */
const DIFFERENCES: readonly (readonly [keyof typeof SHADES, (cairn: number, etcd: number) => boolean])[] = [
  ["muchWorse", isMuchWorse],
  ["worse", isWorse],
  ["muchBetter", (cairn, etcd) => isMuchWorse(etcd, cairn)],
  ["better", (cairn, etcd) => isWorse(etcd, cairn)],
];

export function formatSeconds(seconds: number): string {
  return seconds.toFixed(seconds < 9.95 ? 1 : 0);
}

function tile(x: number, y: number, { cairn, etcd }: Comparison): string {
  const box = `<rect x="${x + 1}" y="${y + 1}" width="${CELL_WIDTH - 2}" height="${CELL_HEIGHT - 2}" rx="2"`;
  if ("error" in cairn || "error" in etcd)
    return `${box} fill="none" stroke="#e4e4e4"/>${text(x + CELL_WIDTH / 2, y + 22, "no result", CENTRED, SMALL)}`;
  const [shade, differs] =
    DIFFERENCES.find(([, test]) => TIMES.some(([time]) => test(cairn[time], etcd[time]))) ?? [];
  const { fill, ink } = SHADES[shade ?? "similar"];
  // Of the two delays of events, the cell shows the one in which Cairn is worse, or else the longer one.
  const isBehind = shade === "worse" || shade === "muchWorse";
  const decisive = TIMES.slice(1).findLast(([time]) => isBehind && differs!(cairn[time], etcd[time]))?.[0];
  const line = (side: Measurement, top: number, ...attributes: string[]): string => {
    const delay = decisive ? side[decisive] : Math.max(side.healthyEventDelay, side.degradedEventDelay);
    const figures = [formatSeconds(side.writeGap), formatSeconds(delay), `${side.terms}`];
    return FIGURES.map(([, left], n) => text(x + left, y + top, figures[n]!, ...attributes)).join("");
  };
  return `${box} fill="${fill}"/><g fill="${ink}" font-size="11" ${CENTRED}>${line(cairn, 16, BOLD)}${line(etcd, 30)}</g>`;
}

function columnHead(x: number, { place, kills }: Cell): string[] {
  const width = PLACE_COUNT * CELL_WIDTH;
  const group = [
    text(x + width / 2, TOP - 47, kills ? "One member is also killed" : "No member is killed", CENTRED, BOLD),
    `<path d="M${x + 1} ${TOP - 40}h${width - 2}" stroke="#999"/>`,
  ];
  return [
    ...(place === "leader" ? group : []),
    text(x + CELL_WIDTH / 2, TOP - 22, PLACE_LABELS[place], CENTRED),
    ...FIGURES.map(([label, left]) => text(x + left, TOP - 5, label, CENTRED, SMALL)),
  ];
}

function rowHead(y: number, { resource, degree }: Cell, beginsGroup: boolean): string[] {
  const { label, unit } = RESOURCES[resource];
  return [
    ...(beginsGroup ? [text(MARGIN, y + 23, label, BOLD)] : []),
    text(LEFT - 40, y + 23, degree === "hung" ? degree : degree + unit, 'text-anchor="end"'),
    text(LEFT - 29, y + 16, "Cairn", SMALL),
    text(LEFT - 29, y + 30, "etcd", SMALL),
  ];
}

function legend(y: number): string[] {
  let x = LEFT + 1;
  return Object.values(SHADES).map(({ fill, label }) => {
    const entry = `<rect x="${x}" y="${y - 11}" width="14" height="14" rx="2" fill="${fill}"/>${text(x + 19, y, label)}`;
    x += Math.round(36 + 6.4 * label.length);
    return entry;
  });
}

/** `grid` has all cells, row by row. */
export function drawHeatMap(grid: readonly Comparison[], { seconds, writesPerSecond }: Settings): string {
  const parts: string[] = [];
  let y = TOP - CELL_HEIGHT - GROUP_GAP;
  for (const [n, comparison] of grid.entries()) {
    const { cell } = comparison;
    const x = LEFT + (n % COLUMNS) * CELL_WIDTH + (cell.kills ? GROUP_GAP : 0);
    if (n < COLUMNS) parts.push(...columnHead(x, cell));
    if (n % COLUMNS === 0) {
      const beginsGroup = cell.resource !== grid[n - 1]?.cell.resource;
      y += CELL_HEIGHT + (beginsGroup ? GROUP_GAP : 0);
      parts.push(...rowHead(y, cell, beginsGroup));
    }
    parts.push(tile(x, y, comparison));
  }
  const height = y + CELL_HEIGHT + 46;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="12" fill="#333">`,
    `<title>${TITLE}</title>`,
    `<rect width="100%" height="100%" fill="#fff"/>`,
    text(MARGIN, 28, TITLE, 'font-size="16"', BOLD),
    text(
      MARGIN,
      49,
      "Each cell shows the longest gap in writes and the longest delay of events in seconds, and the number of new Raft terms.",
    ),
    text(
      MARGIN,
      66,
      `Three members get ${writesPerSecond} writes a second, with lists and watches. The fault lasts ${seconds} s, or up to ${2 * seconds} s if no write succeeds.`,
    ),
    text(MARGIN, TOP - 22, "Degraded member:"),
    ...parts,
    ...legend(height - 18),
    "</svg>\n",
  ].join("\n");
}
