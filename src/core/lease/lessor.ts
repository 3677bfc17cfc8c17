// The lessor: all leases with their expiry times and attached keys. Only apply may grant, revoke or checkpoint a lease,
// so that all members agree. Only the primary lessor, which is the leader's, reports expired leases; nothing here
// deletes a key. The caller supplies the time.

import { assert } from "../../base/assert.ts";
import type { LeaseId } from "../../base/brand.ts";
import { IdMap } from "../../base/client-maps.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { Heap } from "../../base/heap.ts";
import type { Key } from "../../base/key.ts";
import { AttachedKeys } from "./attached-keys.ts";

/** etcd's MaxLeaseTTL, in seconds. */
export const LEASE_TTL_SECONDS_MAX = 9_000_000_000;
/** Maximum number of leases revoked per second after a change of leader (etcd's leaseRevokeRate). */
const REVOKES_PER_SECOND = 1000;
/** How long an expired lease waits before it is reported for revocation again. */
const REVOKE_RETRY_MILLIS = 3000;
/** Leases with a longer TTL are checkpointed this often (etcd's checkpoint interval). */
const CHECKPOINT_INTERVAL_MILLIS = 300_000;
/** The heap may contain this many entries of removed leases before it is rebuilt. */
const STALE_DUE_MAX = 1024;
/** Heap bytes of a lease without keys on the primary, for the memory quota. */
const LEASE_HEAP_BYTES = 400;

export type Lease = {
  readonly id: LeaseId;
  /** The granted TTL in seconds. */
  readonly ttl: number;
  /** The seconds remaining at the last checkpoint, or 0 if there was none. */
  remainingTtl: number;
  /** Monotonic milliseconds; Infinity while this member is not the primary. */
  expiry: number;
  /** The time of the next checkpoint, or Infinity if none is scheduled. */
  checkpointAt: number;
  /** The second at which this process has applied the grant; undefined if the lease was restored. */
  grantedSecond: number | undefined;
  /** True if a pause has extended the lease since its last renewal. */
  isExtended: boolean;
  readonly keys: AttachedKeys;
};

/** A lease's remaining TTL in seconds, to be recorded in the raft log. */
export type Checkpoint = { readonly id: LeaseId; readonly remainingTtl: number };

type Due = { readonly at: number; readonly id: LeaseId };

export class Lessor {
  #leases = new IdMap<LeaseId, Lease>();
  readonly #due = new Heap<Due>((a, b) => a.at < b.at);
  readonly #checkpoints = new Heap<Due>((a, b) => a.at < b.at);
  readonly #ttlSecondsMin: number;
  readonly #checkpointing: boolean;
  #primary = false;
  /** Until this time, the previous leader may still renew leases. */
  #overlapsUntil = 0;
  #keysHeapBytes = 0;

  /**
   * Shorter TTLs are raised to `ttlSecondsMin`; etcd uses ceil(1.5 × election timeout). If `checkpointing` is set,
   * `dueCheckpoints` returns the remaining TTLs of long leases.
   */
  constructor(ttlSecondsMin: number, checkpointing = false) {
    this.#ttlSecondsMin = ttlSecondsMin;
    this.#checkpointing = checkpointing;
  }

  get size(): number {
    return this.#leases.size;
  }

  /** An estimate of the memory that the leases and their keys take on V8's heap. */
  get heapBytes(): number {
    return this.size * LEASE_HEAP_BYTES + this.#keysHeapBytes;
  }

  get isPrimary(): boolean {
    return this.#primary;
  }

