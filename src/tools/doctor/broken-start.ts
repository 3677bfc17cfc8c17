// The finding of a member that cannot start because files of its data directory are missing or damaged. Its
// log shows this; the fix is to replace the member.

import { replaceSteps } from "./advice/replace-member.ts";
import { healSteps } from "./corrupt-member.ts";
import { cluster, etcdctl, nameOf } from "./facts/cluster-facts.ts";
import { isAllCairn } from "./facts/space-facts.ts";
import type { Step, Verdict } from "./finding.ts";
import { inLog } from "./judge.ts";
import type { Observation } from "./observation.ts";

/** `what` describes the fault; it follows the member's name in the summary. */
export function brokenStart(seen: Observation, pattern: string, what: string): Verdict {
  return inLog(seen, pattern, ({ name, evidence }) => {
    const view = seen.members.find((member) => nameOf(member) === name);
    // The member runs, so these log lines are old.
    if (view?.reachable === true) return undefined;
    return {
      severity: "critical",
      subject: name,
      summary: `${name} cannot start: ${what}`,
      evidence: [evidence],
      against: [],
      fix: steps(seen, name),
      verify: etcdctl(seen, "endpoint status --cluster -w table"),
    };
  });
}

function steps(seen: Observation, name: string): Step[] {
  const { voters, learners } = cluster(seen);
  const listed = [...voters, ...learners].find((member) => member.name === name);
  if (listed === undefined || voters.length < 2)
    return [
      { text: "keep a copy of its data directory.", on: name },
      { text: "restore the newest snapshot: no other member has the data.", on: name, destructive: true },
    ];
  const view = seen.members.find((member) => member.id === listed.id);
  return isAllCairn(seen) && view !== undefined ? healSteps(seen, view) : replaceSteps(seen, name, listed);
}
