// The one function that findings call for advice that touches data or membership.
import { replaceSteps } from "../advice/replace-member.ts";
import { restoreSteps } from "../advice/restore-steps.ts";
import { cluster } from "../facts/cluster-facts.ts";
import type { Step } from "../finding.ts";
import type { Observation } from "../observation.ts";

/** What a finding knows beyond the observation. `member` is a name. */
export type Concern =
  /** The member cannot run on its directory: that is damaged, wiped, or of a removed member. */
  | { readonly kind: "unusable"; readonly member: string }
  /** There is no quorum. */
  | { readonly kind: "quorum" }
  /** The members belong to several clusters. */
  | { readonly kind: "split" };

export function recoverySteps(seen: Observation, concern: Concern): Step[] {
  if (concern.kind !== "unusable") return restoreSteps(seen);
  const listed = cluster(seen).voters.find(({ name }) => name === concern.member);
  return replaceSteps(seen, concern.member, listed);
}
