// Takes each grant and renewal that a client receives as a promise, and checks after every applied batch that the lease
// still exists. Unlike lease.ts, it needs neither a key on the lease nor a client that asks for it.

import type { LeaseId } from "../../base/brand.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import {
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  decodeLeaseRevokeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { isLikeEtcd } from "../etcd-member.ts";
import type { History } from "../history.ts";
import type { Machine } from "../machine.ts";
import type { EtcdLeaders } from "./etcd-leaders.ts";

/** A member that has applied the entry at `index` must have the lease until the time `until`. */
type Promised = { readonly index: number; readonly until: number };

export class LeasePromises {
  readonly #history: Pick<History, "violation">;
  readonly #machines: readonly Machine[];
  readonly #clockRateMax: number;
  readonly #etcdLeaders: EtcdLeaders;
  readonly #promised = new Map<bigint, Promised>();
  /** The leases whose revocation a client has requested. That request may take effect at any later time. */
  readonly #revoked = new Set<bigint>();
  /** The promises of the current event. A response leaves before the applied index includes its entry. */
  readonly #fresh: { readonly id: bigint; readonly until: number; readonly by: Machine }[] = [];
  #appliedMax = 0;

  constructor(
    history: Pick<History, "violation">,
    machines: readonly Machine[],
    clockRateMax: number,
    etcdLeaders: EtcdLeaders,
  ) {
    this.#etcdLeaders = etcdLeaders;
    this.#history = history;
    this.#machines = machines;
    this.#clockRateMax = clockRateMax;
  }

  /** The TTL counts from the start of the call, because its response may leave late. */
  calling(
    machine: Machine,
    path: string,
    request: Uint8Array | undefined,
  ): ((response: Uint8Array) => void) | undefined {
    const began = machine.clock.now();
    const promise = ({ id, ttl }: { readonly id: bigint; readonly ttl: number }): void => {
      if (ttl > 0) this.#fresh.push({ id, until: began + (ttl * 1000) / this.#clockRateMax, by: machine });
    };
    if (path === "/etcdserverpb.Lease/LeaseGrant")
      return (response) => promise(decodeLeaseGrantResponse(response));
    if (path === "/etcdserverpb.Lease/LeaseKeepAlive")
      return (response) => {
        if (!this.#etcdLeaders.mayBeUncovered(began)) promise(decodeLeaseKeepAliveResponse(response));
      };
    if (path === "/etcdserverpb.Lease/LeaseRevoke" && request !== undefined) this.#revoking(request);
    return undefined;
  }

  /** Call when the member has applied entries. */
  applied(machine: Machine): void {
    const { engine, lessor } = machine.member.replica;
    this.#appliedMax = Math.max(this.#appliedMax, engine.appliedIndex);
    const now = machine.clock.now();
    if (isLikeEtcd(machine) && lessor.isPrimary) this.#checkNoCheckpoint(machine);
    for (const [id, { index, until }] of this.#promised) {
      const hasEnded = engine.appliedIndex >= index && lessor.lookup(id as LeaseId) === undefined;
      if (now >= until || hasEnded) this.#promised.delete(id);
      if (now < until && hasEnded)
        this.#history.violation(
          `lease ${id} has ended on ${machine.memberOptions.name}, ${Math.ceil(until - now)} ms before its TTL`,
        );
    }
  }

  /** Call after every event, and after `applied`. */
  eventEnded(): void {
    if (this.#fresh.length === 0) return;
    for (const { id, until, by } of this.#fresh.splice(0)) {
      // If the member has died in this event, the index of the grant is unknown.
      if (this.#revoked.has(id) || by.memberIfAny === undefined) continue;
      this.#promised.set(id, {
        index: this.#appliedMax,
        until: Math.max(until, this.#promised.get(id)?.until ?? 0),
      });
    }
    // A deposed leader may have renewed a lease that has already ended.
    for (const machine of this.#machines) if (machine.memberIfAny !== undefined) this.applied(machine);
  }

  /** Without its feature gate, etcd never removes a checkpoint, and renews that lease only for the remainder. */
  #checkNoCheckpoint({ member, memberOptions }: Machine): void {
    const lease = member.replica.lessor.unsortedLeases().find(({ remainingTtl }) => remainingTtl > 0);
    if (lease !== undefined && !memberOptions.leaseCheckpoint)
      this.#history.violation(
        `${memberOptions.name} leads like etcd, but lease ${lease.id} has a checkpoint`,
      );
  }

  #revoking(request: Uint8Array): void {
    try {
      const { id } = decodeLeaseRevokeRequest(request);
      this.#revoked.add(id);
      this.#promised.delete(id);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
    }
  }
}