  grant(id: LeaseId, ttlSeconds: number, now: number): Lease | EtcdError {
    if (id === 0n) return errors.leaseNotFound;
    if (ttlSeconds > LEASE_TTL_SECONDS_MAX) return errors.leaseTtlTooLarge;
    if (this.#leases.has(id)) return errors.leaseExist;
    const ttl = Math.max(ttlSeconds, this.#ttlSecondsMin);
    return this.#insert(newLease(id, ttl, 0, Math.floor(now / 1000)), now);
  }

  /** Restores a lease from a checkpoint, a snapshot or an import. Replaces an existing one; never fails. */
  restore(id: LeaseId, ttl: number, remainingTtl: number, now: number): void {
    this.#keysHeapBytes -= this.#leases.get(id)?.keys.heapBytes ?? 0;
    this.#insert(newLease(id, ttl, remainingTtl), now);
  }

  /**
   * Replaces all leases with those of `other` when a snapshot is installed. `other` must not be used afterwards, and
   * this lessor is no longer primary.
   */
  replaceBy(other: Lessor): void {
    this.demote();
    this.#leases = other.#leases;
    this.#keysHeapBytes = other.#keysHeapBytes;
    other.#leases = new IdMap();
  }

  /** Removes the lease and returns its keys. The caller must delete them, in order. */
  revoke(id: LeaseId): AttachedKeys | EtcdError {
    const lease = this.#leases.get(id);
    if (lease === undefined) return errors.leaseNotFound;
    this.#leases.delete(id);
    this.#keysHeapBytes -= lease.keys.heapBytes;
    return lease.keys;
  }

  lookup(id: LeaseId): Lease | undefined {
    return this.#leases.get(id);
  }

  attach(id: LeaseId, key: Key): void {
    const lease = this.#leases.get(id);
    assert(lease !== undefined, "a key is attached only to a lease that apply has checked");
    const before = lease.keys.heapBytes;
    lease.keys.add(key);
    this.#keysHeapBytes += lease.keys.heapBytes - before;
  }

  /**
   * Detaches a key. The lease may already be removed, because a revocation removes the lease before it deletes the
   * keys.
   */
  detach(id: LeaseId, key: Key): void {
    const keys = this.#leases.get(id)?.keys;
    if (keys === undefined) return;
    const before = keys.heapBytes;
    keys.delete(key);
    this.#keysHeapBytes += keys.heapBytes - before;
  }

  /** Detaches all keys of the lease if it has exactly `expected` keys. */
  detachAll(id: LeaseId, expected: number): boolean {
    const keys = this.#leases.get(id)?.keys;
    if (keys?.size !== expected) return false;
    this.#keysHeapBytes -= keys.heapBytes;
    keys.clear();
    return true;
  }

  isExpired(lease: Lease, now: number): boolean {
    return lease.expiry <= now;
  }

  /**
   * Restarts the lease's whole TTL. Primary only; the caller has checked that the lease has not expired. The lease keeps
   * what is left of the time that `promote` has added, because the previous leader may renew it after this one.
   */
  renew(lease: Lease, now: number): void {
    assert(this.#primary, "only the primary renews");
    lease.remainingTtl = 0;
    const keptUntil = Math.min(this.#overlapsUntil, lease.expiry - lease.ttl * 1000);
    this.#refresh(lease, now, Math.max(0, keptUntil - now));
    assert(lease.expiry >= now + lease.ttl * 1000, "a renewed lease has its whole TTL");
  }

  /** Lets the lease live for its whole TTL from `now` on this primary. Unlike `renew`, it leaves the checkpoint as it is. */
  prolong(lease: Lease, now: number): void {
    lease.expiry = Math.max(lease.expiry, now + lease.ttl * 1000);
  }

  /** Seconds left, rounded down as in Go, or the granted TTL while this lessor is not primary. */
  remainingSeconds(lease: Lease, now: number): number {
    if (lease.expiry === Number.POSITIVE_INFINITY) return lease.ttl;
    return Math.trunc((lease.expiry - now) / 1000);
  }

  /**
   * Stores the remaining TTL for the next primary. The expiry time on the current primary does not change.
   */
  checkpoint(id: LeaseId, remainingTtl: number, now: number): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    lease.remainingTtl = remainingTtl;
    if (this.#primary) this.#scheduleCheckpoint(lease, now);
  }

  /**
   * Returns up to `max` leases that need a checkpoint now. Each lease is due again after the checkpoint interval, even
   * if this checkpoint is never committed.
   */
  dueCheckpoints(now: number, max: number): Checkpoint[] {
    const due: Checkpoint[] = [];
    while (due.length < max) {
      const next = this.#checkpoints.peek();
      if (next === undefined || next.at > now) break;
      this.#checkpoints.pop();
      const lease = this.#leases.get(next.id);
      if (lease === undefined || lease.checkpointAt !== next.at || lease.expiry <= now) continue;
      this.#scheduleCheckpoint(lease, now);
      const remainingTtl = Math.ceil((lease.expiry - now) / 1000);
      if (remainingTtl < lease.ttl) due.push({ id: lease.id, remainingTtl });
    }
    return due;
  }

  /** All leases, in the order in which they were granted. */
  unsortedLeases(): Lease[] {
    return [...this.#leases.values()];
  }

  /** All leases, the next to expire first. */
  leases(): Lease[] {
    return this.unsortedLeases().sort((a, b) => (a.expiry === b.expiry ? 0 : a.expiry < b.expiry ? -1 : 1));
  }

  /**
   * Returns up to `max` leases that have expired at `now`. The same lease is not returned again before the retry
   * interval has passed.
   */
  expired(now: number, max: number): LeaseId[] {
    const ids: LeaseId[] = [];
    if (!this.#primary) return ids;
    while (ids.length < max) {
      const next = this.#due.peek();
      if (next === undefined || next.at > now) break;
      this.#due.pop();
      const lease = this.#leases.get(next.id);
      if (lease === undefined) continue;
      if (lease.expiry > now) {
        this.#due.push({ at: lease.expiry, id: lease.id });
        continue;
      }
      this.#due.push({ at: now + REVOKE_RETRY_MILLIS, id: lease.id });
      ids.push(lease.id);
    }
    return ids;
  }

  /** Whether `expired` or `dueCheckpoints` may return something. */
  hasDue(now: number): boolean {
    if (!this.#primary) return false;
    return isDue(this.#due.peek(), now) || isDue(this.#checkpoints.peek(), now);
  }

  /**
   * Called when this member becomes the leader. Every lease gets its full remaining TTL plus `extendMillis`, because
   * the old leader may have renewed it without this member's knowledge. Leases that would expire in the same second are
   * spread out. A renewal keeps the added time for the next `overlapMillis`.
   */
  promote(now: number, extendMillis: number, overlapMillis: number = extendMillis): void {
    this.#primary = true;
    this.#overlapsUntil = now + overlapMillis;
    this.#due.clear();
    for (const lease of this.#leases.values()) {
      this.#refresh(lease, now, extendMillis);
      // A leader that was behind with applying may have checkpointed an earlier lease with the same id.
      if (!this.#checkpointing && lease.remainingTtl > 0 && lease.grantedSecond !== undefined)
        lease.expiry = Math.max(lease.expiry, (lease.grantedSecond + lease.ttl) * 1000 + extendMillis);
      this.#scheduleCheckpoint(lease, now);
    }
    this.#spread();
  }

  /** Lets every lease live longer, because keepalives have been refused for the last `millis`. */
  extend(millis: number, now: number): void {
    for (const lease of this.#leases.values()) if (lease.expiry > now - millis) postpone(lease, millis, now);
  }

  /**
   * Like `extend`, after a pause, for the leases that had not expired at `since`. Each is extended only once between two
   * renewals, or repeated pauses would keep it alive. A lease with half of its TTL left saves that for a later pause.
   */
  extendOnce(millis: number, now: number, since: number): void {
    for (const lease of this.#leases.values()) {
      if (lease.isExtended || lease.expiry <= since || lease.expiry > now + lease.ttl * 500) continue;
      lease.isExtended = true;
      postpone(lease, millis, now);
    }
  }

  demote(): void {
    this.#primary = false;
    this.#due.clear();
    this.#checkpoints.clear();
    for (const lease of this.#leases.values()) {
      lease.expiry = Number.POSITIVE_INFINITY;
      lease.checkpointAt = Number.POSITIVE_INFINITY;
    }
  }

  describe(): string {
    return `lessor: ${this.#leases.size} leases, ${this.#primary ? "primary" : "not primary"}`;
  }

  #insert(lease: Lease, now: number): Lease {
    this.#leases.set(lease.id, lease);
    if (this.#primary) {
      this.#refresh(lease, now, 0);
      this.#scheduleCheckpoint(lease, now);
    }
    return lease;
  }

  /**
   * Schedules the lease's next checkpoint. An earlier heap entry is not removed; `checkpointAt` identifies the valid
   * entry.
   */
  #scheduleCheckpoint(lease: Lease, now: number): void {
    if (!this.#checkpointing || secondsOf(lease) * 1000 <= CHECKPOINT_INTERVAL_MILLIS) return;
    lease.checkpointAt = now + CHECKPOINT_INTERVAL_MILLIS;
    this.#checkpoints.push({ at: lease.checkpointAt, id: lease.id });
  }

  /** The heap has one entry per lease. The entry of a renewed lease is moved lazily, when it reaches the top. */
  #refresh(lease: Lease, now: number, extendMillis: number): void {
    const before = lease.expiry;
    lease.isExtended = false;
    lease.expiry = now + secondsOf(lease) * 1000 + extendMillis;
    if (before === Number.POSITIVE_INFINITY || lease.expiry < before)
      this.#due.push({ at: lease.expiry, id: lease.id });
    if (this.#due.size > 2 * this.#leases.size + STALE_DUE_MAX) this.#rebuildDue();
  }

  /**
   * Rebuilds the expiry heap. Entries of revoked leases stay in the heap until they reach the top, so with long TTLs it
   * would otherwise grow without limit.
   */
  #rebuildDue(): void {
    this.#due.clear();
    for (const lease of this.#leases.values()) this.#due.push({ at: lease.expiry, id: lease.id });
  }

  /**
   * Spreads out expiry times as etcd does, so that at most N leases expire per second, where N is 3/4 of the revoke
   * rate. Each lease expires at least one second after the lease N positions ahead of it.
   */
  #spread(): void {
    if (this.#leases.size < REVOKES_PER_SECOND) return;
    const perSecond = (3 * REVOKES_PER_SECOND) / 4;
    const queue = this.leases();
    for (let i = perSecond; i < queue.length; i++)
      queue[i]!.expiry = Math.max(queue[i]!.expiry, queue[i - perSecond]!.expiry + 1000);
  }
}

function newLease(id: LeaseId, ttl: number, remainingTtl: number, grantedSecond?: number): Lease {
  const never = Number.POSITIVE_INFINITY;
  return {
    id,
    ttl,
    remainingTtl,
    expiry: never,
    checkpointAt: never,
    grantedSecond,
    isExtended: false,
    keys: new AttachedKeys(),
  };
}

/** No lease gets more than a renewal at `now` would give it. */
function postpone(lease: Lease, millis: number, now: number): void {
  lease.expiry = Math.max(lease.expiry, Math.min(lease.expiry + millis, now + lease.ttl * 1000));
}

/** Seconds that a refreshed lease gets: its remaining TTL from the last checkpoint, or the whole TTL. */
function secondsOf({ ttl, remainingTtl }: Lease): number {
  return remainingTtl > 0 ? Math.min(remainingTtl, ttl) : ttl;
}

function isDue(due: Due | undefined, now: number): boolean {
  return due !== undefined && due.at <= now;
}
