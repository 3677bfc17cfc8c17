// Chooses the findings of the default report. The choice does not depend on the terminal, so JSON can state it.
import type { Diagnosis } from "../diagnose.ts";
import { SEVERITIES, type Step } from "../finding.ts";
import type { Problem } from "../order.ts";

/** With the first finding, a list of this length leaves room for a repair of several steps. */
const LISTED_MAX = { afterFirst: 5, alone: 8 } as const;
/** Findings that say nothing new beside one of these others. */
const IMPLIED_BY: Readonly<Record<string, readonly string[]>> = {
  "member.down": ["quorum.lost"],
  "quorum.not-serving": ["quorum.lost", "member.wiped"],
  "quorum.no-spare": ["member.down"],
  "db.quota-default": ["db.nospace"],
};

export type Selection = {
  /** The fault that is shown with its evidence and its steps. */
  readonly first: Problem | undefined;
  /** The findings that are only named, in the order of the report. */
  readonly listed: readonly Problem[];
  /** The number of faults that are left to --all. */
  readonly omitted: number;
  /** Something is wrong, and no finding says why. Whatever else the doctor saw is then the reader's best clue. */
  readonly isOpen: boolean;
};

export function selectFindings({ problems, advisories, verdict, status }: Diagnosis): Selection {
  const [first, ...later] = problems.filter(isFault);
  const isOpen =
    status === "unknown" ||
    verdict.includes("No check explains it") ||
    (first !== undefined && (first.isSign || first.stage === "request"));
  const notes = problems.filter((one) => !isFault(one));
  const named = [
    ...later.filter((one, at) => ![first!, ...later.slice(0, at)].some((cause) => followsFrom(one, cause))),
    ...(first ? [] : advisories.filter(isFault)),
    ...notes.filter(
      ({ finding, occurrence }) =>
        (isOpen && finding.id === "config.differs") || (!first && occurrence.isPast),
    ),
  ];
  // One fault on many members must not push a different fault off the list.
  const isRepeat = (one: Problem): number =>
    Number([first, ...named].find((other) => other?.finding.id === one.finding.id) !== one);
  const kept = named
    .toSorted((a, b) => isRepeat(a) - isRepeat(b))
    .slice(0, first ? LISTED_MAX.afterFirst : LISTED_MAX.alone);
  const omitted = (first ? later : advisories).filter((one) => isFault(one) && !kept.includes(one)).length;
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

export function isFault({ occurrence }: Problem): boolean {
  return occurrence.severity !== "info";
}

/** A sign follows only from a fault that is at least as severe: a leftover learner does not explain an outage. */
function followsFrom(effect: Problem, cause: Problem): boolean {
  const rank = ({ occurrence }: Problem): number => SEVERITIES.indexOf(occurrence.severity);
  if (IMPLIED_BY[effect.finding.id]?.includes(cause.finding.id)) return true;
  const isOfOneMember = cause.occurrence.subject === effect.occurrence.subject;
  if (effect.finding.id === "member.down") return isOfOneMember;
  // A member times its disk itself, so that time includes its wait for the CPU.
  if (isOfOneMember && cause.finding.id === "cpu.starved" && /^disk\.(fsync|commit)-/.test(effect.finding.id))
    return true;
  return effect.isSign && !cause.isSign && rank(cause) <= rank(effect);
}
