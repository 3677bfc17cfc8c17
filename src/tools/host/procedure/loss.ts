// Says what a restore or a join gives up, from the facts that the command has collected. It is pure, and must never
// call a plan lossless while a copy that the plan gives up was not compared.
import { countOf } from "../../../base/count-of.ts";
import type { Loss } from "../../../member/damage/salvage/loss.ts";
import type { Comparison } from "../copies/compare.ts";
import type { DirectoryFacts } from "../data-directory/facts.ts";
import { lossText } from "../data-directory/salvage.ts";
import type { Plan } from "./plan.ts";

type RestoreFacts = {
  /** The names of the other members: those that will join, and those of --gone. */
  readonly stopped: readonly string[];
  readonly gone: readonly string[];
  /** Set if the member's own data is restored although it is damaged. */
  readonly salvage?: Loss | undefined;
  /** Sentences about later writes in the backup, and in the node's other copies. */
  readonly inBackup?: string | undefined;
  readonly inOtherCopies?: string | undefined;
};

export type LossFacts = {
  readonly directory: Pick<DirectoryFacts, "condition" | "uncarried">;
  /** The directory's data, relative to the data that replaces it. Undefined if that is the directory's own. */
  readonly comparison: Comparison | undefined;
  /** Undefined for a join. */
  readonly restore?: RestoreFacts;
};

export type PlannedLoss = Pick<Plan, "loss" | "unknownLoss" | "isLossless"> & {
  readonly lostKeys: readonly string[];
};

export function plannedLoss({ directory, comparison, restore }: LossFacts): PlannedLoss {
  const { uncarried, condition } = directory;
  const { stopped = [], gone = [], salvage } = restore ?? {};
  const loss = sentences(
    salvage && lossText(salvage),
    comparison?.isContained === false && comparison.text,
    stopped.length > 0 &&
      hasNewerWrites(comparison) &&
      `These writes are also given up on ${stopped.join(", ")}, with any later ones that only they have.`,
    restore?.inBackup,
    restore?.inOtherCopies,
    restore && uncarried && `This node has ${uncarried}, which a restore does not carry over.`,
  );
  const isEndUnknown = comparison !== undefined && condition !== "whole" && condition !== "busy";
  const unknownLoss = sentences(
    gone.length > 0 && `Any writes that only ${gone.join(", ")} had received.`,
    comparison?.isContained &&
      !comparison.isProven &&
      `Changes to keys that ${restore ? "the restored data" : "the cluster"} has overwritten or deleted since. It has compacted them, so they were not compared.`,
    // A cluster that serves has ended such leases itself.
    restore &&
      comparison?.otherLeases !== undefined &&
      `This node has ${countOf(comparison.otherLeases, "lease")} that the restored data lacks.`,
    restore &&
      isEndUnknown &&
      (condition === "empty" || condition === "absent"
        ? "Any writes after the restored revision. The data directory has no data that would show them."
        : `Any writes after the restored revision. The data directory is ${condition}, so not all of them may be known.`),
    !restore && uncarried && `This node has ${uncarried}, which were not compared.`,
  );
  return {
    loss,
    unknownLoss,
    // A stopped member is compared only when it joins.
    isLossless: loss === undefined && unknownLoss === undefined && stopped.length === 0,
    lostKeys: comparison?.lostKeys ?? [],
  };
}

/** True if the old history goes beyond the data that replaces it, so that the other members have such writes too. */
export function hasNewerWrites(comparison: Comparison | undefined): boolean {
  return comparison?.relation === "ahead" || comparison?.relation === "forked";
}

function sentences(...parts: readonly (string | false | undefined)[]): string | undefined {
  return parts.filter(Boolean).join(" ") || undefined;
}
