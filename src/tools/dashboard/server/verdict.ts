// The doctor's verdict on a sample. The checks run in slices, because a member's requests share this thread.
import { setImmediate as nextTurn } from "node:timers/promises";
import { diagnose } from "../../doctor/diagnose.ts";
import type { Finding } from "../../doctor/finding.ts";
import { allFindings } from "../../doctor/findings/all.ts";
import {
  type MemberView,
  OBSERVATION_FORMAT,
  type Observation,
  type Target,
} from "../../doctor/observation.ts";
import type { Problem } from "../../doctor/order.ts";
import { charts } from "../../doctor/report/bars.ts";
import type { Verdict } from "../page/api.ts";

const SLICE_MILLIS = 1;

export async function verdictOf(target: Target, members: readonly MemberView[]): Promise<Verdict> {
  const observation: Observation = {
    format: OBSERVATION_FORMAT,
    takenAt: new Date().toISOString(),
    target,
    members,
    gaps: [],
  };
  const checked: Finding[] = [];
  let sliceEnd = 0;
  for (const finding of allFindings()) {
    if (performance.now() > sliceEnd) {
      await nextTurn();
      sliceEnd = performance.now() + SLICE_MILLIS;
    }
    try {
      const result = finding.check(observation);
      checked.push({ ...finding, check: () => result });
    } catch {
      checked.push(finding); // `diagnose` reports a check that throws as undecided.
    }
  }
  const { verdict, status, symptoms, problems, advisories, healthy, undecided } = diagnose(
    observation,
    checked,
  );
  const isSilent = !members.some(({ reachable }) => reachable);
  return {
    status: isSilent ? "critical" : status === "unknown" ? "warning" : status,
    text: isSilent ? "No member is responding. Run cairn doctor on a member's host." : verdict,
    passed: isSilent ? 0 : healthy,
    undecided: undecided.length,
    // Without any response, even the type of server is unknown.
    problems: isSilent ? [] : problems.map(row),
    charts: charts({ symptoms, problems }).filter(({ bars }) => bars.length > 0),
    advisories: advisories.map(row),
  };
}

function row({
  finding: { title, cause },
  occurrence: { severity, summary, fix },
}: Problem): Verdict["problems"][number] {
  return { severity, title, summary, cause, fix };
}
