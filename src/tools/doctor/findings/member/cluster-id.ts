// member.cluster-id: a member belongs to a different cluster than the others.

import { etcdctl, nameOf } from "../../facts/cluster-facts.ts";
import type { Finding, Occurrence } from "../../finding.ts";
import { logHit } from "../../judge.ts";
import type { MemberView, Observation } from "../../observation.ts";
import { recoverySteps } from "../../planner/recovery-steps.ts";

export const memberClusterId: Finding = {
  id: "member.cluster-id",
  title: "A member belongs to another cluster",
  symptom: "A new member is alone; the logs say `cluster ID mismatch`.",
  cause:
    "It was started with an old data directory, or with --initial-cluster-state=new, or its address leads to another cluster.",
  effect: "It serves other data than the rest: clients that reach it read and write the wrong cluster.",
  check: (seen) => {
    const views = seen.members.filter(({ status }) => status !== undefined);
    if (views.length === 0) return { occurrences: [], blind: ["no member answers"] };
    const main = mainCluster(views);
    const strangers = views.filter(({ status }) => status!.clusterId !== main.status!.clusterId);
    if (strangers.length > 0) return { occurrences: strangers.map((view) => occurrence(seen, view, main)) };
    const hit = logHit(seen, "cluster-id-mismatch");
    if (hit === undefined || hit.count === 0) return { occurrences: [] };
    return {
      occurrences: [
        {
          severity: "warning",
          subject: hit.name,
          summary: `${hit.name} exchanges messages with a member of another cluster`,
          evidence: [hit.evidence],
          against: ["all members that were reached have the same cluster ID: it may be over"],
          fix: recoverySteps(seen, { kind: "split" }),
          verify: etcdctl(seen, "endpoint status --cluster -w json   # one cluster_id"),
        },
      ],
    };
  },
};

/** The member with the most writes, and of equal ones that with the longest member list. */
function mainCluster(views: readonly MemberView[]): MemberView {
  const size = ({ memberList = [] }: MemberView): number => memberList.length;
  return views.toSorted((a, b) => b.status!.revision - a.status!.revision || size(b) - size(a))[0]!;
}

function occurrence(seen: Observation, stranger: MemberView, main: MemberView): Occurrence {
  const own = stranger.memberList?.find(({ id }) => id === stranger.id);
  const name = own?.name ?? nameOf(stranger);
  return {
    severity: "critical",
    subject: name,
    summary: `${name} is a member of another cluster than ${nameOf(main)}`,
    evidence: [
      {
        what: `cluster ID of ${name}`,
        value: stranger.status!.clusterId,
        threshold: main.status!.clusterId,
        span: "now",
      },
    ],
    against: ["the endpoints may name two clusters on purpose"],
    fix: recoverySteps(seen, { kind: "split" }),
    verify: etcdctl(seen, "endpoint status --cluster -w json   # one cluster_id"),
  };
}
