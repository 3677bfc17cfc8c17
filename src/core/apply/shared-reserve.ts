// Shares the reserve above a full quota, when a few prefixes have filled the database: they may only be cleaned up, and
// the others may still create keys (decision 105). It is asked before a write is proposed, and never when it is applied.
import { isLeasePrefix, prefixOf } from "../../base/key-prefix.ts";
import type { PutRequest } from "../../wire/generated/etcdserverpb.ts";
import type { PrefixSize, PrefixSizes } from "../mvcc/prefix-sizes.ts";
import { cleansUp, isUpdate, type StoredValues } from "./put-effect.ts";
import { CREATED_SHARE_MAX, RESERVE_SHARE } from "./quota.ts";

/** A prefix is outsized if it has this share of what fills the quota. */
export const OUTSIZED_SHARE = 0.3;
/** The shares of the reserve that a full prefix may take with updates, by whether they clean up. */
export const UPDATE_SHARES = { no: 0.1, maybe: 0.4, yes: 1 } as const;
/** The shares of the reserve up to which keys are created. The rest stays for updates, leases and compaction. */
const CREATE_SHARES = { ofOnePrefix: 0.4, bytes: 0.9, memoryBytes: 0.5 };

/** One of a member's two quotas. `used` and `quota` are in bytes. */
export type Fill = {
  readonly measure: "bytes" | "memoryBytes";
  readonly used: number;
  readonly quota: number;
};
/** The sizes of the prefixes at some time, and the fill at that time. */
export type Sample = Fill & { readonly sizes: ReadonlyMap<string, number> };

export function sampleOf(prefixes: Iterable<PrefixSize>, fill: Fill): Sample {
  return { ...fill, sizes: new Map(Array.from(prefixes, (one) => [one.prefix, one[fill.measure]])) };
}

/** A cluster cannot do without the updates of these, even if they are what fills it. */
export function isVital(prefix: string): boolean {
  return isLeasePrefix(prefix) || /.\/(?:pods|minions)\/$/.test(prefix);
}

/** Lasts as long as one alarm. */
export class SharedReserve {
  readonly outsized: readonly string[];
  readonly #start: Sample;
  /** The outsized prefixes that have also caused the latest growth. A large one at rest keeps all its updates. */
  readonly #growing: readonly string[];
  readonly #leases: readonly string[];

  /** `start` is from the time of the alarm, and `earlier` from a time when there was still space. */
  constructor(start: Sample, earlier: Sample | undefined, prefixes: PrefixSizes) {
    const { sizes, used, measure } = start;
    const before = earlier?.measure === measure ? earlier : undefined;
    // A member that has started with a full database can recognize only a long history.
    const hasGrown = (prefix: string): boolean =>
      earlier === undefined
        ? prefixes.of(prefix)!.revisions > 2 * prefixes.of(prefix)!.keys
        : sizes.get(prefix)! - (before?.sizes.get(prefix) ?? 0) >=
          OUTSIZED_SHARE * (used - (before?.used ?? 0));
    this.#start = start;
    this.outsized = [...sizes.keys()].filter((prefix) => sizes.get(prefix)! >= OUTSIZED_SHARE * used);
    this.#growing = this.outsized.filter((prefix) => prefix !== "" && !isVital(prefix) && hasGrown(prefix));
    this.#leases = [...sizes.keys()].filter(isLeasePrefix);
  }

  get measure(): Fill["measure"] {
    return this.#start.measure;
  }

  /** The share of the reserve that the other prefixes have taken, apart from leases. */
  createdShare(prefixes: PrefixSizes, { used, quota }: Fill): number {
    const bytes = used - quota - this.#growthOf(prefixes, [...this.outsized, ...this.#leases]);
    return Math.max(0, Math.min(CREATED_SHARE_MAX, bytes / (RESERVE_SHARE * quota)));
  }

  #growthOf(prefixes: PrefixSizes, names: readonly string[]): number {
    const { measure, sizes } = this.#start;
    return names.reduce((sum, name) => sum + (prefixes.of(name)?.[measure] ?? 0) - (sizes.get(name) ?? 0), 0);
  }

  /** `cost` is that of the whole request, and `pending` that of the proposals before it, both in the fill's measure. */
  admits(
    store: StoredValues & { readonly prefixes: PrefixSizes },
    puts: readonly PutRequest[],
    { measure, used, quota }: Fill,
    cost: number,
    pending: number,
  ): boolean {
    const reserve = RESERVE_SHARE * quota;
    // The alarm may be that of a member with a smaller quota, whose reserve began where this member was then.
    const taken = used + pending + cost - Math.min(quota, this.#start.used);
    const ofLeases = Math.max(0, this.#growthOf(store.prefixes, this.#leases));
    const hasSpace =
      taken <= CREATE_SHARES[measure] * reserve && taken - ofLeases <= CREATED_SHARE_MAX * reserve;
    return puts.every((put) => {
      const prefix = prefixOf(put.key);
      const share = (this.#growthOf(store.prefixes, [prefix]) + pending) / reserve;
      if (isUpdate(store, put))
        return (
          used + cost < quota ||
          !this.#growing.includes(prefix) ||
          share < UPDATE_SHARES[cleansUp(store, put)]
        );
      // Keys outside any directory cannot be told apart.
      if (prefix === "" || this.outsized.includes(prefix)) return false;
      return hasSpace && share < CREATE_SHARES.ofOnePrefix;
    });
  }
}
