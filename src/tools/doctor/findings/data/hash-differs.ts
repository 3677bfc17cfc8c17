// data.hash-differs: members hold different data at the same revision.

import { type Comparison, compareHashes } from "../../corrupt-member.ts";
import { evidence } from "../../evidence.ts";
import { cluster, etcdctl, nameOf } from "../../facts/cluster-facts.ts";
import type { Finding, Occurrence } from "../../finding.ts";
import type { Observation } from "../../observation.ts";
import { recoverySteps } from "../../planner/recovery-steps.ts";

export const dataHashDiffers: Finding = {
  id: "data.hash-differs",
  title: "Members hold different data",
  symptom: "The same question gets different answers, depending on which member is asked.",
  cause: "A member's database was damaged, edited, or written by a version with a known fault.",
  effect: "Clients read and decide on wrong data, and every further write spreads the difference.",
  check: (seen) => {
    const { voters, learners } = cluster(seen);
    const comparison = compareHashes(seen);
    if (comparison.odd.length > 0) return { occurrences: occurrences(seen, comparison) };
    const isAlone = voters.length === 1 && learners.length === 0;
    if (isAlone || comparison.compared.length > 1) return { occurrences: [] };
    return { occurrences: [], blind: ["no hashes of two members at the same revision"] };
  },
};

function occurrences(seen: Observation, { compared, odd, hasMajority }: Comparison): Occurrence[] {
  const revision = odd[0]!.hash!.revision;
  const common = {
    severity: "critical" as const,
    evidence: compared.map((one) =>
      evidence(`hash of ${nameOf(one)} at revision ${revision}`, String(one.hash!.hash), "equal on all"),
    ),
    against: [],
    verify: etcdctl(seen, "endpoint hashkv --cluster -w table   # equal hashes"),
  };
  if (hasMajority)
    return odd.map((member) => ({
      ...common,
      subject: nameOf(member),
      summary: `${nameOf(member)} holds other data than the majority`,
      fix: recoverySteps(seen, { kind: "differs" }),
    }));
  return [
    {
      ...common,
      summary: `${odd.map(nameOf).join(" and ")} hold different data, and there is no majority`,
      fix: recoverySteps(seen, { kind: "differs" }),
    },
  ];
}
