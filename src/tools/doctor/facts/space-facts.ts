// Functions for findings about the database's size: use of the quota, length of the history, and the commands
// that free space, for etcd and for Cairn.

import { type Shell, sh } from "../../../base/shell.ts";
import type { Step } from "../model/finding.ts";
import type { MemberView, Observation } from "../model/observation.ts";
import { sum } from "./api-view.ts";
import { cluster, etcdctl, nameOf } from "./cluster-facts.ts";
import { isCairn } from "./judge.ts";
import { gauge } from "./metrics-view.ts";
import { exceeds, isUnknown, type Observed } from "./observed.ts";

export const MEMORY_QUOTA_USED = "cairn_memory_quota_used_ratio";
export const MEMORY_NEEDED = "cairn_memory_needed_bytes";
export const COMPACTION_HELD = "cairn_compaction_held_seconds";
/** Below this share of the memory quota, the fixed costs of an index hide how it grows. */
const MEMORY_SHARE_MIN = 0.1;
const KEYS_TOTAL = "etcd_debugging_mvcc_keys_total";
const NOTABLE = 1.02;
const FULL_SHARE = 0.9;
/**
 * etcd raises the alarm for a write that does not fit. Writes are limited to 1.5 MiB, unless
 * --max-request-bytes is larger.
 */
const LARGEST_WRITE = 2 * 1024 ** 2;
/** Compacting more revisions in one step may need more memory than the machine has. */
export const COMPACT_AT_ONCE_MAX = 10_000_000;
const COMPACT_STEP = 1_000_000;

export type Space = {
  readonly used: number /** Without the free pages. */;
  readonly inUse: number;
  readonly quota: number;
  readonly share: number;
  /** True if Cairn reaches its memory quota before its database quota. `quota` is then the database size at that point. */
  readonly isMemoryBound?: boolean;
};

export function isFull({ used, quota, share }: Space): boolean {
  return share >= FULL_SHARE || quota - used < LARGEST_WRITE;
}

/** etcd before 3.6 reports its quota only in the metrics. */
export function quotaOf({ status, metrics }: MemberView): number | undefined {
  const quota = status?.dbSizeQuota || gauge(metrics, "etcd_server_quota_backend_bytes");
  return quota === undefined || quota <= 0 ? undefined : quota;
}

/** A member that is out of memory serves no clients, and its data may be arbitrarily old. */
export function isOutOfMemory({ metrics }: MemberView): boolean {
  return (gauge(metrics, MEMORY_NEEDED) ?? 0) > 0;
}

export function isFullDevice({ metrics, status }: MemberView): boolean {
  return (
    gauge(metrics, "cairn_device_full") === 1 ||
    (status?.errors.some((text) => text.includes("no space left on the device")) ?? false)
  );
}

export function spaceOf(member: MemberView): Space | undefined {
  if (isOutOfMemory(member)) return undefined;
  const used = member.status?.dbSize ?? gauge(member.metrics, "etcd_mvcc_db_total_size_in_bytes");
  const quota = quotaOf(member);
  if (used === undefined) return undefined;
  const memory = gauge(member.metrics, MEMORY_QUOTA_USED) ?? 0;
  if (memory > Math.max(MEMORY_SHARE_MIN, used / (quota ?? Infinity)))
    return { used, inUse: used, quota: used / memory, share: memory, isMemoryBound: true };
  if (quota === undefined) return undefined;
  const inUse =
    member.status?.dbSizeInUse ?? gauge(member.metrics, "etcd_mvcc_db_total_size_in_use_in_bytes") ?? used;
  return { used, inUse, quota, share: used / quota };
}

/** The member with the highest use of its quota. */
export function fullest({ members }: Observation): (Space & { readonly member: MemberView }) | undefined {
  return members
    .flatMap((member) => {
      const space = spaceOf(member);
      return space === undefined ? [] : [{ ...space, member }];
    })
    .sort((a, b) => b.share - a.share)[0];
}

export type History = { readonly revision: number; readonly compacted: number; readonly kept: number };

/** Revisions that no compaction has removed yet. */
export function historyOf({ members }: Observation): History | undefined {
  const revisions = members.flatMap(
    ({ status, metrics }) => status?.revision ?? gauge(metrics, "etcd_debugging_mvcc_current_revision") ?? [],
  );
  const compactions = members.flatMap(
    ({ hash, metrics }) =>
      hash?.compactRevision ?? gauge(metrics, "etcd_debugging_mvcc_compact_revision") ?? [],
  );
  if (revisions.length === 0 || compactions.length === 0) return undefined;
  const revision = Math.max(...revisions);
  const compacted = Math.max(0, ...compactions);
  return { revision, compacted, kept: Math.max(0, revision - compacted) };
}

