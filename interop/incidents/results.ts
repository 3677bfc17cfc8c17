// The results and the summaries that the three campaigns of the doctor share.
import type { Result } from "../../test/framework/campaign.ts";
import { check } from "../../test/framework/case.ts";
import { type Repair, tally } from "./repair/outcome.ts";

/** A criterion that does not apply to a trial is absent. */
type Met = Readonly<Record<string, boolean>>;
export type Judged = Result & { readonly met: Met; readonly repair: Repair | undefined };

/** A missed criterion or an unnamed loss fails the trial. A repair that does not heal counts only in `checkRepairs`. */
export function resultOf(met: Met, notes: readonly string[], repair?: Repair): Judged {
  const missed = Object.keys(met).filter((criterion) => !met[criterion]);
  if (repair?.verdict === "UNNAMED LOSS") missed.push("no unnamed loss");
  const note = [...notes, repair?.summary].filter(Boolean).join(" | ");
  return { met, repair, note, problem: missed.length > 0 ? `missed: ${missed.join(", ")}` : undefined };
}

export function printCriteria(criteria: Readonly<Record<string, string>>, results: readonly Judged[]): void {
  for (const [criterion, text] of Object.entries(criteria)) {
    const judged = results.flatMap(({ met }) => met[criterion] ?? []);
    if (judged.length > 0) console.log(`${text}: ${judged.filter(Boolean).length} of ${judged.length}`);
  }
}

/** Prints the outcomes of the repairs, and throws unless they meet the goal of `tally`. */
export function checkRepairs(results: readonly Judged[]): void {
  const { text, isMet } = tally(results.flatMap(({ repair }) => repair ?? []));
  console.log(text);
  check(isMet, "nine repairs in ten must heal, and no loss may be unnamed");
}
