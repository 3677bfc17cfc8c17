// Keeps the store's sizes by prefix current, and decides with them which writes are proposed: under the quotas of
// --prefix-quota-bytes, and in the reserve of a full quota (decision 105).
import { latin1ToBytes, utf8FromBytes } from "../../base/bytes.ts";
import { humanBytes } from "../../base/go/human-bytes.ts";
import { prefixOf, startsWith } from "../../base/key-prefix.ts";
import { memoryQuotaBytes, memoryUseOf } from "../../core/apply/memory-quota.ts";
import { cleansUp, isUpdate, putsOf, repeatedBytes, type Write } from "../../core/apply/put-effect.ts";
import { databaseBytes, exceedsQuota, fitsReserve, RESERVE_SHARE } from "../../core/apply/quota.ts";
import {
  type Fill,
  isVital,
  OUTSIZED_SHARE,
  type Sample,
  SharedReserve,
  sampleOf,
  UPDATE_SHARES,
} from "../../core/apply/shared-reserve.ts";
import { type PrefixSizes, ROW_BYTES } from "../../core/mvcc/prefix-sizes.ts";
import type { Fields } from "../../ports/logger.ts";
import type { PutRequest } from "../../wire/generated/etcdserverpb.ts";
import type { PrefixQuota } from "../options.ts";
import type { Replica } from "../replica.ts";

/** Counting this many rows takes less than a millisecond. */
const SLICE_ROWS = 2048;
/** A member with less than this share of its own quotas cannot judge the alarm of another. */
const NEARLY_FULL = 0.8;
/** What has grown since the database had this share of its quota is the cause of the alarm. */
const EARLIER_SHARE = 0.9;
/** The memory of a new key, for a proposal whose key is not at hand. */
const KEY_MEMORY_BYTES = 256;
const START_POLLS = 20;
const LOG_MILLIS = 60_000;

type Parts = Pick<
  Replica,
  "store" | "lessor" | "options" | "proposals" | "logger" | "clock" | "log" | "stopped"
>;
/** `pendingBytes` were admitted here, and were not among the `seenBytes` of the store. */
type Account = PrefixQuota & { seenBytes: number; pendingBytes: number; loggedAt: number };

const shown = (prefix: string): string => utf8FromBytes(latin1ToBytes(prefix));

