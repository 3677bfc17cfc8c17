// Expires and renews leases. Proposes revocations of expired leases and checkpoints of long leases, and handles
// keepalives, locally or through the leader. A member revokes or renews leases only after it has confirmed its
// leadership.
import type { LeaseId } from "../../base/brand.ts";
import type { Cancellation } from "../../base/cancellation.ts";
import { IdMap } from "../../base/client-maps.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { HeldMemory } from "../../base/held-memory.ts";
import { type Key, keyToBytes } from "../../base/key.ts";
import type { Pace, Steps } from "../../base/pace.ts";
import type { WriteObserver } from "../../ports/call.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Metronome } from "../../ports/metronome.ts";
import { encodeLeaseRevokeRequest } from "../../wire/generated/etcdserverpb.ts";
import type { Job } from "../job.ts";
import { LeaseForwarder } from "../network/lease-forwarder.ts";
import { type LeaseTimeToLive, RENEW_ALONE } from "../network/transport.ts";
import type { Replica } from "../replica.ts";
import { afterAnnounced } from "../requests/announced.ts";
import type { ReadWaiter } from "../requests/applied-waits.ts";
import { EtcdFault } from "../requests/fault.ts";
import type { Waiter } from "../requests/proposals.ts";
import { RequestField } from "../requests/request.ts";
import { rulesOf } from "../rules.ts";
import { ExpiryTime } from "./expiry-time.ts";
import { LeaseCheckpoints } from "./lease-checkpoints.ts";

export interface RenewWaiter {
  /** `ttl` is in seconds, and 0 if the lease does not exist. */
  renewed(ttl: number): void;
  /** Called if this member is not the leader, or no longer is, so that another member must renew the lease. */
  notPrimary(): void;
  failed(error: EtcdError): void;
}

export interface TimeToLiveWaiter {
  found(lease: LeaseTimeToLive): void;
  failed(error: EtcdError): void;
}

const EXPIRY_INTERVAL_MILLIS = 500;
/** Half of etcd's leaseRevokeRate, for an interval of half a second. */
const REVOKES_PER_INTERVAL = 500;

const NO_LEASE: LeaseTimeToLive = { ttl: -1, grantedTtl: 0, keys: [] };

/** Returns the observer of the write that revokes an expired lease. */
export type ObserveExpiry = (id: LeaseId) => WriteObserver;
export type LeaseTime = Pick<ExpiryTime, "tick" | "now">;
type ClientInput = Readonly<Pick<HeldMemory, "inputWaitsSince">>;

export class LeaseKeeper implements Job {
  readonly #input: ClientInput;
  readonly #observeExpiry: ObserveExpiry | undefined;
  readonly #replica: Replica;
  readonly #time: LeaseTime;
  readonly #checkpoints: LeaseCheckpoints;
  readonly #forwarder: LeaseForwarder;
  #timer: Timer | undefined;
  /** True while this member confirms its leadership before it handles due leases. */
  #proving = false;
  /** Keepalives of expired leases. They get their response when the revocation is applied. */
  #waiting = new IdMap<LeaseId, RenewWaiter[]>();
  /** Keepalives that wait until an entry is applied here, which may never happen on a leader that hands over. */
  readonly #delayed = new Set<Pick<RenewWaiter, "notPrimary">>();

