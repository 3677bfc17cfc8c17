// Chooses the signatures of a log that are worth a report, where no measurement says more.
import type { FindingId } from "../../../host/finding-ids.ts";
import type { LogView } from "../../model/observation.ts";
import { type Report, SIGNATURES } from "../../model/signatures.ts";

const API_EFFECTS: readonly FindingId[] = ["api.errors", "api.storage-slow", "api.etcd-unready"];

/** The signatures to report for a saved log, in the order of the table. */
export function reportsOf({ counts, lastSeen = {} }: LogView): (Report & { readonly id: string })[] {
  const seen = Object.keys(SIGNATURES).flatMap((id) => {
    const { report } = SIGNATURES[id]!;
    return counts[id] && report ? { ...report, id } : [];
  });
  const frequent = seen.filter(({ id, countMin = 1 }) => counts[id]! >= countMin);
  const relevant = seen.filter((one) => frequent.includes(one) || !one.isRoutine);
  // A single election with a winner disproves a lost quorum, but only if it came afterwards.
  const isExplained = (id: string, by: string, reports: typeof seen): boolean =>
    by === "leader-elected"
      ? (lastSeen[by] ?? "") >= (lastSeen[id] ?? "") && by in counts
      : reports.some((one) => one.id === by);
  const unexplained = (reports: typeof seen) =>
    reports.filter(({ id, unless = [] }) => !unless.some((by) => isExplained(id, by, reports)));
  const reports = unexplained(frequent);
  // If only effects are frequent, rare lines count too, because a cause may have been pasted only once.
  const hasCause = reports.some(({ finding }) => !API_EFFECTS.includes(finding));
  return hasCause ? reports : unexplained(relevant);
}
