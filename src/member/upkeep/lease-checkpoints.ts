// Records the remaining TTLs of leases in the log, so that the next leader does not start them again: periodically with
// etcd's feature gate LeaseCheckpoint, and otherwise only for an automatic transfer. A renewal must never be
// acknowledged while the log may end with a checkpoint of its lease.
import type { Checkpoint, Lease } from "../../core/lease/lessor.ts";
import { encodeLeaseCheckpointRequest } from "../../wire/generated/etcdserverpb.ts";
import { requestTimeoutMillis } from "../options.ts";
import type { Replica } from "../replica.ts";
import type { ReadWaiter } from "../requests/applied-waits.ts";
import { RequestField } from "../requests/request.ts";

/** etcd's maxLeaseCheckpointBatchSize, and half of its leaseCheckpointRate for an interval of half a second. */
const CHECKPOINTS_PER_BATCH = 1000;
const BATCHES_PER_INTERVAL = 500;

type Host = Pick<Replica, "lessor" | "clock" | "options" | "proposer">;

export class LeaseCheckpoints {
  readonly #replica: Host;
  /** The newest checkpoint that this member has proposed for a lease, and not yet removed. */
  readonly #proposed = new WeakMap<Lease, Checkpoint>();
  #removeAt = Number.POSITIVE_INFINITY;

  constructor(replica: Host) {
    this.#replica = replica;
  }

  has(lease: Lease): boolean {
    return lease.remainingTtl > 0 || this.#proposed.has(lease);
  }

  /** Removes the checkpoint through the log. A newer one may have been proposed when `ready` is called. */
  remove(lease: Lease, waiter: ReadWaiter): void {
    const removed = this.#proposed.get(lease);
    const body = encodeLeaseCheckpointRequest({ checkpoints: [{ id: lease.id, remainingTtl: 0 }] });
    this.#replica.proposer.propose(RequestField.LeaseCheckpoint, body, {
      applied: () => {
        if (this.#proposed.get(lease) === removed) this.#proposed.delete(lease);
        waiter.ready();
      },
      failed: (error) => waiter.failed(error),
    });
  }

  /** A lost checkpoint is repeated after its interval. */
  proposeDue(): void {
    const { lessor, clock } = this.#replica;
    this.#propose(lessor.dueCheckpoints(clock.now(), CHECKPOINTS_PER_BATCH * BATCHES_PER_INTERVAL));
  }

  /** `now` is the time by which leases are judged. */
  proposeAll(now: number): void {
    const { lessor, clock, options } = this.#replica;
    const checkpoints: Checkpoint[] = [];
    const stalledMillis = clock.now() - now;
    for (const { id, ttl, expiry } of lessor.unsortedLeases()) {
      // Only a lease near its end needs the time of a stall for a waiting renewal. Others would gain it at each transfer.
      const millis = Math.max(expiry - now - stalledMillis, Math.min(expiry - now, stalledMillis));
      // The next leader adds an election timeout.
      const remainingTtl = Math.max(1, Math.ceil((millis - options.electionMillis) / 1000));
      if (remainingTtl < ttl) checkpoints.push({ id, remainingTtl });
    }
    this.#propose(checkpoints);
    // If this member still leads by then, its transfer has failed.
    this.#removeAt = clock.now() + requestTimeoutMillis(options);
  }

  promoted(): void {
    this.#removeAt = 0;
  }

  /**
   * Removes the checkpoints of a finished transfer. An etcd without the feature gate never would, and would renew these
   * leases only for their remaining TTL if it joined the cluster, or was restored from its snapshot.
   */
  removeUsed(): void {
    const { lessor, clock, options } = this.#replica;
    if (options.leaseCheckpoint || !lessor.isPrimary || clock.now() < this.#removeAt) return;
    const used = lessor.unsortedLeases().filter(({ remainingTtl }) => remainingTtl > 0);
    this.#removeAt = used.length > 0 ? clock.now() + requestTimeoutMillis(options) : Number.POSITIVE_INFINITY;
    this.#propose(used.map(({ id }) => ({ id, remainingTtl: 0 })));
  }

  #propose(all: readonly Checkpoint[]): void {
    const replica = this.#replica;
    for (let at = 0; at < all.length; at += CHECKPOINTS_PER_BATCH) {
      const checkpoints = all.slice(at, at + CHECKPOINTS_PER_BATCH);
      const body = encodeLeaseCheckpointRequest({ checkpoints });
      if (replica.proposer.proposeUnconfirmed(RequestField.LeaseCheckpoint, body, "leader") !== undefined)
        return;
      for (const each of checkpoints)
        if (each.remainingTtl > 0) this.#proposed.set(replica.lessor.lookup(each.id)!, each);
    }
  }
}