  /** `input` tells how long the clients' input, which may contain renewals, has been waiting to be read. */
  constructor(
    replica: Replica,
    input: ClientInput,
    observeExpiry: ObserveExpiry | undefined,
    time: LeaseTime = new ExpiryTime(replica.clock, replica.options.heartbeatMillis),
  ) {
    this.#input = input;
    this.#observeExpiry = observeExpiry;
    this.#replica = replica;
    this.#checkpoints = new LeaseCheckpoints(replica);
    this.#forwarder = new LeaseForwarder(replica, {
      renew: (id) => this.renewed(id),
      renewAll: (ids) => this.renewedAll(ids),
      timeToLive: (id, withKeys) => this.foundHere(id, withKeys),
    });
    this.#time = time;
  }

  /** Call once per heartbeat interval. */
  tick(): void {
    this.#time.tick(this.#input.inputWaitsSince);
  }

  /** A leader's pause does not count for leases, because their clients may have given up on it meanwhile. */
  paused(millis: number): void {
    const { lessor, clock } = this.#replica;
    if (lessor.isPrimary) lessor.extendOnce(millis, clock.now(), this.#time.now());
  }

  start(metronome: Metronome): void {
    this.#timer = metronome.every(
      EXPIRY_INTERVAL_MILLIS,
      () => this.proposeWhatIsDue(),
      (error) => this.#replica.fatal(error),
    );
  }

  stop(): void {
    this.#timer?.cancel();
    for (const waiter of this.#takeWaiting()) waiter.failed(errors.stopped);
  }

  #takeWaiting(): RenewWaiter[] {
    const waiting = [...this.#waiting.values()].flat();
    this.#waiting = new IdMap();
    return waiting;
  }

  /** Call when this leader has applied all entries of earlier terms. */
  promote(): void {
    const { lessor, clock, options } = this.#replica;
    const { electionMillis } = options;
    lessor.promote(clock.now(), electionMillis, rulesOf(options).keepsLeaseOverlap ? electionMillis : 0);
    this.#checkpoints.promoted();
  }

  /** Passes the remaining TTLs to the next leader. No member may run etcd; see LeaseCheckpoints. */
  beforeTransfer(): void {
    if (this.#replica.lessor.isPrimary) this.#checkpoints.proposeAll(this.#time.now());
  }

  /** Call when this member loses leadership. The new leader decides whether leases expire. */
  demote(): void {
    const { lessor } = this.#replica;
    if (!lessor.isPrimary) return;
    lessor.demote();
    for (const waiter of this.#delayed) if (this.#delayed.delete(waiter)) waiter.notPrimary();
    for (const waiter of this.#takeWaiting()) waiter.notPrimary();
  }

  /**
   * Renews a lease on the leader. The usual path, which needs no round trip to the other members, allocates no closure.
   */
  renew(id: LeaseId, waiter: RenewWaiter): void {
    const { engine } = this.#replica;
    if (!engine.isLeader) waiter.notPrimary();
    else if (engine.isActive || this.#replica.engine.canReadNow) this.#renewAsActiveLeader(id, waiter);
    else this.#renewAfterProof(id, waiter);
  }

  /** Renews a lease through the leader. */
  forward(id: LeaseId, waiter: RenewWaiter, cancellation?: Cancellation): void {
    this.#forwarder.renew(id, {
      cancellation,
      done: (ttl) => waiter.renewed(ttl),
      failed: (error) => (error === errors.leaseNotFound ? waiter.renewed(0) : waiter.failed(error)),
    });
  }

  /** Renews a lease only if this member is the leader; otherwise rejects with `notPrimary`. */
  renewed(id: LeaseId): Promise<number> {
    return new Promise((resolve, reject) => {
      this.renew(id, {
        renewed: resolve,
        notPrimary: () => reject(new EtcdFault(errors.notPrimary)),
        failed: (error) => reject(new EtcdFault(error)),
      });
    });
  }

  /**
   * Like `renewed`, for a batch. A lease that waits for its revocation, or for a stalled disk, must not hold up the batch
   * and those behind it, so its result is RENEW_ALONE.
   */
  renewedAll(ids: readonly LeaseId[]): Promise<number[]> {
    const { lessor, clock, options } = this.#replica;
    return new Promise((resolve, reject) => {
      const ttls = ids.map(() => RENEW_ALONE);
      const timer = clock.after(options.electionMillis / 2, () => resolve([...ttls]));
      let left = 1;
      const countDown = (): void => {
        if (--left > 0) return;
        timer.cancel();
        resolve(ttls);
      };
      let hasFailed = false;
      const failed = (error: EtcdError): void => {
        if (hasFailed) return;
        hasFailed = true;
        timer.cancel();
        reject(new EtcdFault(error));
      };
      const notPrimary = (): void => failed(errors.notPrimary);
      for (const [at, id] of ids.entries()) {
        const lease = lessor.lookup(id);
        if (lease !== undefined && lessor.isExpired(lease, this.#time.now())) continue;
        const renewed = (ttl: number): void => {
          ttls[at] = ttl;
          countDown();
        };
        left++;
        this.renew(id, { renewed, notPrimary, failed });
      }
      countDown();
    });
  }

  /** Queries the leader for the remaining time of a lease. */
  timeToLive(id: LeaseId, withKeys: boolean, waiter: TimeToLiveWaiter, cancellation?: Cancellation): void {
    const failed = (error: EtcdError): void =>
      error === errors.leaderChanged
        ? this.#askLeader(id, withKeys, waiter, cancellation)
        : waiter.failed(error);
    if (!this.#replica.engine.isLeader) this.#askLeader(id, withKeys, waiter, cancellation);
    else this.timeToLiveHere(id, withKeys, { found: (lease) => waiter.found(lease), failed }, cancellation);
  }

  #askLeader(id: LeaseId, withKeys: boolean, waiter: TimeToLiveWaiter, cancellation?: Cancellation): void {
    this.#forwarder.timeToLive(id, withKeys, {
      cancellation,
      done: (lease) => waiter.found(lease),
      failed: (error) => (error === errors.leaseNotFound ? waiter.found(NO_LEASE) : waiter.failed(error)),
    });
  }

  /** Looks a lease up only if this member is the leader; otherwise rejects with `leaderChanged`. */
  foundHere(id: LeaseId, withKeys: boolean): Promise<LeaseTimeToLive> {
    return new Promise((found, reject) => {
      this.timeToLiveHere(id, withKeys, { found, failed: (error) => reject(new EtcdFault(error)) });
    });
  }

  timeToLiveHere(
    id: LeaseId,
    withKeys: boolean,
    waiter: TimeToLiveWaiter,
    cancellation?: Cancellation,
  ): void {
    const lookUp = (): void => this.#lookUp(id, withKeys, waiter, cancellation);
    // An announced entry can change the keys of a lease, but not its TTL.
    if (withKeys) afterAnnounced(this.#replica, lookUp);
    else lookUp();
  }

  #lookUp(id: LeaseId, withKeys: boolean, waiter: TimeToLiveWaiter, cancellation?: Cancellation): void {
    const { lessor, clock } = this.#replica;
    this.#replica.whenCaughtUp({
      ready: () => {
        const lease = lessor.lookup(id);
        // A new leader may not have applied all grants of earlier terms.
        if (!lessor.isPrimary) waiter.failed(errors.leaderChanged);
        else if (lease === undefined) this.#findNone(id, waiter);
        else {
          const seconds = lessor.remainingSeconds(lease, clock.now());
          // Clients take a negative TTL for an expired lease.
          const ttl = lessor.isExpired(lease, this.#time.now()) ? seconds : Math.max(0, seconds);
          const { pacedWork } = this.#replica;
          const keys = () => keysToBytes(withKeys ? lease.keys : new Set(), pacedWork.pace);
          pacedWork.run(
            keys,
            {
              done: (found) => waiter.found({ ttl, grantedTtl: lease.ttl, keys: found }),
              failed: (error) => waiter.failed(error),
            },
            { cancellation, size: withKeys ? KEY_COST * lease.keys.size : 0 },
          );
        }
      },
      failed: (error) => waiter.failed(error),
    });
  }

  /**
   * Handles a lease that this member does not have. If a newer leader granted the lease, the client's retry finds it
   * there.
   */
  #findNone(id: LeaseId, waiter: TimeToLiveWaiter): void {
    const { lessor } = this.#replica;
    this.#prove({
      ready: () => {
        if (lessor.isPrimary && lessor.lookup(id) === undefined) waiter.found(NO_LEASE);
        else waiter.failed(errors.leaderChanged);
      },
      failed: (error) => waiter.failed(error),
    });
  }

  /** Call after a snapshot has replaced the leases. The lessor is then no longer primary. */
  replaced(): void {
    for (const waiter of this.#takeWaiting()) waiter.notPrimary();
  }

  /** Call after a revocation of this lease has been applied. */
  revoked(id: LeaseId): void {
    const waiters = this.#waiting.get(id);
    if (waiters === undefined || this.#replica.lessor.lookup(id) !== undefined) return;
    this.#waiting.delete(id);
    for (const waiter of waiters) waiter.renewed(0);
  }

  /**
   * A leader that recently heard from a quorum may renew known leases. It must confirm its leadership before it reports
   * a lease as unknown.
   */
  #renewAsActiveLeader(id: LeaseId, waiter: RenewWaiter): void {
    const { lessor, options } = this.#replica;
    if (lessor.lookup(id) === undefined) this.#renewAfterProof(id, waiter);
    else if (options.fastLeaseKeepAlive) this.#renewNow(id, waiter);
    // The revocation of the lease may be committed but not applied yet.
    else this.#replica.whenCaughtUp(this.#delay(id, waiter));
  }

  /** Returns the waiter that continues the renewal, unless it has gone to a new leader meanwhile. */
  #delay(id: LeaseId, waiter: RenewWaiter): ReadWaiter {
    this.keepUntilRenewed(id);
    const delayed = { notPrimary: () => waiter.notPrimary() };
    this.#delayed.add(delayed);
    return {
      ready: () => {
        if (this.#delayed.delete(delayed)) this.#renewNow(id, waiter);
      },
      failed: (error) => {
        if (this.#delayed.delete(delayed)) waiter.failed(error);
      },
    };
  }

  /** A renewal that has arrived in time counts from now, although its response has to wait. */
  keepUntilRenewed(id: LeaseId): void {
    const { lessor, clock } = this.#replica;
    const lease = lessor.lookup(id);
    if (lease !== undefined && !lessor.isExpired(lease, this.#time.now())) lessor.prolong(lease, clock.now());
  }

  #renewAfterProof(id: LeaseId, waiter: RenewWaiter): void {
    const { ready, failed } = this.#delay(id, waiter);
    this.#prove({
      ready,
      // Leadership could not be confirmed, so the client must try another member.
      failed: (error) => failed(error === errors.stopped ? error : errors.notPrimary),
    });
  }

  /** Confirms leadership: a leader that has lost its followers without noticing must not serve lease requests. */
  #prove(waiter: { ready(): void; failed(error: EtcdError): void }): void {
    if (this.#replica.engine.canReadNow) waiter.ready();
    else this.#replica.read(waiter);
  }

  #renewNow(id: LeaseId, waiter: RenewWaiter): void {
    const { lessor, clock, counters } = this.#replica;
    if (!lessor.isPrimary) {
      waiter.notPrimary();
      return;
    }
    const lease = lessor.lookup(id);
    if (lease === undefined) {
      waiter.renewed(0);
      return;
    }
    if (lessor.isExpired(lease, this.#time.now())) {
      const waiters = this.#waiting.get(id);
      if (waiters === undefined) this.#waiting.set(id, [waiter]);
      else waiters.push(waiter);
      return;
    }
    // The next leader would use the checkpoint instead of the renewed TTL.
    if (this.#checkpoints.has(lease)) {
      this.#checkpoints.remove(lease, this.#delay(id, waiter));
      return;
    }
    lessor.renew(lease, clock.now());
    counters.leasesRenewed++;
    waiter.renewed(lease.ttl);
  }

  /** Due leases are taken from the lessor only after this member has confirmed its leadership. */
  proposeWhatIsDue(): void {
    const { lessor, logger, localId } = this.#replica;
    this.#checkpoints.removeUsed();
    // The proof waits for the committed entries, and renewals may be waiting for them too.
    const now = this.#time.now();
    if (this.#proving || !lessor.hasDue(now)) return;
    this.#proving = true;
    this.#prove({
      ready: () => {
        this.#proving = false;
        this.#expire(now);
        this.#checkpoints.proposeDue();
      },
      failed: (error) => {
        this.#proving = false;
        if (error === errors.stopped) return;
        logger.warn("Ignore the lease revoking request because current member isn't a leader", {
          "local-member-id": localId,
        });
      },
    });
  }

  #expire(now: number): void {
    const { lessor, counters, logger } = this.#replica;
    for (const id of lessor.expired(now, REVOKES_PER_INTERVAL)) {
      const waiter: Waiter = {
        applied: ({ error }) => {
          if (error === undefined) counters.leasesExpired++;
          else if (error !== errors.leaseNotFound) logFailure(error);
        },
        failed: logFailure,
      };
      // Propose as "leader", so that the revocation is not held for the next leader, which might already have renewed
      // the lease.
      const body = encodeLeaseRevokeRequest({ id });
      this.#replica.proposer.propose(RequestField.LeaseRevoke, body, waiter, "leader", {
        observer: this.#observeExpiry?.(id),
      });
      // Only logs the failure, because the lessor reports the expired lease again after its retry interval.
      function logFailure(error: EtcdError): void {
        if (error === errors.stopped) return;
        const hex = BigInt.asUintN(64, id).toString(16).padStart(16, "0");
        logger.warn("failed to revoke lease", { "lease-id": hex, error: error.message });
      }
    }
  }
}

/** Cost of converting one key, in steps. */
const KEY_COST = 3;

/** Converts the keys in slices, because a lease may have any number of them. */
function* keysToBytes(keys: Iterable<Key> & { readonly size: number }, pace: Pace): Steps<Uint8Array[]> {
  // Thousands of these calls may arrive in one turn, so even the list of a large lease is copied only in a later one.
  if (keys.size > pace.left) yield;
  const bytes: Uint8Array[] = [];
  for (const key of [...keys]) {
    bytes.push(keyToBytes(key));
    pace.left -= KEY_COST;
    if (pace.left <= 0) yield;
  }
  return bytes;
}
