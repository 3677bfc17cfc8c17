// Shares the reserve above a full quota among the prefixes, as a switch shares its buffer among queues: each may have grown
// by at most a multiple of what is still free (Choudhury and Hahne, 1998; decision 105). It is asked before a write is
// proposed, and never when it is applied.
import { isLeasePrefix } from "../../base/key-prefix.ts";
import type { PrefixSize } from "../mvcc/prefix-sizes.ts";
import type { ApplyContext } from "./context.ts";
import { HEAP_WEIGHT } from "./memory-quota.ts";
import type { Effect } from "./put-effect.ts";
import { LEASE_BYTES, RESERVE_SHARES } from "./quota.ts";

/** A prefix is large if it has this share of the quota. */
const LARGE_SHARE = 0.3;
const NEARLY_FULL = 0.8;
/** The part of the reserve that only leases may take. */
const LEASES_SHARE = 1 / 3;
/** The multiples of the free reserve. With 1, a prefix gets half of what the others have left, and with 2 two thirds. */
const ALPHA = { small: { create: 1, update: 1, cleanUp: 2 }, large: { create: 0, update: 0.25, cleanUp: 2 } };
/** etcd's own leases count as a prefix. No key has it, because it lacks the last slash. */
export const GRANTS = "grants";
const isOfLeases = (prefix: string): boolean => prefix === GRANTS || isLeasePrefix(prefix);

export type Claim = { readonly prefix: string; readonly effect: Effect };
type Data = Pick<ApplyContext, "store" | "lessor">;
/** One of a member's two quotas, in bytes. */
type Fill = () => { readonly used: number; readonly quota: number };

/** The reserve of one quota, for the duration of one alarm. */
export class SharedReserve {
  /** False if this quota has never been near its end, and so cannot be the reason for the alarm. */
  wasNearlyFull = false;
  readonly measure: keyof typeof RESERVE_SHARES;
  readonly #data: Data;
  readonly #fill: Fill;
  /** The lowest size of each prefix since the quota was crossed. */
  #lowest = new Map<string, number>();
  #wasBelow = false;
  #newestRows: Iterator<PrefixSize, undefined> | undefined;
  /** The bytes above the quota that no prefix has been charged with yet. */
  #unexplained = Number.POSITIVE_INFINITY;
  #leasesGrowth = 0;
  /** The first keys of all new prefixes count as one prefix, or each of a flood of them would get a share. */
  #founded = 0;

  constructor(data: Data, measure: keyof typeof RESERVE_SHARES, fill: Fill) {
    [this.#data, this.measure, this.#fill] = [data, measure, fill];
  }

  /**
   * Charges what is above the quota already to the newest rows, so that all members agree and a restart gives nobody a
   * second share. Reads up to `rowsMax` rows, and returns true when it is done.
   */
  open(rowsMax: number): boolean {
    const [{ prefixes, compactedRevision }, { used, quota }] = [this.#data.store, this.#fill()];
    this.wasNearlyFull ||= used >= NEARLY_FULL * quota;
    if (this.#newestRows === undefined || (this.#wasBelow && used >= quota)) {
      if (!prefixes.catchUp(rowsMax)) return false;
      this.#lowest = new Map(this.#prefixes.map((prefix) => [prefix, this.#sizeOf(prefix)]));
      this.#newestRows = prefixes.newestRows(compactedRevision);
      [this.#unexplained, this.#leasesGrowth] = [used - quota, 0];
    }
    this.#wasBelow = used < quota;
    for (let left = rowsMax; left > 0 && this.#unexplained > 0; left--) {
      const row = this.#newestRows.next().value;
      const bytes = Math.min(row?.[this.measure] ?? this.#unexplained, this.#unexplained);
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
  admits(claims: readonly Claim[], bytes: number): boolean {
    const { used, quota } = this.#fill();
    const reserve = RESERVE_SHARES[this.measure] * quota;
    // Deletions cannot be refused, so they must not take the others' space. Memory has no such slack.
    const deleted = this.measure === "bytes" ? this.#data.store.prefixes.tombstoneBytes : 0;
    const freeForLeases = quota + reserve - Math.min(used, Math.max(quota, used - deleted)) - bytes;
    const free = freeForLeases - Math.max(0, LEASES_SHARE * reserve - this.#leasesGrowth);
    const fits = ({ prefix, effect }: Claim): boolean => {
      if (effect !== "create" && used + bytes < quota) return true;
      // Keys in no directory cannot be told apart.
      if (effect === "create" && (!this.#isKnown || prefix === "")) return false;
      const isLease = isOfLeases(prefix);
      const alphas = this.#sizeOf(prefix) < LARGE_SHARE * quota ? ALPHA.small : ALPHA.large;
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
    return this.#unexplained <= 0 && this.#data.store.prefixes.isKnown;
  }

  get #prefixes(): string[] {
    return [GRANTS, ...Array.from(this.#data.store.prefixes.all(), ({ prefix }) => prefix)];
  }

  #growthOf(prefix: string): number {
    return Math.max(0, this.#sizeOf(prefix) - (this.#lowest.get(prefix) ?? 0));
  }

  #sizeOf(prefix: string): number {
    const { store, lessor } = this.#data;
    if (prefix !== GRANTS) return store.prefixes.of(prefix)?.[this.measure] ?? 0;
    return this.measure === "bytes" ? LEASE_BYTES * lessor.size : HEAP_WEIGHT * lessor.heapBytes;
  }
}
