// Turns the rounds of floods and imports into tables of medians, and names where this build falls short.
import type { Offered } from "../../test/framework/load/offer.ts";
import { median, sum } from "../../test/framework/statistics.ts";
import { CALLS_PER_WORKER, type Import } from "./import.ts";
import type { Flood, Measurement } from "./measure.ts";

/** `side` is a position in the list of servers, of which the first is this build. */
export type Result<Load, Found> = { readonly load: Load; readonly side: number; readonly found: Found };
export type Report = { readonly table: readonly string[]; readonly misses: readonly string[] };

/** The share of an import that this build must answer, if another server answers all of it. */
const IMPORTED_SHARE_MIN = 0.9;

const line = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`;

function roundsOf<Load, Found>(results: readonly Result<Load, Found>[], load: Load, side: number): Found[] {
  return results.filter((each) => each.load === load && each.side === side).map(({ found }) => found);
}

export function floodReport(
  sides: readonly string[],
  floods: readonly Flood[],
  results: readonly Result<Flood, Measurement>[],
): Report {
  const figures = (flood: Flood, side: number, field: keyof Measurement): number[] =>
    roundsOf(results, flood, side).map((each) => each[field]);
  const row = (title: string, field: keyof Measurement, combine: typeof sum): string => {
    const cellOf = (flood: Flood): string =>
      sides.map((_, side) => combine(figures(flood, side, field)).toFixed(0)).join("; ");
    return line([title, ...floods.map(cellOf)]);
  };
  const misses = floods.flatMap((flood) => {
    const answered = (side: number): number => median(figures(flood, side, "answered"));
    const better = sides.filter((_, side) => answered(side) > answered(0));
    const missed = better.map((name) => `${name} answers more`);
    if (sum(figures(flood, 0, "failedLeases")) > 0) missed.push("a bystander's write has failed");
    if (sum(figures(flood, 0, "elections")) > 0) missed.push("there was an election");
    return missed.map((text) => `${flood.calls}: ${text}`);
  });
  const table = [
    line([sides.join("; "), ...floods.map(({ calls, rate }) => `${rate} ${calls} per second`)]),
    `|${"---|".repeat(floods.length + 1)}`,
    row("answers in time per second", "answered", median),
    row("calls that timed out", "failed", median),
    row("failed writes of the bystander, in all rounds", "failedLeases", sum),
    row("failed readiness probes, in all rounds", "failedProbes", sum),
  ];
  return { table, misses };
}

export function importReport(
  sides: readonly string[],
  imports: readonly Import[],
  results: readonly Result<Import, Offered>[],
): Report {
  const shares = (load: Import, field: keyof Offered): number[] =>
    sides.map(
      (_, side) =>
        median(roundsOf(results, load, side).map((each) => each[field])) / (CALLS_PER_WORKER * load.workers),
    );
  const title = ({ workers, millicores }: Import): string => `${workers} workers at ${millicores}m`;
  const cells = (load: Import): string[] =>
    (["inTime", "rejected", "failed"] as const).map((field) =>
      shares(load, field)
        .map((share) => (100 * share).toFixed(1))
        .join("; "),
    );
  const misses = imports.flatMap((load) => {
    const answered = shares(load, "inTime");
    const whole = answered[0]! < IMPORTED_SHARE_MIN ? sides.filter((_, side) => answered[side] === 1) : [];
    return whole.map((name) => `${title(load)}: ${name} answers all, and this build less than 90 %`);
  });
  const table = [
    line([sides.join("; "), "answered in time, %", "rejected, %", "timed out, %"]),
    `|${"---|".repeat(4)}`,
    ...imports.map((load) => line([title(load), ...cells(load)])),
  ];
  return { table, misses };
}
