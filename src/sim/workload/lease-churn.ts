// Grants leases, attaches keys, renews them for a while, and revokes them or lets them expire. Records the promised
// lifetimes for the lease checker.

import { sleep } from "../../ports/clock.ts";
import {
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  decodeLeaseRevokeResponse,
  decodeLeaseTimeToLiveResponse,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveRequest,
  encodeLeaseRevokeRequest,
  encodeLeaseTimeToLiveRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { leaseExpired } from "../check/lease.ts";
import { putRequest, SimClient } from "../client.ts";
import type { LeaseRecord, SimContext, Workload } from "../context.ts";
import type { Machine } from "../machine.ts";
import type { SeededRandom } from "../random.ts";

const CLIENTS = 3;

export const leaseChurn: Workload = {
  name: "lease-churn",
  run: async (sim, random) => {
    await Promise.all(
      Array.from({ length: CLIENTS }, async (_, n) => {
        for (let round = 1; sim.running; round++) {
          await new LeaseOwner(sim, random.fork(), n * 10_000 + round).live();
          await sleep(sim.clock, random.below(300));
        }
      }),
    );
  },
};

/** One lease, as its owner uses it. */
export class LeaseOwner {
  readonly #sim: SimContext;
  readonly #random: SeededRandom;
  readonly #client: SimClient;
  readonly #lease: LeaseRecord;
  #ttlMillis = 0;

  constructor(sim: SimContext, random: SeededRandom, id: number) {
    this.#sim = sim;
    this.#random = random;
    this.#client = new SimClient(sim);
    this.#lease = { id: BigInt(id), notBefore: 0, revoked: false };
    sim.leases.set(this.#lease.id, this.#lease);
  }

  /** The lease must not expire before this virtual time. */
  get notBefore(): number {
    return this.#lease.notBefore;
  }

  async live(): Promise<void> {
    const random = this.#random;
    const { id } = this.#lease;
    if (!(await this.grant(random.between(1, 6)))) return;
    const keys = random.between(0, 3);
    for (let n = 0; n < keys; n++)
      await this.#client.put(putRequest(`l/${id}/${n}`, `of ${id}`, { lease: id }));
    if (keys > 0 && random.once(3))
      await this.#client.put(putRequest(`l/${id}/0`, `still of ${id}`, { ignoreLease: true }));
    if (keys > 0 && random.once(3)) await this.#client.put(putRequest(`l/${id}/0`, "free again"));
    for (let renewals = random.below(4); renewals > 0; renewals--) {
      await sleep(this.#sim.clock, random.below(this.#ttlMillis));
      if (!(await this.renew())) return;
    }
    if (random.once(3)) await this.#revoke();
    else await this.waitForExpiry(() => this.#sim.running);
  }

  /** Sends the grant to `at` if that machine is up, otherwise to any machine. */
  async grant(ttl: number, at?: Machine): Promise<boolean> {
    const began = this.#sim.clock.now();
    const request = encodeLeaseGrantRequest({ id: this.#lease.id, ttl });
    const granted = await this.#client.call("Lease/LeaseGrant", request, decodeLeaseGrantResponse, at);
    if (granted.kind !== "ok") return false;
    this.#ttlMillis = granted.response.ttl * 1000;
    this.#recordPromise(began);
    return true;
  }

  /**
   * Renews the lease. Returns false if it has expired. The keepalive is sent to `at` even if that process is paused,
   * and is read when it resumes.
   */
  async renew(at?: Machine): Promise<boolean> {
    let machine = at ?? this.#sim.serving();
    for (; machine === undefined; machine = this.#sim.serving()) await sleep(this.#sim.clock, 50);
    const began = this.#sim.clock.now();
    const ttl = await this.#keepAlive(machine);
    if (ttl === undefined) return true;
    if (ttl <= 0) this.#reportExpired("a keepalive did not find it");
    else if (this.#sim.isRenewalBinding(began)) this.#recordPromise(began);
    return ttl > 0;
  }

  #keepAlive(machine: Machine): Promise<number | undefined> {
    return new Promise((resolve) => {
      const lost = (): void => resolve(undefined);
      const opened = machine.open("/etcdserverpb.Lease/LeaseKeepAlive", {}, lost);
      if (opened === undefined) {
        lost();
        return;
      }
      opened.call.onMessage = (message) => resolve(decodeLeaseKeepAliveResponse(message).ttl);
      void opened.call.ended.then(lost);
      machine.arrive(() => {
        opened.requests.message(encodeLeaseKeepAliveRequest({ id: this.#lease.id }));
        opened.requests.requestsEnded();
      });
    });
  }

  async #revoke(): Promise<void> {
    this.#lease.revoked = true;
    const request = encodeLeaseRevokeRequest({ id: this.#lease.id });
    await this.#client.call("Lease/LeaseRevoke", request, decodeLeaseRevokeResponse);
  }

  /** Polls the lease until it has expired or `keepGoing` is false. */
  async waitForExpiry(keepGoing: () => boolean): Promise<void> {
    const request = encodeLeaseTimeToLiveRequest({ id: this.#lease.id, keys: true });
    while (keepGoing()) {
      const found = await this.#client.call("Lease/LeaseTimeToLive", request, decodeLeaseTimeToLiveResponse);
      if (found.kind === "ok" && found.response.ttl === -1) {
        this.#reportExpired("its time to live is −1");
        return;
      }
      await sleep(this.#sim.clock, this.#random.between(100, 1500));
    }
  }

  #recordPromise(began: number): void {
    const promised = began + this.#ttlMillis / this.#sim.clockRateMax;
    this.#lease.notBefore = Math.max(this.#lease.notBefore, promised);
  }

  #reportExpired(evidence: string): void {
    if (!this.#lease.revoked) leaseExpired(this.#sim.history, this.#lease, this.#sim.clock.now(), evidence);
  }
}
