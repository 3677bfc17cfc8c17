// Turns the rounds of the benchmark of overload into a table, a plot and a list of missed targets. A cell that was not
// measured must never count as met.
import { median, sum } from "../../test/framework/statistics.ts";
import { line, logScale, picture, SERVERS, strokeOf, text } from "../svg.ts";
import { CALM_SECONDS, type Cell, type Measurement, type Series, type Workload } from "./measure.ts";

export const SIDES = ["cairn", "etcd"] as const;
export type Side = (typeof SIDES)[number];
export type Row = { readonly workload: Workload } & Readonly<Record<Side, readonly Series[]>>;

/** The share of the capacity that must be answered in time at a load, with a deadline of 5 s. */
const TARGETS: ReadonlyMap<number, number> = new Map([
  [2, 0.7],
  [5, 0.3],
]);
const RECOVERY_SECONDS_MAX = 2;

function roundsOf(rounds: readonly Series[], { load, deadline, retries }: Cell) {
  const isCell = (each: Measurement) =>
    each.load === load && each.deadline === deadline && each.retries === retries;
  return rounds.flatMap(({ cells, capacity }) => cells.filter(isCell).map((each) => ({ ...each, capacity })));
}

/** NaN if the cell was not measured. */
function shareOf(rounds: readonly Series[], cell: Cell): number {
  return median(roundsOf(rounds, cell).map(({ answered, capacity }) => answered / capacity));
}

function recoveryOf(rounds: readonly Series[], cell: Cell): number {
  return median(roundsOf(rounds, cell).map(({ recoverySeconds }) => recoverySeconds));
}

const hasCalmPart = ({ load, deadline }: Cell): boolean => load > 1 && deadline === 5;
const titleOf = ({ load, deadline, retries }: Cell): string =>
  `× ${load}, ${deadline} s${retries > 0 ? `, ${retries} retries` : ""}`;
const percent = (share: number): string => (Number.isNaN(share) ? "–" : (100 * share).toFixed(0));

function seconds(time: number): string {
  if (Number.isNaN(time)) return "–";
  // A call of the last second may not have had the time to become abnormal.
  return time > CALM_SECONDS - 1 ? `over ${CALM_SECONDS - 1}` : time.toFixed(1);
}

export function formatTable(rows: readonly Row[], cells: readonly Cell[]): string {
  const row = (title: string, figure: (rounds: readonly Series[]) => string): string =>
    `| ${[title, ...rows.map((each) => SIDES.map((side) => figure(each[side])).join("; "))].join(" | ")} |`;
  const total = (title: string, field: "elections" | "failedLeases" | "failedProbes"): string =>
    row(
      `${title}, in all rounds`,
      (rounds) => `${sum(rounds.flatMap((each) => each.cells.map((cell) => cell[field])))}`,
    );
  return [
    `| Cairn; etcd | ${rows.map(({ workload }) => workload.title).join(" | ")} |`,
    `|${"---|".repeat(rows.length + 1)}`,
    row("capacity, calls per second", (rounds) =>
      percent(median(rounds.map(({ capacity }) => capacity)) / 100),
    ),
    ...cells.map((cell) => row(`${titleOf(cell)}: % in time`, (rounds) => percent(shareOf(rounds, cell)))),
    ...cells
      .filter(hasCalmPart)
      .map((cell) =>
        row(`${titleOf(cell)}: seconds until normal`, (rounds) => seconds(recoveryOf(rounds, cell))),
      ),
    total("elections", "elections"),
    total("failed writes of a lease", "failedLeases"),
    total("failed readiness probes", "failedProbes"),
  ].join("\n");
}

export function missesOf({ workload, cairn, etcd }: Row, cells: readonly Cell[]): string[] {
  const misses = cairn.some(({ rejectedWorkers }) => rejectedWorkers > 0) ? ["workers were rejected"] : [];
  for (const cell of cells) {
    const miss = (what: string): number => misses.push(`${titleOf(cell)}: ${what}`);
    const rounds = roundsOf(cairn, cell);
    if (rounds.length === 0) miss("it has not been measured");
    if (cell.load < 1 && rounds.some(({ rejected }) => rejected > 0))
      miss("calls were rejected below the capacity");
    if (rounds.some(({ elections }) => elections > 0)) miss("there was an election");
    if (!hasCalmPart(cell)) continue;
    const [share, recovery] = [shareOf(cairn, cell), recoveryOf(cairn, cell)];
    if (recovery > RECOVERY_SECONDS_MAX) miss(`latency was normal after ${seconds(recovery)} s`);
    if (cell.retries > 0) continue;
    // A small Put costs little more than its rejection.
    const target = workload.name === "puts" ? shareOf(etcd, cell) : (TARGETS.get(cell.load) ?? 0);
    if (share < target) miss(`${percent(share)} % were answered in time, not ${percent(target)} %`);
  }
  return misses.map((miss) => `${workload.name}, ${miss}`);
}

const [PANEL_WIDTH, PANEL_HEIGHT, SHARE_MAX] = [340, 220, 1.6];
const DASHES: readonly string[] = ["2 3", "none", "8 4"];

export function drawGoodput(rows: readonly Row[], cells: readonly Cell[]): string {
  const loads = [...new Set(cells.map(({ load }) => load))];
  const curves = SERVERS.flatMap(({ name, colour }) =>
    [...new Set(cells.map(({ deadline }) => deadline))].map((deadline, n) => ({
      side: name.toLowerCase() as Side,
      label: `${name}, ${deadline} s`,
      deadline,
      stroke: strokeOf(colour, 2, DASHES[n % DASHES.length]),
    })),
  );
  const panels = rows.flatMap((row, n) => {
    const [left, top] = [80 + PANEL_WIDTH * (n % 2), 110 + PANEL_HEIGHT * Math.floor(n / 2)];
    const x = logScale(loads, left, left + PANEL_WIDTH - 80);
    const y = (share: number): number =>
      Math.round(top + 170 - (150 * Math.min(share, SHARE_MAX)) / SHARE_MAX);
    return [
      `<g font-weight="bold">${text(left, top + 10, row.workload.title)}</g>`,
      ...[0, 0.5, 1].map(
        (share) =>
          `<path d="M${left} ${y(share)}h${PANEL_WIDTH - 80}" stroke="#ddd"/>${text(left - 10, y(share) + 4, `${percent(share)} %`, "end")}`,
      ),
      ...loads.map((load) => text(x(load), y(0) + 20, `× ${load}`, "middle")),
      ...curves.map(({ side, deadline, stroke }) => {
        const shares = loads.map(
          (load) => [load, shareOf(row[side], { load, deadline, retries: 0 })] as const,
        );
        return line(
          shares.filter(([, share]) => !Number.isNaN(share)).map(([load, share]) => [x(load), y(share)]),
          stroke,
        );
      }),
    ];
  });
  const legend = curves.map(
    ({ label, stroke }, n) => `<path d="M${80 + 108 * n} 78h28" ${stroke}/>${text(112 + 108 * n, 82, label)}`,
  );
  return picture(
    "Calls answered in time against offered load (higher is better)",
    "Both as a share of what each server answers to waiting workers, for three deadlines",
    110 + PANEL_HEIGHT * Math.ceil(rows.length / 2),
    [...legend, ...panels],
  );
}