export function isAllCairn({ members }: Observation): boolean {
  const up = members.filter(({ reachable }) => reachable);
  return up.length > 0 && up.every(isCairn);
}

/** The size of the present values, as estimated from a sample. */
export function liveBytesOf({ keys }: Observation): Observed<number> {
  const sizes = keys?.prefixes.flatMap(({ liveBytes }) => liveBytes ?? []) ?? [];
  return sizes.length === 0 ? { unknown: "the sizes of the keys" } : sizes.reduce((sum, size) => sum + size);
}

/** A compaction frees only what was overwritten or deleted. */
export function hasOldRevisions(observation: Observation): Observed<boolean> {
  if (historyOf(observation)?.kept === 0) return false;
  const metrics = fullest(observation)?.member.metrics;
  // etcd's count of keys includes the deleted ones, and Cairn's does not.
  const [old, indexed] = [gauge(metrics, "cairn_old_revisions"), gauge(metrics, KEYS_TOTAL)];
  const live = liveBytesOf(observation);
  const total = (field: "bytes" | "keys"): number =>
    sum(observation.keys!.prefixes.flatMap((row) => row[field] ?? []));
  if (old === 0) return false;
  if (!isUnknown(live) && total("bytes") > NOTABLE * live) return true;
  // A few old revisions can be large.
  if (isAllCairn(observation))
    return exceeds(old, (NOTABLE - 1) * (indexed ?? Infinity)) || { unknown: "the sizes of old revisions" };
  if (isUnknown(live)) return live;
  return (indexed ?? Infinity) > NOTABLE * total("keys");
}

/**
 * Steps that remove old revisions. `followsDeletion`: an earlier step deletes keys, whose space only a compaction at a
 * later revision than the observed one frees.
 */
export function compactSteps(observation: Observation, followsDeletion = false): Step[] {
  const history = historyOf(observation);
  const revision =
    history?.revision ?? Math.max(0, ...observation.members.map(({ status }) => status?.revision ?? 0));
  if (revision < 2) return [];
  const premises = followsDeletion ? [] : ([{ of: "old revisions" }] as const);
  const last = followsDeletion
    ? sh`$(${[etcdctl(observation, sh`get x -w fields`)]} | awk '/^"Revision"/ { print $3 }')`
    : sh`${revision}`;
  // Without --physical, etcd responds before the space is free, and the following defragmentation gains
  // little.
  const compact = (at: Shell): Shell =>
    etcdctl(
      observation,
      sh`--command-timeout=10m compact ${[isAllCairn(observation) ? sh`` : sh`--physical `]}${[at]}`,
    );
  if (history === undefined || history.kept <= COMPACT_AT_ONCE_MAX)
    return [
      {
        text: `remove old revisions${followsDeletion ? ", and with them what you have deleted" : ""}.`,
        command: compact(last),
        premises,
      },
    ];
  const from = history.compacted + COMPACT_STEP;
  return [
    {
      text: "remove old revisions a million at a time, so that the members' memory stays flat.",
      command: sh`for r in $(seq ${from} ${COMPACT_STEP} ${revision}) ${[last]}; do ${[compact(sh`$r`)]}; done`,
      premises,
    },
  ];
}

/**
 * Steps that return free pages to the file system, one member at a time and the leader last. Cairn does not
 * need them. `isCompacted`: they follow a compaction.
 */
export function defragSteps(
  observation: Observation,
  which: (member: MemberView) => boolean = () => true,
  isCompacted = false,
): Step[] {
  const { leader } = cluster(observation);
  const members = observation.members.filter(
    (member) => member.reachable && !isCairn(member) && which(member),
  );
  const ordered = [...members].sort((a, b) => Number(a === leader) - Number(b === leader));
  return ordered.map((member) => ({
    text: `defragment ${nameOf(member)}; it does not respond meanwhile${member === leader ? " (the leader, so last)" : ""}.`,
    command: etcdctl(observation, sh`--command-timeout=10m defrag`, member),
    premises: [{ of: "room for a copy", members: ordered.map(nameOf), isCompacted }],
    needsSpare: true,
    destructive: true,
  }));
}
