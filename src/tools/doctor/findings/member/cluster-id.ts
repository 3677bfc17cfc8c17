// member.cluster-id: a member belongs to a different cluster than the others.

import { replaceSteps } from "../../advice/replace-member.ts";
import { etcdctl, nameOf } from "../../facts/cluster-facts.ts";
import type { Finding, Occurrence } from "../../finding.ts";
import { logHit } from "../../judge.ts";
import type { MemberView, Observation } from "../../observation.ts";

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
          fix: [
            {
              text: "the log names the other address: stop what runs there, or correct the peer URL.",
              on: hit.name,
            },
          ],
          verify: etcdctl(seen, "endpoint status --cluster -w json   # one cluster_id"),
        },
      ],
    };
  },
};

/**
 * A member of the cluster to which most members belong. If two clusters are equal, the one with the longer
 * member list.
 */
function mainCluster(views: readonly MemberView[]): MemberView {
  const weight = (view: MemberView): number =>
    views.filter(({ status }) => status!.clusterId === view.status!.clusterId).length * 100 +
    (view.memberList?.length ?? 0);
  return views.reduce((best, view) => (weight(view) > weight(best) ? view : best));
}

function occurrence(seen: Observation, stranger: MemberView, main: MemberView): Occurrence {
  const own = stranger.memberList?.find(({ id }) => id === stranger.id);
  const name = own?.name ?? nameOf(stranger);
  // The intended cluster may still list the member, with another id.
  const listed = main.memberList?.find(
    (member) => member.name === name || member.peerUrls.some((url) => own?.peerUrls.includes(url)),
  );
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
    fix: replaceSteps(seen, name, listed, own?.peerUrls),
    verify: etcdctl(seen, "endpoint status --cluster -w json   # one cluster_id"),
  };
}
