// Judges the other voters' memory from their reports, as pure functions. An etcd member reports no figures, and always
// counts as having headroom.
import { type MemoryUse, type ProcessMemory, quotaShare } from "../../core/apply/memory-quota.ts";
import { conditionsOf, type Report } from "../network/peer-reports.ts";
import { canLead } from "./succession.ts";

/**
 * Data that takes no more than this share of a memory quota leaves ample headroom. Above it, a member starts to ask the
 * others, so that it knows their headroom when it reaches its quota.
 */
export const AMPLE_SHARE = 0.8;
/**
 * Applying stops at this share of the memory quota. Up to it, a compaction in the log can bring the member back. The
 * memory holds 2.2 quotas, and one more entry can add the tombstones of all keys.
 */
export const APPLY_SHARE_MAX = 1.5;
/** The same while no quorum has headroom, and the most that the present index and that of a snapshot may take together. */
export const INDEXES_SHARE_MAX = 2;

export type OwnMemory = { readonly use: MemoryUse; readonly limits: ProcessMemory };

/** Whether the member has neither run out of memory nor out of disk space. */
export function takesWrites(report: Report): boolean {
  return !conditionsOf(report).some((name) => name === "outOfMemory" || name === "diskFull");
}

/**
 * Whether the data that fills this member's quota would leave ample headroom in the other's. The other's own use does
 * not show that, because it may be behind.
 */
export function isLarger({ cairn }: Report, own: OwnMemory): boolean {
  if (cairn === undefined) return true;
  const { memory } = cairn;
  if (memory === undefined) return false;
  return [own.use, memory].some((use) => quotaShare(use, memory) < AMPLE_SHARE * quotaShare(use, own.limits));
}

export function hasHeadroom(report: Report, own: OwnMemory): boolean {
  const memory = report.cairn?.memory;
  const isFilled = memory !== undefined && quotaShare(memory, memory) > AMPLE_SHARE;
  return takesWrites(report) && !isFilled && isLarger(report, own);
}

/** The members that could lead and have headroom, or else all that could lead. */
export function successorsAmong(reports: readonly Report[], own: OwnMemory): readonly Report[] {
  const able = reports.filter(canLead);
  const withHeadroom = able.filter((each) => hasHeadroom(each, own));
  return withHeadroom.length > 0 ? withHeadroom : able;
}

/** What the cluster's data takes. A member that is out of memory may have stopped applying, so it does not know. */
export function largestUse(reports: readonly Report[], limits: ProcessMemory): MemoryUse | undefined {
  const uses = reports.flatMap((each) =>
    conditionsOf(each).includes("outOfMemory") ? [] : (each.cairn?.memory ?? []),
  );
  return uses.sort((a, b) => quotaShare(b, limits) - quotaShare(a, limits))[0];
}

/** The size of an etcd member's data is only an estimate, which must not keep a sound member from catching up. */
export function snapshotFits(reports: readonly Report[], { use, limits }: OwnMemory): boolean {
  const [used, largest] = [quotaShare(use, limits), largestUse(reports, limits)];
  if (largest === undefined) return used < 1;
  const share = quotaShare(largest, limits);
  return share < APPLY_SHARE_MAX && used + share <= INDEXES_SHARE_MAX;
}