export class PrefixQuotas {
  readonly #parts: Parts;
  readonly #accounts: readonly Account[];
  #polls = 0;
  #isCounting = false;
  #earlier: Sample | undefined;
  #reserve: SharedReserve | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#accounts = (parts.options.prefixQuotas ?? []).map((quota) => ({
      ...quota,
      seenBytes: 0,
      pendingBytes: 0,
      loggedAt: Number.NEGATIVE_INFINITY,
    }));
  }

  /** A snapshot replaces the store. */
  get #sizes(): PrefixSizes {
    const { prefixes } = this.#parts.store;
    if (prefixes.chosen.length !== this.#accounts.length)
      prefixes.choose(this.#accounts.map(({ prefix }) => prefix));
    return prefixes;
  }

  /** Call it once per heartbeat. `isFull` says whether a quota alarm is raised or proposed. */
  poll(isFull: boolean): void {
    // Counting a large store would delay the end of a start, so it waits unless a quota needs it.
    const isStarting =
      this.#polls++ < START_POLLS && !this.#sizes.isKnown && this.#parts.store.rows > SLICE_ROWS;
    if (isStarting && !isFull && this.#accounts.length === 0) return;
    if (!this.#isCounting) this.#count();
    if (isFull) return void this.#sharedReserve();
    this.#reserve = undefined;
    const fill = this.#fullest();
    const hasChanged =
      this.#earlier === undefined || Math.abs(fill.used - this.#earlier.used) > fill.quota / 100;
    if (hasChanged && !this.#isCounting && fill.used <= EARLIER_SHARE * fill.quota)
      this.#earlier = sampleOf(this.#sizes.all(), fill);
  }

  #count(): void {
    this.#isCounting = !this.#parts.stopped && !this.#sizes.slice(SLICE_ROWS);
    if (this.#isCounting) this.#parts.log.timeBudget.schedule("prefixes", () => this.#count());
  }

  /** Whether the write fits the quotas that the operator has set for its prefixes. */
  admits(write: Write, cost: number): boolean {
    if (this.#accounts.length === 0) return true;
    const puts = putsOf(write);
    return this.#accounts.every((account, at) => {
      const isInside = ({ key }: PutRequest): boolean => startsWith(key, account.prefix);
      return !puts.some(isInside) || this.#charge(account, at, puts.filter(isInside), cost);
    });
  }

  #charge(account: Account, at: number, puts: readonly PutRequest[], requestCost: number): boolean {
    const { store, proposals, clock, logger } = this.#parts;
    const { prefix, quotaBytes } = account;
    this.#sizes.catchUp(SLICE_ROWS);
    const { bytes } = this.#sizes.chosen[at]!;
    // A proposal that has failed never shows up in the store, but is no longer among the member's pending ones.
    const unseen = Math.max(0, account.pendingBytes - Math.max(0, bytes - account.seenBytes));
    account.pendingBytes = Math.min(unseen, proposals.bytes + proposals.size * ROW_BYTES);
    account.seenBytes = bytes;
    // The request's cost counts only the larger branch of a txn, but also the puts of other prefixes.
    const ownBytes = puts.reduce((sum, { key, value }) => sum + ROW_BYTES + key.length + value.length, 0);
    const cost = Math.min(ownBytes, requestCost) + repeatedBytes(store, puts);
    const excess = bytes + account.pendingBytes - quotaBytes;
    const mayUpdate = (put: PutRequest): boolean => {
      const effect = isVital(prefixOf(put.key)) ? "yes" : cleansUp(store, put);
      // One object must be deletable, however large it is.
      const counted = effect !== "no" && puts.length === 1 ? 0 : cost;
      return isUpdate(store, put) && excess + counted < UPDATE_SHARES[effect] * RESERVE_SHARE * quotaBytes;
    };
    if (excess + cost <= 0 || puts.every(mayUpdate)) {
      account.pendingBytes += cost;
      return true;
    }
    if (clock.now() - account.loggedAt < LOG_MILLIS) return false;
    account.loggedAt = clock.now();
    logger.warn("a prefix has reached its quota; rejecting its writes", {
      prefix: shown(prefix),
      "prefix-size": humanBytes(bytes),
      "quota-size": humanBytes(quotaBytes),
      advice: "delete keys of this prefix, and compact; or raise its --prefix-quota-bytes",
    });
    return false;
  }

  /** Whether a write may use the reserve of a full quota. If no prefix stands out, only updates may. */
  admitsToReserve(write: Write, requestCost: number): boolean {
    const { store, proposals, options } = this.#parts;
    const puts = putsOf(write);
    const cost = requestCost + repeatedBytes(store, puts);
    const reserve = this.#sharedReserve();
    const fill = this.#fillOf(reserve?.measure ?? "bytes");
    // Below the quota, a request has only etcd's cost.
    const counted = exceedsQuota(this.#parts, cost, options.quotaBytes) ? cost : requestCost;
    if (!fitsReserve(this.#parts, counted, options.quotaBytes, reserve?.createdShare(store.prefixes, fill)))
      return false;
    if (reserve === undefined) return puts.every((put) => isUpdate(store, put));
    if (fill.measure === "bytes") return reserve.admits(store, puts, fill, cost, proposals.bytes);
    const memory = puts.reduce((sum, { key }) => sum + KEY_MEMORY_BYTES + key.length, 0);
    return reserve.admits(store, puts, fill, memory, proposals.size * KEY_MEMORY_BYTES);
  }

  #sharedReserve(): SharedReserve | undefined {
    const sizes = this.#sizes;
    if (!sizes.catchUp(SLICE_ROWS) && (!sizes.isKnown || this.#reserve === undefined)) return undefined;
    const fill = this.#fullest();
    // Both quotas can fill up, one after the other.
    if (fill.used >= fill.quota && fill.measure !== this.#reserve?.measure) this.#reserve = undefined;
    if (
      this.#reserve === undefined &&
      fill.used >= NEARLY_FULL * fill.quota &&
      this.#largest(fill).share >= OUTSIZED_SHARE
    )
      this.#reserve = new SharedReserve(sampleOf(sizes.all(), fill), this.#earlier, sizes);
    return this.#reserve;
  }

  /** For the log line of an alarm. */
  largestFields(measure: Fill["measure"]): Fields {
    this.#sizes.catchUp(SLICE_ROWS);
    const { prefix, share } = this.#largest(this.#fillOf(measure));
    if (prefix === "" || !this.#sizes.isKnown) return {};
    return { "largest-prefix": shown(prefix), "largest-prefix-percent": Math.round(100 * share) };
  }

  #largest({ measure, used }: Fill): { prefix: string; share: number } {
    let largest = { prefix: "", share: 0 };
    for (const one of this.#sizes.all())
      if (one[measure] / used > largest.share) largest = { prefix: one.prefix, share: one[measure] / used };
    return largest;
  }

  #fullest(): Fill {
    const [storage, memory] = [this.#fillOf("bytes"), this.#fillOf("memoryBytes")];
    return memory.used / memory.quota > storage.used / storage.quota ? memory : storage;
  }

  #fillOf(measure: Fill["measure"]): Fill {
    const { quotaBytes, memory } = this.#parts.options;
    if (measure === "bytes") return { measure, used: databaseBytes(this.#parts), quota: quotaBytes };
    const quota = memory === undefined ? Number.POSITIVE_INFINITY : memoryQuotaBytes(memory.limitBytes);
    return { measure, used: memoryUseOf(this.#parts).indexBytes, quota };
  }
}
