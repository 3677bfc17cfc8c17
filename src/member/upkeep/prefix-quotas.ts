// Keeps the store's sizes by prefix current, and decides with them which writes are proposed: under the quotas of
// --prefix-quota-bytes, and in the reserve of a full quota.
import { latin1ToBytes, utf8FromBytes } from "../../base/bytes.ts";
import { humanBytes } from "../../base/go/human-bytes.ts";
import { isLeasePrefix, prefixOf, startsWith } from "../../base/key-prefix.ts";
import {
  type CompactedUse,
  chargedUseOf,
  compactedUseOf,
  memoryQuotaBytes,
  quotaShare,
} from "../../core/apply/memory-quota.ts";
import {
  effectOf,
  putsOf,
  repeatedBytes,
  type StoredValues,
  type Write,
} from "../../core/apply/put-effect.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import { type Claim, GRANTS, SharedReserve } from "../../core/apply/shared-reserve.ts";
import { type PrefixSizes, ROW_BYTES } from "../../core/mvcc/prefix-sizes.ts";
import type { PutRequest } from "../../wire/generated/etcdserverpb.ts";
import type { PrefixQuota } from "../options.ts";
import type { Replica } from "../replica.ts";

/** Counting this many rows takes less than a millisecond. */
const SLICE_ROWS = 2048;
/** The memory of a revision and a new key, without the key's bytes. */
const KEY_MEMORY_BYTES = 256;
/** The share by which updates may exceed an operator's quota. */
const EXCESS_SHARES = { update: 0.01, cleanUp: 0.05, lease: 0.1 };
const START_POLLS = 20;
const LOG_MILLIS = 60_000;

type Parts = Pick<
  Replica,
  "store" | "lessor" | "options" | "proposals" | "logger" | "clock" | "timeBudget" | "stopped" | "membership"
>;
/** `pendingBytes` were admitted here, and were not among the `seenBytes` of the store. */
type Account = PrefixQuota & { seenBytes: number; pendingBytes: number; loggedAt: number };

const shown = (prefix: string): string => utf8FromBytes(latin1ToBytes(prefix));

export class PrefixQuotas {
  readonly #parts: Parts;
  readonly #accounts: readonly Account[];
  #polls = 0;
  #isCounting = false;
  #reserves: SharedReserve[] = [];
  #compactedUse: CompactedUse | undefined;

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

  /** The share of the memory quota that counts for the alarm, and 0 if the limits are unknown. */
  get memoryCharged(): number {
    const { memory } = this.#parts.options;
    return memory === undefined
      ? 0
      : quotaShare(chargedUseOf(this.#parts, this.#compactedUse, memory), memory);
  }

  /** Call when a compaction has nothing left to delete. */
  compacted(): void {
    this.#compactedUse = compactedUseOf(this.#parts);
  }

  /** Call it once per heartbeat. `isFull` says whether a quota alarm is raised or proposed. */
  poll(isFull: boolean): void {
    // Counting a large store would delay the end of a start, so it waits unless a quota needs it.
    const isStarting =
      this.#polls++ < START_POLLS && !this.#sizes.isKnown && this.#parts.store.rows > SLICE_ROWS;
    if (isStarting && !isFull && this.#accounts.length === 0) return;
    this.#reserves = isFull ? this.#openReserves() : [];
    for (const reserve of this.#reserves) reserve.poll();
    if (!this.#isCounting) this.#count();
  }

  #count(): void {
    const isDone = (): boolean =>
      this.#sizes.slice(SLICE_ROWS) && this.#reserves.every((one) => one.open(SLICE_ROWS));
    this.#isCounting = !this.#parts.stopped && !isDone();
    if (this.#isCounting) this.#parts.timeBudget.schedule("prefixes", () => this.#count());
  }

  /** Whether the write fits the quotas that the operator has set for its prefixes. */
  admits(write: Write, cost: number, seen: StoredValues): boolean {
    if (this.#accounts.length === 0) return true;
    const puts = putsOf(write);
    return this.#accounts.every((account, at) => {
      const isInside = ({ key }: PutRequest): boolean => startsWith(key, account.prefix);
      return !puts.some(isInside) || this.#charge(account, at, puts.filter(isInside), cost, seen);
    });
  }

  #charge(
    account: Account,
    at: number,
    puts: readonly PutRequest[],
    requestCost: number,
    seen: StoredValues,
  ): boolean {
    const { proposals, clock, logger } = this.#parts;
    const { prefix, quotaBytes } = account;
    this.#sizes.catchUp(SLICE_ROWS);
    const { bytes } = this.#sizes.chosen[at]!;
    // A proposal that has failed never shows up in the store, but is no longer among the member's pending ones.
    const unseen = Math.max(0, account.pendingBytes - Math.max(0, bytes - account.seenBytes));
    account.pendingBytes = Math.min(unseen, proposals.bytes + proposals.size * ROW_BYTES);
    account.seenBytes = bytes;
    // The request's cost counts only the larger branch of a txn, but also the puts of other prefixes.
    const ownBytes = puts.reduce((sum, { key, value }) => sum + ROW_BYTES + key.length + value.length, 0);
    const cost = Math.min(ownBytes, requestCost) + repeatedBytes(seen, puts);
    const excess = bytes + account.pendingBytes - quotaBytes;
    const mayUpdate = (put: PutRequest): boolean => {
      const effect = effectOf(seen, put);
      if (effect === "create") return false;
      const kind = isLeasePrefix(prefixOf(put.key)) ? "lease" : effect;
      // One object must be deletable, however large it is.
      return excess + (kind !== "update" && puts.length === 1 ? 0 : cost) < EXCESS_SHARES[kind] * quotaBytes;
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

  /** Whether a write may use the reserve of a full quota. `write` is undefined for a lease. */
  admitsToReserve(write: Write | undefined, requestCost: number, seen: StoredValues): boolean {
    const puts = write === undefined ? [] : putsOf(write);
    const claims = puts.map((put): Claim => ({ prefix: prefixOf(put.key), effect: effectOf(seen, put) }));
    if (write === undefined) claims.push({ prefix: GRANTS, effect: "update" });
    const { proposals, membership } = this.#parts;
    const keyBytes = puts.reduce((sum, { key }) => sum + key.length, 0);
    const added = {
      bytes: proposals.bytes + requestCost + repeatedBytes(seen, puts),
      memoryBytes: KEY_MEMORY_BYTES * (proposals.size + claims.length) + keyBytes,
    };
    this.#sizes.catchUp(SLICE_ROWS);
    const reserves = this.#openReserves();
    // A member far below its own quotas cannot judge the alarm of another.
    if (claims.some(({ effect }) => effect === "create") && !reserves.some((one) => one.wasNearlyFull))
      return false;
    // A member sees only its own proposals, so it assumes that each of the others admits as much.
    return reserves.every((one) => one.admits(claims, added[one.measure] * membership.voters.length));
  }

  #openReserves(): SharedReserve[] {
    const [parts, { quotaBytes, memory }] = [this.#parts, this.#parts.options];
    if (this.#reserves.length === 0) {
      const storage = () => ({ used: databaseBytes(parts), quota: quotaBytes });
      const index = () => ({
        used: chargedUseOf(parts, this.#compactedUse, memory!).indexBytes,
        quota: memoryQuotaBytes(memory!.limitBytes),
      });
      this.#reserves.push(new SharedReserve(parts, "bytes", storage));
      if (memory !== undefined) this.#reserves.push(new SharedReserve(parts, "memoryBytes", index));
    }
    for (const reserve of this.#reserves) reserve.open(SLICE_ROWS);
    return this.#reserves;
  }
}
