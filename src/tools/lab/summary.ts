// Summarizes the outcomes of `cairn lab run`, for its last lines and its JSON file.
import type { Outcome } from "./unattended.ts";

export type Summary = {
  /** Excludes faults that cannot be reproduced on this machine or with this server. */
  readonly faults: number;
  /** The number of faults whose cause the doctor ranked first within the time limit. */
  readonly diagnosed: number;
  readonly healed: number;
  /** The time from the fault to the correct diagnosis. */
  readonly seconds: { readonly median: number; readonly longest: number };
};

export function summaryOf(outcomes: readonly Outcome[]): Summary {
  const shown = outcomes.filter(({ result }) => result !== "impossible");
  const diagnosed = shown.filter(({ finding }) => finding !== undefined);
  const seconds = diagnosed.map(({ diagnoseSeconds }) => diagnoseSeconds).sort((a, b) => a - b);
  return {
    faults: shown.length,
    diagnosed: diagnosed.length,
    healed: shown.filter(({ result }) => result === "passed").length,
    seconds: { median: seconds[Math.floor(seconds.length / 2)] ?? 0, longest: seconds.at(-1) ?? 0 },
  };
}

export function summaryText({ faults, diagnosed, healed, seconds }: Summary): string {
  return `${faults} faults: ${diagnosed} diagnosed correctly, ${healed} healed; the median diagnosis took ${seconds.median} s, and the longest ${seconds.longest} s\n`;
}
