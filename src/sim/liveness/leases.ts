// The leases of a liveness history. An abandoned lease must expire in time, and no lease may expire before its TTL has
// passed since the last acknowledged renewal was sent. Each lease has a key, whose deletion the watchers report.
import { sleep } from "../../ports/clock.ts";
import {
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveRequest,
  encodePutRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { putRequest } from "../client.ts";
import type { SimContext } from "../context.ts";
import { callAny, type Endpoint } from "./endpoint.ts";

const RENEWAL_MILLIS = 700;

export async function grant(endpoints: readonly Endpoint[], ttl: number): Promise<bigint> {
  const request = encodeLeaseGrantRequest({ id: 0n, ttl });
  return decodeLeaseGrantResponse(await callAny(endpoints, "/etcdserverpb.Lease/LeaseGrant", request)).id;
}

export class WatchedLease {
  readonly #sim: SimContext;
  readonly #ttl: number;
  #id = 0n;
  /** When the last acknowledged grant or renewal was sent. */
  #renewedAt = 0;
  #deletedAt = Number.POSITIVE_INFINITY;

  /** `ttl` is in seconds. */
  constructor(sim: SimContext, ttl: number) {
    this.#sim = sim;
    this.#ttl = ttl;
  }

  get key(): string {
    return `live/lease/${this.#id}`;
  }

  get isAlive(): boolean {
    return this.#deletedAt === Number.POSITIVE_INFINITY;
  }

  async grant(endpoints: readonly Endpoint[]): Promise<void> {
    this.#renewedAt = this.#sim.clock.now();
    this.#id = await grant(endpoints, this.#ttl);
    await callAny(
      endpoints,
      "/etcdserverpb.KV/Put",
      encodePutRequest(putRequest(this.key, "", { lease: this.#id })),
    );
  }

  async keepAlive(endpoint: Endpoint): Promise<void> {
    const { clock } = this.#sim;
    const request = encodeLeaseKeepAliveRequest({ id: this.#id });
    while (this.isAlive) {
      const sentAt = clock.now();
      const { response } = await endpoint.call("/etcdserverpb.Lease/LeaseKeepAlive", request);
      const isRenewed = response !== undefined && decodeLeaseKeepAliveResponse(response).ttl > 0;
      if (isRenewed && this.#sim.isRenewalBinding(sentAt)) this.#renewedAt = sentAt;
      this.#checkNotEarly();
      await sleep(clock, RENEWAL_MILLIS);
    }
  }

  deleted(): void {
    this.#deletedAt = Math.min(this.#deletedAt, this.#sim.clock.now());
    this.#checkNotEarly();
  }

  /** The lease must be gone when its TTL and `slackMillis` have passed since `since`. */
  checkNotLate(since: number, slackMillis: number): void {
    const { clock, clockRateMax, history } = this.#sim;
    const limit = 1000 * this.#ttl * clockRateMax + slackMillis;
    if (this.isAlive && clock.now() - since > limit)
      history.violation(`an abandoned lease of ${this.#ttl} s is alive after ${limit.toFixed(0)} ms`);
  }

  #checkNotEarly(): void {
    const millis = this.#deletedAt - this.#renewedAt;
    if (millis < (1000 * this.#ttl) / this.#sim.clockRateMax)
      this.#sim.history.violation(
        `a lease of ${this.#ttl} s was deleted ${millis.toFixed(0)} ms after its renewal at ${this.#renewedAt.toFixed(0)} ms`,
      );
  }
}
