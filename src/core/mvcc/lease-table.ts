// Assigns a small index to each lease id that rows refer to, so that a row needs only four bytes for its lease. Index 0
// means no lease. Also counts the rows per lease. Whether a lease exists is tracked only in src/core/lease.

import { type LeaseId, NO_LEASE } from "../../base/brand.ts";
import { IdMap } from "../../base/client-maps.ts";

const BUCKETS = 256;
/** Heap bytes of one id, for the memory quota. */
const ID_HEAP_BYTES = 140;

export class LeaseTable {
  /** Lease ids, by table index. */
  readonly ids: LeaseId[] = [NO_LEASE];
  readonly #counts: number[] = [0];
  readonly #free: number[] = [];
  /** Split into many small maps, because resizing a single large map would block the event loop. */
  readonly #buckets: (IdMap<LeaseId, number> | undefined)[] = new Array(BUCKETS).fill(undefined);

  /** The number of leases that have rows. */
  get size(): number {
    return this.ids.length - 1 - this.#free.length;
  }

  get heapBytes(): number {
    return this.size * ID_HEAP_BYTES;
  }

  /** Counts one more row with lease `id`, and returns the lease's table index. */
  retain(id: LeaseId): number {
    if (id === NO_LEASE) return 0;
    const bucket = this.#bucketOf(id);
    let index = bucket.get(id);
    if (index === undefined) {
      index = this.#free.pop() ?? this.ids.length;
      this.ids[index] = id;
      this.#counts[index] = 0;
      bucket.set(id, index);
    }
    this.#counts[index]!++;
    return index;
  }

  /** The index of `id`, or 0 when no row has this lease. */
  indexOf(id: LeaseId): number {
    return id === NO_LEASE ? 0 : (this.#bucketOf(id).get(id) ?? 0);
  }

  /**
   * Restores the ids of a checkpoint by index. adopt() then counts their rows, and seal() frees ids without
   * rows.
   */
  restore(ids: readonly LeaseId[]): void {
    for (let index = 1; index < ids.length; index++) {
      const id = ids[index]!;
      this.ids[index] = id;
      this.#counts[index] = 0;
      if (id !== NO_LEASE) this.#bucketOf(id).set(id, index);
    }
  }

  adopt(index: number): void {
    this.#counts[index]!++;
  }

  seal(): void {
    for (let index = 1; index < this.ids.length; index++) {
      if (this.#counts[index] !== 0) continue;
      this.#bucketOf(this.ids[index]!).delete(this.ids[index]!);
      this.ids[index] = NO_LEASE;
      this.#free.push(index);
    }
  }

  release(index: number): void {
    if (index === 0 || --this.#counts[index]! > 0) return;
    this.#bucketOf(this.ids[index]!).delete(this.ids[index]!);
    this.ids[index] = NO_LEASE;
    this.#free.push(index);
  }

  #bucketOf(id: LeaseId): IdMap<LeaseId, number> {
    const number = Number(BigInt.asUintN(8, id));
    let bucket = this.#buckets[number];
    if (bucket === undefined) {
      bucket = new IdMap();
      this.#buckets[number] = bucket;
    }
    return bucket;
  }
}
