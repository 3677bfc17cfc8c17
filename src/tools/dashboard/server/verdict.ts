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

export function observationOf(target: Target, members: readonly MemberView[], load: LoadView): Observation {
  return { format: OBSERVATION_FORMAT, takenAt: new Date().toISOString(), target, members, load, gaps: [] };
}

export function verdictOf(observation: Observation): Verdict {
  const { verdict, status, symptoms, problems, advisories, healthy, undecided } = diagnose(
    observation,
    allFindings(),
  );
  const isSilent = !observation.members.some(({ reachable }) => reachable);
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

/** Without the member list, the doctor cannot count a quorum. */
export function verdictWithoutLogin(views: readonly MemberView[]): Verdict {
  const down = views.flatMap(({ reachable, endpoint }) => (reachable ? [] : endpoint));
  const start = { text: `start the members that do not respond: ${down.join(", ")}.` };
  const doctor = {
    text: "run the doctor on a member's machine, and follow its steps.",
    command: "cairn doctor",
  };
  const problem = {
    severity: "critical",
    title: "The cluster has no leader",
    summary: "no member that responds knows a leader",
    cause: "A majority of the members is down, or cut off from the others.",
    effects: "",
    fix: [...(down.length > 0 ? [start] : []), doctor],
  };
  const text = "The cluster has no leader, so nobody can sign in. This page shows only what needs no login.";
  return {
    status: "critical",
    text,
    passed: 0,
    undecided: allFindings().length,
    problems: [problem],
    charts: [],
    advisories: [],
  };
}

function row({
  finding: { title, cause },
  occurrence: { severity, summary, fix },
  effects,
}: Problem): Verdict["problems"][number] {
  return { severity, title, summary, cause, fix, effects: effectsText(effects) };
}
