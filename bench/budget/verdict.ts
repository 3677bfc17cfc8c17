// Compares measured counts with the budget. A count without a budget, or a budget without a count, must never pass.
import { COUNTS, type Cost, type Counts } from "./counts.ts";

export type Budget = Readonly<Record<string, Cost>>;

const PERCENT_MAX = 5;

export type Verdict = {
  readonly operation: string;
  readonly count: keyof Counts;
  readonly budget: number | undefined;
  readonly measured: number | undefined;
  readonly outcome: "ok" | "lower" | "FAILED";
};

export function judge(budget: Budget, measured: Budget): Verdict[] {
  return Object.keys({ ...budget, ...measured }).flatMap((operation) =>
    COUNTS.map((count) => {
      const [allowed, actual] = [budget[operation]?.counts[count], measured[operation]?.counts[count]];
      return { operation, count, budget: allowed, measured: actual, outcome: outcomeOf(allowed, actual) };
    }),
  );
}

function outcomeOf(budget: number | undefined, measured: number | undefined): Verdict["outcome"] {
  if (budget === undefined || measured === undefined) return "FAILED";
  if (measured === budget || 100 * Math.abs(measured - budget) < PERCENT_MAX * budget) return "ok";
  return measured < budget ? "lower" : "FAILED";
}

/** One row per operation. A cell has the measured count, and how far it is from the budget. */
export function table(verdicts: readonly Verdict[]): string {
  const rows = new Map<string, string[]>([["", [...COUNTS]]]);
  for (const { operation, budget = 0, measured } of verdicts) {
    const percent = budget === 0 ? 0 : (100 * ((measured ?? budget) - budget)) / budget;
    const change = Math.abs(percent) < 0.05 ? "" : ` (${percent > 0 ? "+" : ""}${percent.toFixed(1)} %)`;
    rows.set(operation, [...(rows.get(operation) ?? []), `${measured ?? "-"}${change}`]);
  }
  const cells = [...rows].map(([operation, row]) => [operation, ...row]);
  const width = (column: number): number => Math.max(...cells.map((row) => row[column]!.length));
  const pad = (cell: string, column: number) =>
    column === 0 ? cell.padEnd(width(0)) : cell.padStart(width(column));
  return cells.map((row) => row.map(pad).join("  ")).join("\n");
}

/** Describes a count that is not within its budget. For system calls, it names those that have changed. */
export function explain(verdict: Verdict, budget: Budget, measured: Budget): string {
  const { operation, count, outcome } = verdict;
  const line = `${outcome} ${operation}: ${count} is ${verdict.measured ?? "not measured"}, and its budget is ${verdict.budget ?? "missing"}`;
  if (count !== "systemCalls") return line;
  const [before, after] = [budget[operation]?.calls ?? {}, measured[operation]?.calls ?? {}];
  const changes = Object.keys({ ...before, ...after })
    .filter((name) => before[name] !== after[name])
    .map((name) => `${name} from ${before[name] ?? 0} to ${after[name] ?? 0}`);
  return `${line} (${changes.join(", ")})`;
}
