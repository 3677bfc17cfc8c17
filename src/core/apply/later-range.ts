// Deferred ranges and `prev_kv` lists, whose rows are read after their write has been applied. Only the member with the
// waiting client reads the rows. If it read them during apply, a long read would make it fall behind the others.
// A read that meets damaged data is deferred too, so that the write does not wait for the repair. So is a large one while
// unread responses fill their memory.
import type { Revision } from "../../base/brand.ts";
import { copyBytes } from "../../base/bytes.ts";
import { isSingleKey } from "../../base/key.ts";
import { type RangeRequest, type RangeResponse, SortTarget } from "../../wire/generated/etcdserverpb.ts";
import type { Pin } from "../mvcc/pins.ts";
import type { Store } from "../mvcc/store.ts";
import type { ApplyContext } from "./context.ts";

/** The ranges of a txn are read immediately as long as they scan fewer keys than this in total. */
export const LATER_KEYS_MIN = 4096;
/** A key read at an old revision counts as this many keys, because its newer revisions must be skipped first. */
export const OLD_KEY_WEIGHT = 512;
/** A key that must be sorted counts as this many keys. */
const SORTED_KEY_WEIGHT = 64;

/** `fill` completes the response, once the rows have been read at the pinned revision `at`. */
export type LaterRange = {
  readonly request: RangeRequest;
  readonly fill: (rows: Omit<RangeResponse, "header">) => void;
  readonly at: Revision;
  /** For a range between two writes of a txn, the number of changes of revision `at` that are visible to the range. */
  readonly changes: number | undefined;
  readonly pins: Pin[];
};

/** `bytes` is the size of the response so far (see ResponseBudget). */
export type LaterRanges = { readonly ranges: readonly LaterRange[]; readonly bytes: number };

/**
 * The response to a write. If `later` is set, the caller must release the revisions that the deferred ranges have
 * pinned.
 */
export type WithLater<T> = T & { later?: LaterRanges };

/** The reads of one write. */
export type Reads = {
  readonly later: LaterRange[];
  /** The number of keys scanned so far by ranges that were eligible for deferral but were read immediately. */
  keysRead: number;
};

/** Whether a range of this many keys must be deferred. Otherwise they are counted as read. */
export function mustDefer(reads: Reads, keys: number): boolean {
  if (reads.keysRead + keys >= LATER_KEYS_MIN) return true;
  reads.keysRead += keys;
  return false;
}

/** Estimates how many keys a range may scan, including deleted keys. Stops counting at about LATER_KEYS_MIN. */
export function keysScanned(store: Store, request: RangeRequest, isCurrent: boolean): number {
  const { key, rangeEnd, countOnly, sortTarget } = request;
  if (isCurrent && (countOnly || isSingleKey(rangeEnd))) return 0;
  const keys = store.indexedKeysIn(key, rangeEnd, LATER_KEYS_MIN);
  // The cost of sorting by value depends on the values' length, so sorting even two keys may be too slow.
  if (sortTarget === SortTarget.VALUE && keys > 1) return LATER_KEYS_MIN;
  return keys * (sortTarget === SortTarget.KEY ? 1 : SORTED_KEY_WEIGHT) + (isCurrent ? 0 : OLD_KEY_WEIGHT);
}

export function laterRange(
  request: RangeRequest,
  fill: LaterRange["fill"],
  at: Revision,
  changes: number | undefined,
): LaterRange {
  const kept = { ...request, key: copyBytes(request.key), rangeEnd: copyBytes(request.rangeEnd) };
  return { request: kept, fill, at, changes, pins: [] };
}

/** Call when the write has ended. Pins the revisions of its deferred ranges, and attaches them to the response. */
export function withLater<T extends object>(
  { store, budget }: ApplyContext,
  response: T,
  { later }: Reads,
): WithLater<T> {
  if (later.length === 0 || !budget.isOpen) return response;
  for (const { at, changes, pins } of later) {
    pins.push(store.pin(at));
    if (changes !== undefined) pins.push(store.pin((at - 1) as Revision));
  }
  return Object.assign(response, { later: { ranges: later, bytes: budget.bytes } });
}

export function releaseLater({ ranges }: LaterRanges): void {
  for (const { pins } of ranges) for (const pin of pins) pin.release();
}
