// The memory quota: the part of a member's memory limit that keys, revisions and leases may take (decision 311). It
// raises NOSPACE before the kernel or V8 would end the process. Members may have different limits, so it must never
// affect how an entry is applied.
import { BASE_BYTES } from "../../base/held-memory.ts";
import type { Lessor } from "../lease/lessor.ts";
import type { Store } from "../mvcc/store.ts";

/** The limits of the process, in bytes. */
export type ProcessMemory = {
  /** That of its cgroup, or else the host's memory. It can change at any time. */
  readonly limitBytes: number;
  readonly heapLimitBytes: number;
};

const MIB = 2 ** 20;
/**
 * The share of the remaining memory that is the quota. With the reserve for updates it is half, because a member that
 * receives a snapshot has two indexes. At other times the second half is for requests, and for the tombstones that
 * deleting adds before a compaction frees anything.
 */
const QUOTA_SHARE = 0.45;
const QUOTA_BYTES_MIN = 16 * MIB;
/** The index can address 16 GiB of keys. */
const QUOTA_BYTES_MAX = 12 * 1024 * MIB;
/** Objects on V8's heap count this many times, because garbage accumulates in proportion to them. */
export const HEAP_WEIGHT = 2;
/** The share of V8's heap for leases. A start, a checkpoint and a snapshot each make a temporary copy of them. */
const HEAP_SHARE = 0.25;
/** Memory per byte of database size, if the database is a history of updates with 25 bytes of key and value. */
const SMALL_UPDATE_MEMORY = 0.75;
/** The discount for Store.keptTombstones. It is limited to this share of the index, because their memory is still in use. */
const KEPT_SHARE_MAX = 0.2;
/** Kept tombstones that no compaction can free yet fill the quota only up to this share. */
const KEPT_FILL_MAX = 0.8;

type Data = {
  readonly store: Pick<Store, "memoryBytes" | "rows" | "keptTombstones" | "heapBytes">;
  readonly lessor: Pick<Lessor, "heapBytes">;
  readonly options: { readonly memory?: ProcessMemory };
};

export function memoryQuotaBytes(limitBytes: number): number {
  const bytes = Math.floor(QUOTA_SHARE * (limitBytes - BASE_BYTES));
  return Math.min(QUOTA_BYTES_MAX, Math.max(QUOTA_BYTES_MIN, bytes));
}

/** The smallest memory limit, in bytes, whose memory quota holds `indexBytes`: the inverse of memoryQuotaBytes. */
export function memoryLimitFor(indexBytes: number): number {
  return BASE_BYTES + Math.ceil(Math.min(QUOTA_BYTES_MAX, indexBytes) / QUOTA_SHARE);
}

/** `indexBytes` is what counts against the memory quota. It includes `heapBytes`, which also has a limit of its own. */
export type MemoryUse = { readonly indexBytes: number; readonly heapBytes: number };

export function memoryUseOf({ store, lessor }: Omit<Data, "options">): MemoryUse {
  const heapBytes = store.heapBytes + lessor.heapBytes;
  const discount = Math.min(KEPT_SHARE_MAX, store.keptTombstones.count / (store.rows || 1));
  return { indexBytes: (1 - discount) * store.memoryBytes + HEAP_WEIGHT * heapBytes, heapBytes };
}

/** `indexBytes` at the end of a compaction, and what it would have been without the share of Store.keptTombstones. */
export type CompactedUse = { readonly indexBytes: number; readonly otherBytes: number };

export function compactedUseOf(data: Omit<Data, "options">): CompactedUse {
  const { indexBytes, heapBytes } = memoryUseOf(data);
  const { keptTombstones, memoryBytes } = data.store;
  return { indexBytes, otherBytes: (1 - keptTombstones.share) * memoryBytes + HEAP_WEIGHT * heapBytes };
}

/**
 * The use by which writes are admitted and NOSPACE is raised. Only a compaction after another write frees the tombstones of
 * the compacted revision, so they must never be the reason why no write is admitted. The discount is fixed when the
 * compaction ends, which limits how far the index can grow beyond what the process has held then.
 */
export function chargedUseOf(
  data: Omit<Data, "options">,
  compacted: CompactedUse | undefined,
  { limitBytes }: ProcessMemory,
): MemoryUse {
  const use = memoryUseOf(data);
  if (compacted === undefined) return use;
  const { indexBytes, otherBytes } = compacted;
  const discount = indexBytes - Math.max(otherBytes, KEPT_FILL_MAX * memoryQuotaBytes(limitBytes));
  return discount <= 0 ? use : { ...use, indexBytes: Math.max(0, use.indexBytes - discount) };
}

/** The share of the memory quota that `use` takes under these limits. */
export function quotaShare({ indexBytes, heapBytes }: MemoryUse, memory: ProcessMemory): number {
  return Math.max(
    indexBytes / memoryQuotaBytes(memory.limitBytes),
    heapBytes / (HEAP_SHARE * memory.heapLimitBytes),
  );
}

/** Whether the limit of V8's heap is reached before the memory limit. */
export function isHeapBound(use: MemoryUse, memory: ProcessMemory): boolean {
  return quotaShare(use, memory) > use.indexBytes / memoryQuotaBytes(memory.limitBytes);
}

/** The used share of the memory quota: 1 if it is reached, and 0 if the limits are unknown. */
export function memoryQuotaUsed(data: Data): number {
  const { memory } = data.options;
  return memory === undefined ? 0 : quotaShare(memoryUseOf(data), memory);
}

/**
 * The memory limit, in bytes, with which the storage quota is reached before the memory quota, if each byte of the
 * database takes `memoryPerByte`. The default is that of small updates.
 */
export function memoryForQuota(quotaBytes: number, memoryPerByte: number = SMALL_UPDATE_MEMORY): number {
  return memoryLimitFor(memoryPerByte * quotaBytes);
}

/** The memory limit to advise for an index, in MiB. It leaves a quarter for growth. */
export function advisedLimitMib(indexBytes: number): number {
  return 16 * Math.ceil(memoryLimitFor(Math.max(QUOTA_BYTES_MIN, 1.25 * indexBytes)) / (16 * MIB));
}
