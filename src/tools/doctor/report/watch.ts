// `--watch`: diagnoses repeatedly, and prints a line only if something has changed. Runs until a signal ends
// the process.

import type { Problem } from "../causes/chains.ts";
import type { Diagnosis } from "../causes/diagnose.ts";
import { isFault } from "../causes/links.ts";
import { sentence } from "../model/sentence.ts";
import { escaped, headingOf } from "./text.ts";

type Known = ReadonlyMap<string, Problem>;

/** Problems by id, member and severity, which identify them in the next diagnosis. */
function keyed(problems: readonly Problem[]): Known {
  const faults = problems.filter(isFault);
  const keyOf = ({ finding, occurrence: { subject = "", severity } }: Problem): string =>
    `${finding.id} ${subject} ${severity}`;
  return new Map(faults.map((one) => [keyOf(one), one]));
}

/** Describes new and resolved problems; "" if there are none. */
export function changesText(earlier: Diagnosis, later: Diagnosis, takenAt: string): string {
  const [before, after] = [escaped(earlier), escaped(later)];
  const [old, now] = [keyed(before.problems), keyed(after.problems)];
  const time = takenAt.slice(11, 19);
  const line = (mark: string, problem: Problem, text: string): string =>
    `${time} ${mark} ${headingOf(problem, after.names)}: ${text} (${problem.finding.id})\n`;
  // A fault that cannot be observed any more is not gone.
  if (after.status === "unknown" && before.status !== "unknown") {
    const why = after.gaps.map(({ what, why }) => `${time}   ${what}: ${why}\n`);
    return `${time} ${after.verdict}\n${why.join("")}`;
  }
  const added = [...now].filter(([key]) => !old.has(key));
  const gone = [...old].filter(([key]) => !now.has(key));
  const text = [
    ...added.map(([, one]) =>
      line(one.occurrence.severity, one, sentence(one.occurrence.summary, after.names)),
    ),
    ...gone.map(([, one]) => line("gone", one, "it is no longer seen.")),
  ].join("");
  if (text === "" && before.status === after.status) return "";
  return now.size === 0 || text === "" ? `${text}${time} ${after.verdict}\n` : text;
}
