// Holds every finding and step against what the doctor has seen itself, which outranks what a log line suggests.
import type { FindingId } from "../../host/finding-ids.ts";
import { cluster, impairmentsOf, nameOf } from "../facts/cluster-facts.ts";
import type { Occurrence } from "../model/finding.ts";
import type { MemberView, Observation } from "../model/observation.ts";

/** Returns what was seen, as a clause, if that refutes the finding. */
type Refutation = (observation: Observation, occurrence: Occurrence) => string | false;

const subjectServes: Refutation = ({ members }, { subject }) => {
  const named = members.filter((one) => nameOf(one) === subject);
  return named.length > 0 && named.every(serves) && `${subject} serves`;
};

const allAgree: Refutation = (observation) => {
  const { members } = observation;
  const { listed } = cluster(observation);
  const isSame = (of: (member: MemberView) => unknown): boolean => new Set(members.map(of)).size === 1;
  const areAllSeen =
    listed.length === members.length && listed.every(({ id }) => members.some((one) => one.id === id));
  return (
    areAllSeen &&
    members.every(serves) &&
    isSame(({ status, memberList }) => `${status!.clusterId} ${status!.leader} ${memberList?.length}`) &&
    "all members serve, with one cluster ID and one leader"
  );
};

/** A stalled commit or a broken link is measured, and may begin after the reads, so nothing here refutes it. */
const REFUTATIONS: Readonly<Partial<Record<FindingId, Refutation>>> = {
  "member.down": subjectServes,
  "member.cluster-id": allAgree,
};

export function withoutContradictions(
  id: FindingId,
  observation: Observation,
  occurrence: Occurrence,
): Occurrence {
  const seen = REFUTATIONS[id]?.(observation, occurrence);
  if (seen)
    return {
      ...occurrence,
      severity: "info",
      title: "The members show otherwise",
      summary: `${occurrence.summary}, but ${seen}`,
      role: { stage: "risk", shows: undefined, causes: [] },
      against: [],
      fix: [],
    };
  const fix = occurrence.fix.filter(({ verb, on }, at, all) => {
    // An earlier step may have stopped the member.
    const isUntouched = all.slice(0, at).every((step) => !step.destructive && step.on !== on);
    return !(verb === "start" && isUntouched && subjectServes(observation, { ...occurrence, subject: on! }));
  });
  return { ...occurrence, fix };
}

/** It has answered a linearizable read, which needs a quorum. */
function serves(member: MemberView): boolean {
  const { reachable, status, readMillis, readError } = member;
  const hasLeader = status !== undefined && status.leader !== "0";
  return (
    reachable &&
    hasLeader &&
    readMillis !== undefined &&
    readError === undefined &&
    impairmentsOf(member).length === 0
  );
}
