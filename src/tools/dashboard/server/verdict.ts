// The doctor's verdict on a sample.
import { diagnose } from "../../doctor/diagnose.ts";
import { allFindings } from "../../doctor/findings/all.ts";
import {
  type LoadView,
  type MemberView,
  OBSERVATION_FORMAT,
  type Observation,
  type Target,
} from "../../doctor/observation.ts";
import type { Problem } from "../../doctor/order.ts";
import { charts } from "../../doctor/report/bars.ts";
import type { Verdict } from "../page/api.ts";

export function verdictOf(target: Target, members: readonly MemberView[], load: LoadView): Verdict {
  const observation: Observation = {
    format: OBSERVATION_FORMAT,
    takenAt: new Date().toISOString(),
    target,
    members,
    load,
    gaps: [],
  };
  const { verdict, status, symptoms, problems, advisories, healthy, undecided } = diagnose(
    observation,
    allFindings(),
  );
  const isSilent = !members.some(({ reachable }) => reachable);
  return {
    status: isSilent ? "critical" : status === "unknown" ? "warning" : status,
    text: isSilent ? "No member is responding. Run cairn doctor on a member's host." : verdict,
    passed: isSilent ? 0 : healthy,
    undecided: undecided.length,
    // Without any response, even the type of server is unknown.
    problems: isSilent ? [] : withoutEffects(problems).map(row),
    charts: charts({ symptoms, problems }).filter(({ bars }) => bars.length > 0),
    advisories: advisories.map(row),
  };
}

/** A full database is one problem. Its size, its growth and the writes that each member rejects only repeat it. */
function withoutEffects(problems: readonly Problem[]): readonly Problem[] {
  if (!problems.some(({ finding }) => finding.id === "db.nospace")) return problems;
  return problems.filter(
    ({ finding: { id }, occurrence: { summary } }) =>
      !["db.quota", "db.full-soon", "db.quota-default"].includes(id) &&
      !(id === "load.grpc-errors" && summary.endsWith("ResourceExhausted")),
  );
}

function row({
  finding: { title, cause },
  occurrence: { severity, summary, fix },
}: Problem): Verdict["problems"][number] {
  return { severity, title, summary, cause, fix };
}
