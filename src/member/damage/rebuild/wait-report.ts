// What a member tells the operator when damaged logs keep its cluster from electing a leader. All members that have the
// same responses must name the same member and the same command.

import { compareEnds } from "../../../core/raft/log-matching.ts";
import type { Fields } from "../../../ports/logger.ts";
import { advice, reportedSalvageCommand } from "../../membership/advice.ts";
import type { Holdings } from "../../network/transport.ts";

export type Survey = {
  /** Of the members that have responded, including this one, in the order of their ids. */
  readonly holdings: readonly Holdings[];
  /** The names of the others. They are unreachable, or run etcd. */
  readonly absent: readonly string[];
};

/** `failure` says why this member could not write a reassembled log. */
export function waitReport({ holdings, absent }: Survey, failure: string | undefined): Fields {
  const damaged = holdings.filter(({ isRebuilding }) => isRebuilding).map(({ name }) => name);
  const best = holdings
    .filter(({ reach }) => reach.index > 0)
    .sort((a, b) => compareEnds(b.reach, a.reach) || Number(a.isRebuilding) - Number(b.isRebuilding))[0];
  const steps: string[] = [];
  if (failure !== undefined)
    steps.push(`remove the cause of this error, and the repair continues by itself: ${failure}`);
  if (absent.length > 0)
    steps.push(
      `start ${absent.join(", ")}, and check the network: the cluster may then recover by itself, without loss. ` +
        'If they already run, compare their data with "cairn inspect", because they may have more',
    );
  const otherwise = steps.length > 0 ? "only if that fails: " : "";
  steps.push(
    best === undefined
      ? `${otherwise}keep all data directories, and restore the newest backup with "cairn restore"`
      : `${otherwise}${best.name} has the most data, up to entry ${best.reach.index} of term ${best.reach.term}. ` +
          `Stop all members, and run on the node of ${best.name}: ${reportedSalvageCommand(best.command) ?? "cairn restore --from-member"}`,
  );
  return {
    ...advice(
      `the log is damaged on ${damaged.join(", ")}, and no member can prove to a quorum that it has every acknowledged write`,
      steps,
    ),
    "not-compared": absent,
    ...(best && {
      "best-member": best.name,
      command: reportedSalvageCommand(best.command) ?? "cairn restore --from-member",
    }),
  };
}
