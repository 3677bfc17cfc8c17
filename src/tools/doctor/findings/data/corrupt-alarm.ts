// data.corrupt-alarm: a member has found that its data are damaged or differ from the others'.

import { compareHashes } from "../../corrupt-member.ts";
import { evidence } from "../../evidence.ts";
import { etcdctl, nameOf } from "../../facts/cluster-facts.ts";
import type { Finding, Occurrence } from "../../finding.ts";
import { logHit } from "../../judge.ts";
import type { MemberView, Observation } from "../../observation.ts";
import { recoverySteps } from "../../planner/recovery-steps.ts";

export const dataCorruptAlarm: Finding = {
  id: "data.corrupt-alarm",
  title: "A member's data are corrupt",
  symptom: "Requests fail with `etcdserver: corrupt cluster`; `/health` says false.",
  cause: "The data of one member differ from the others', or were damaged on its disk.",
  effect:
    "etcd refuses requests until the alarm is disarmed. Clients of the member may have read wrong data.",
  check: (seen) => {
    const told = seen.members.filter(({ alarms }) => alarms !== undefined);
    const ids = new Set(
      told.flatMap(({ alarms = [] }) =>
        alarms.flatMap(({ alarm, memberId }) => (alarm === "CORRUPT" ? [memberId] : [])),
      ),
    );
    const ownWords = logHit(seen, "data-corrupt");
    const here = seen.members.find(({ name }) => name !== "" && name === ownWords?.name);
    const isDamagedHere = ownWords !== undefined && ownWords.count > 0 && here !== undefined;
    if (ids.size === 0 && isDamagedHere)
      return { occurrences: [occurrence(seen, here, [ownWords.evidence])] };
    if (ids.size === 0)
      return { occurrences: [], ...(told.length === 0 ? { blind: ["no member reported its alarms"] } : {}) };
    return { occurrences: corruptMembers(seen, ids).map((member) => occurrence(seen, member, [])) };
  },
};

/** The alarm may name no member, or one that only detected the difference. The hashes are more reliable. */
function corruptMembers(seen: Observation, ids: ReadonlySet<string>): readonly (MemberView | undefined)[] {
  const { odd, hasMajority } = compareHashes(seen);
  if (odd.length > 0 && hasMajority) return odd;
  return [...ids].map((id) => seen.members.find((member) => member.id === id));
}

function occurrence(
  seen: Observation,
  member: MemberView | undefined,
  more: Occurrence["evidence"],
): Occurrence {
  const name = member === undefined ? "a member" : nameOf(member);
  const { compared, odd } = compareHashes(seen);
  const raised = more.length > 0 ? more : [evidence("alarm CORRUPT", `raised for ${name}`, "none")];
  return {
    severity: "critical",
    ...(member === undefined ? {} : { subject: name }),
    summary: `the data of ${name} are corrupt`,
    evidence: raised,
    against:
      compared.length > 1 && odd.length === 0
        ? [`the data of ${compared.map(nameOf).join(", ")} are equal now: the alarm may be old`]
        : [],
    fix:
      member === undefined
        ? [
            {
              text: "find the member whose hash differs.",
              command: etcdctl(seen, "endpoint hashkv --cluster -w table"),
            },
          ]
        : recoverySteps(seen, { kind: "unusable", member: name }),
    verify: etcdctl(seen, "endpoint hashkv --cluster -w table   # equal hashes"),
  };
}
