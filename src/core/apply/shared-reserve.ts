// Shares the reserve above a full quota among the prefixes, as a switch shares its buffer among queues: each may have grown
// by at most a multiple of what is still free (Choudhury and Hahne, 1998; decision 105). It is asked before a write is
// proposed, and never when it is applied.
import { isLeasePrefix } from "../../base/key-prefix.ts";
import type { Lessor } from "../lease/lessor.ts";
import type { PrefixSize } from "../mvcc/prefix-sizes.ts";
import type { Store } from "../mvcc/store.ts";
import { HEAP_WEIGHT } from "./memory-quota.ts";
import type { Effect } from "./put-effect.ts";
import { LEASE_BYTES, RESERVE_SHARES } from "./quota.ts";

/** A prefix is large if it has this share of the database. */
const LARGE_SHARE = 0.3;
/** The part of the reserve that only leases may take. */
const LEASES_SHARE = 1 / 3;
/** The multiples of the free reserve. With 1, a prefix gets half of what the others have left, and with 2 two thirds. */
const ALPHA = { small: { create: 1, update: 1, cleanUp: 2 }, large: { create: 0, update: 0.25, cleanUp: 2 } };

/** etcd's own leases count as a prefix. No key has it, because it lacks the last slash. */
export const GRANTS = "grants";
const isOfLeases = (prefix: string): boolean => prefix === GRANTS || isLeasePrefix(prefix);

export type Measure = keyof typeof RESERVE_SHARES;
/** One of a member's two quotas, in bytes. */
export type Fill = { readonly quota: number; readonly used: number };
export type Claim = { readonly prefix: string; readonly effect: Effect };
type Parts = {
  readonly store: Pick<Store, "prefixes" | "compactedRevision">;
  readonly lessor: Pick<Lessor, "size" | "heapBytes">;
};

/** The reserve of one quota, for the duration of one alarm. */
export class SharedReserve {
  readonly #parts: Parts;
  readonly #measure: Measure;
  /** The lowest size of each prefix since the quota was reached. */
  readonly #lowest = new Map<string, number>();
  #newestRows: Iterator<PrefixSize> | undefined;
  /** The bytes above the quota that no prefix has been charged with yet. */
  #unexplained = Number.POSITIVE_INFINITY;
  #leasesGrowth = 0;
  /** The first keys of all new prefixes count as one prefix, or each of a flood of them would get a share. */
  #founded = 0;

  constructor(parts: Parts, measure: Measure) {
    this.#parts = parts;
    this.#measure = measure;
  }

  /**
   * Finds out who has taken what is above the quota already, so that a restart gives nobody a second share: those are the
   * newest rows, unless they were compacted. Reads up to `rowsMax` of them, and returns true when it is done.
   */
  open({ used, quota }: Fill, rowsMax: number): boolean {
    const { prefixes, compactedRevision } = this.#parts.store;
    if (this.#newestRows === undefined) {
      if (!prefixes.catchUp(rowsMax)) return false;
      for (const prefix of this.#prefixes) this.#lowest.set(prefix, this.#sizeOf(prefix));
      [this.#newestRows, this.#unexplained] = [prefixes.newestRows(compactedRevision), used - quota];
    }
    for (let left = rowsMax; left > 0 && this.#unexplained > 0; left--) {
      const row: PrefixSize | undefined = this.#newestRows.next().value;
      const bytes = Math.min(row?.[this.#measure] ?? this.#unexplained, this.#unexplained);
      if (row && this.#lowest.has(row.prefix))
        this.#lowest.set(row.prefix, this.#lowest.get(row.prefix)! - bytes);
      this.#unexplained -= bytes;
    }
    return this.#unexplained <= 0;
  }

  /** Call it once per heartbeat. A compaction gives back what a prefix has taken, but earns it no credit. */
  poll(): void {
    if (!this.#isKnown) return;
    for (const [prefix, size] of this.#lowest) this.#lowest.set(prefix, Math.min(size, this.#sizeOf(prefix)));
    this.#leasesGrowth = this.#prefixes.filter(isOfLeases).reduce((sum, one) => sum + this.#growthOf(one), 0);
  }

  /** `bytes` is what the request and the writes that are under way may add. */
  admits(claims: readonly Claim[], bytes: number, { used, quota }: Fill): boolean {
    const reserve = RESERVE_SHARES[this.#measure] * quota;
    const freeForLeases = quota + reserve - used - bytes;
    const free = freeForLeases - Math.max(0, LEASES_SHARE * reserve - this.#leasesGrowth);
    const fits = ({ prefix, effect }: Claim): boolean => {
      // Keys in no directory cannot be told apart.
      if (effect === "create" && (!this.#isKnown || prefix === "")) return false;
      const isLease = isOfLeases(prefix);
      const alphas = this.#sizeOf(prefix) < LARGE_SHARE * used ? ALPHA.small : ALPHA.large;
      const alpha = alphas[isLease && effect !== "create" ? "cleanUp" : effect];
      // Until the store is counted, any prefix but those of leases may have caused all the growth.
      const growth = this.#isKnown ? this.#growthOf(prefix) : Math.max(0, isLease ? 0 : used - quota);
      return growth + bytes <= alpha * (isLease ? freeForLeases : free);
    };
    const founds = claims.some(({ prefix, effect }) => effect === "create" && this.#sizeOf(prefix) === 0);
    if (!claims.every(fits) || (founds && this.#founded + bytes > free)) return false;
    if (founds) this.#founded += bytes;
    return true;
  }

  /** A snapshot replaces the store, which is then counted again. */
  get #isKnown(): boolean {
    return this.#unexplained <= 0 && this.#parts.store.prefixes.isKnown;
  }

  get #prefixes(): string[] {
    return [GRANTS, ...Array.from(this.#parts.store.prefixes.all(), ({ prefix }) => prefix)];
  }

  #growthOf(prefix: string): number {
    return Math.max(0, this.#sizeOf(prefix) - (this.#lowest.get(prefix) ?? 0));
  }

  #sizeOf(prefix: string): number {
    const { store, lessor } = this.#parts;
    if (prefix !== GRANTS) return store.prefixes.of(prefix)?.[this.#measure] ?? 0;
    return this.#measure === "bytes" ? LEASE_BYTES * lessor.size : HEAP_WEIGHT * lessor.heapBytes;
  }
}
