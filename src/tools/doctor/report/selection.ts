// Chooses the findings of the default report. The choice does not depend on the terminal, so JSON can state it.

import type { Problem } from "../causes/chains.ts";
import type { Diagnosis } from "../causes/diagnose.ts";
import { isFault } from "../causes/links.ts";
import type { Step } from "../model/finding.ts";

/** With the first finding, a list of this length leaves room for a repair of several steps. */
const LISTED_MAX = { afterFirst: 5, alone: 8 } as const;

export type Selection = {
  /** The fault that is shown with its evidence and its steps or, without a fault, a heavy load. */
  readonly first: Problem | undefined;
  /** The findings that are only named, in the order of the report. */
  readonly listed: readonly Problem[];
  /** The number of faults that are left to --all. */
  readonly omitted: number;
  /** Something is wrong, and no finding says why. Whatever else the doctor saw is then the reader's best clue. */
  readonly isOpen: boolean;
};

export function selectFindings({
  problems,
  advisories,
  isUnexplained = false,
  status,
}: Diagnosis): Selection {
  const [fault, ...later] = problems.filter(isFault);
  const first = fault ?? problems.find(({ isLatent }) => isLatent);
  const isOpen =
    status === "unknown" || isUnexplained || first?.kind === "sign" || first?.stage === "request";
  const notes = problems.filter((one) => !isFault(one) && one !== first);
  const named = [
    // Whatever has caused it, the reader has to know that the quorum is lost.
    ...later.filter(({ isEffect, finding }) => !isEffect || finding.id === "quorum.lost"),
    ...(fault ? [] : advisories.filter(isFault)),
    ...notes.filter(
      ({ finding, occurrence, isLatent }) =>
        isLatent || (isOpen && finding.id === "config.differs") || (!fault && occurrence.isPast),
    ),
  ];
  // One fault on many members must not push a different fault off the list.
  const isRepeat = (one: Problem): number =>
    Number([first, ...named].find((other) => other?.finding.id === one.finding.id) !== one);
  const kept = named
    .toSorted((a, b) => isRepeat(a) - isRepeat(b))
    .slice(0, first ? LISTED_MAX.afterFirst : LISTED_MAX.alone);
  const omitted = (fault ? later : advisories).filter((one) => isFault(one) && !kept.includes(one)).length;
  return { first, listed: named.filter((one) => kept.includes(one)), omitted, isOpen };
}

/**
 * The steps without those that are needed only if a start fails. The command then sends the operator to the doctor on
 * its machine, whose report begins with them.
 */
export function presentSteps(fix: readonly Step[]): readonly Step[] {
  const end = fix.findIndex(({ unless }, at) => unless !== undefined && fix[at - 1]?.verb === "start");
  return end < 0 || fix.slice(end).some(({ destructive }) => destructive) ? fix : fix.slice(0, end);
}
