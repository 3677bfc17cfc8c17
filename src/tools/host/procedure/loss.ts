// Says what a restore or a join gives up, from the facts that the command has collected. It is pure, and must never
// call a plan lossless while a copy that the plan gives up was not compared.
import { countOf } from "../../../base/count-of.ts";
import type { Loss } from "../../../member/damage/salvage/loss.ts";
import type { Comparison } from "../copies/compare.ts";
import { examples } from "../copies/lost-keys.ts";
import type { DirectoryFacts } from "../data-directory/facts.ts";
import { lossText } from "../data-directory/salvage.ts";
import type { Plan } from "./plan.ts";

/** The WAL of a damaged directory of etcd, relative to the restored data. */
export type WalFacts = {
  /** True if it is intact and of the same history, and the restored data has all of its entries. */
  readonly isContained: boolean;
  /** The keys whose last readable write the restored data lacks. */
  readonly laterKeys: readonly string[];
  /** Sentences about what is lost if it only seems to be of the same history. */
  readonly doubt?: string | undefined;
};

type RestoreFacts = {
  /** The names of the other members: those that will join, and those of --gone. */
  readonly stopped: readonly string[];
  readonly gone: readonly string[];
  /** The data of other members that still run during a dry run, relative to the restored data. */
  readonly running?: readonly Comparison[];
  /** Set if the member's own data is restored although it is damaged. */
  readonly salvage?: Loss | undefined;
  readonly wal?: WalFacts | undefined;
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
  const { stopped = [], gone = [], salvage, wal, running = [] } = restore ?? {};
  const newer = running.filter((one) => hasNewerWrites(one, undefined));
  const laterKeys = wal?.laterKeys ?? [];
  const loss = sentences(
    salvage && lossText(salvage),
    comparison !== undefined && isLoss(comparison, wal) && comparison.text,
    laterKeys.length > 0 && `The restored data lacks the WAL's last writes to ${examples(laterKeys)}.`,
    stopped.length > 0 &&
      hasNewerWrites(comparison, wal) &&
      `These writes are also given up on ${stopped.join(", ")}, with any later ones that only they have.`,
    !hasNewerWrites(comparison, wal) && newer[0]?.text,
    wal?.doubt,
    restore?.inBackup,
    restore?.inOtherCopies,
    restore && uncarried && `This node has ${uncarried}, which a restore does not carry over.`,
  );
  const isEndUnknown =
    comparison !== undefined && !wal?.isContained && condition !== "whole" && condition !== "busy";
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
    lostKeys: [
      ...new Set([
        ...(comparison !== undefined && isLoss(comparison, wal) ? (comparison.lostKeys ?? []) : []),
        ...laterKeys,
        ...newer.flatMap(({ lostKeys = [] }) => lostKeys),
      ]),
    ],
  };
}

/** A WAL that is contained settles what a damaged database leaves open, but not what that database contradicts. */
export function isLoss({ isContained, relation }: Comparison, wal: WalFacts | undefined): boolean {
  return !isContained && !(relation === "unknown" && wal?.isContained);
}

/** True if the old history goes beyond the data that replaces it, so that the other members have such writes too. */
export function hasNewerWrites(comparison: Comparison | undefined, wal: WalFacts | undefined): boolean {
  return (
    Boolean(wal?.laterKeys.length) || comparison?.relation === "ahead" || comparison?.relation === "forked"
  );
}

type Salvage = Pick<Loss, "revision" | "unreadableKeys">;

/** The operator has accepted only the loss that the plan named, and a failing disk may have lost more since. */
export function isAnnounced(found: Salvage, planned: Salvage | undefined): boolean {
  if (planned === undefined || found.revision < planned.revision) return false;
  const named = new Set(planned.unreadableKeys);
  return found.unreadableKeys.every((key) => named.has(key));
}

function sentences(...parts: readonly (string | false | undefined)[]): string | undefined {
  return parts.filter(Boolean).join(" ") || undefined;
}
