// The doctor's verdict on a sample.

import type { Problem } from "../../doctor/causes/chains.ts";
import { diagnose } from "../../doctor/causes/diagnose.ts";
import {
  type LoadView,
  type MemberView,
  OBSERVATION_FORMAT,
  type Observation,
  type Target,
} from "../../doctor/model/observation.ts";
import { charts } from "../../doctor/report/bars.ts";
import { effectsText } from "../../doctor/report/text.ts";
import { allFindings } from "../../doctor/rules/findings/all.ts";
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
    problems: isSilent ? [] : problems.filter(({ isEffect }) => !isEffect).map(row),
    charts: charts({ symptoms, problems }).filter(({ bars }) => bars.length > 0),
    advisories: advisories.map(row),
  };
}

function row({
  finding: { title, cause },
  occurrence: { severity, summary, fix },
  effects,
}: Problem): Verdict["problems"][number] {
  return { severity, title, summary, cause, fix, effects: effectsText(effects) };
}
