// Forwards lease renewals and TTL queries to the leader. Renewals that wait at the same time share a request if the
// leader runs Cairn. Those that may take long have requests and a queue of their own, so they delay no others.
import type { LeaseId, MemberId } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { requestTimeoutMillis } from "../options.ts";
import {
  type Attempt,
  type ForwardingHost,
  forwardingDeadline,
  type LeaderCall,
  LeaderCalls,
} from "./leader-calls.ts";
import { type LeaseTimeToLive, type PeerClient, RENEW_ALONE, RENEWALS_PER_REQUEST } from "./transport.ts";

type Host = ForwardingHost & {
  readonly network: { readonly peers: Pick<PeerClient, "renewLease" | "renewLeases" | "leaseTimeToLive"> };
};

/** Serves the calls that are still waiting when this member becomes the leader. */
export type LocalLeases = {
  renew(id: LeaseId): Promise<number>;
  renewAll(ids: readonly LeaseId[]): Promise<number[]>;
  timeToLive(id: LeaseId, withKeys: boolean): Promise<LeaseTimeToLive>;
};

type Renewal = LeaderCall<number> & { readonly id: LeaseId };
type Query = LeaderCall<LeaseTimeToLive> & { readonly id: LeaseId; readonly withKeys: boolean };
type Caller<T> = Omit<LeaderCall<T>, "deadline">;

/** At a round trip of 100 ms, these allow 10,000 renewals per second, 640 with an etcd leader, and 320 queries. */
export const FORWARDED_REQUESTS_MAX = { batches: 4, renewals: 64, queries: 32 } as const;
/** A leader that knows no batches is asked again after this time, because it may have been upgraded. */
const UNBATCHED_MILLIS = 60_000;

export class LeaseForwarder {
  readonly #host: Host;
  readonly #local: LocalLeases;
  readonly #batches: LeaderCalls<Renewal, number>;
  readonly #renewals: LeaderCalls<Renewal, number>;
  readonly #queries: LeaderCalls<Query, LeaseTimeToLive>;
  #unbatched: { readonly leader: MemberId; readonly until: number } | undefined;

  constructor(host: Host, local: LocalLeases) {
    this.#host = host;
    this.#local = local;
    const common = { isIdempotent: true, isFinal: (error: EtcdError) => error === errors.leaseNotFound };
    this.#batches = new LeaderCalls<Renewal, number>(host, {
      ...common,
      requestsMax: FORWARDED_REQUESTS_MAX.batches,
      callsPerRequest: RENEWALS_PER_REQUEST,
      send: (calls, attempt) => this.#sendBatch(calls, attempt),
    });
    this.#renewals = new LeaderCalls<Renewal, number>(host, {
      ...common,
      requestsMax: FORWARDED_REQUESTS_MAX.renewals,
      callsPerRequest: 1,
      send: async ([call], attempt) => [await this.#sendRenewal(call!, attempt)],
    });
    this.#queries = new LeaderCalls<Query, LeaseTimeToLive>(host, {
      ...common,
      requestsMax: FORWARDED_REQUESTS_MAX.queries,
      callsPerRequest: 1,
      send: async ([call], attempt) => [await this.#sendQuery(call!, attempt)],
    });
  }

  renew(id: LeaseId, { cancellation, done, failed }: Caller<number>): void {
    const deadline = forwardingDeadline(this.#host);
    const renewAlone = (): void => this.#renewals.add({ id, deadline, cancellation, done, failed });
    const batched = (ttl: number): void => (ttl === RENEW_ALONE ? renewAlone() : done(ttl));
    if (this.#isUnbatched(this.#host.engine.leader)) renewAlone();
    else this.#batches.add({ id, deadline, cancellation, done: batched, failed });
  }

  timeToLive(id: LeaseId, withKeys: boolean, { cancellation, done, failed }: Caller<LeaseTimeToLive>): void {
    this.#queries.add({ id, withKeys, deadline: forwardingDeadline(this.#host), cancellation, done, failed });
  }

  #isUnbatched(leader: MemberId): boolean {
    return this.#unbatched?.leader === leader && this.#host.clock.now() < this.#unbatched.until;
  }

  async #sendBatch(calls: readonly Renewal[], attempt: Attempt): Promise<readonly number[]> {
    const { clock, network, options } = this.#host;
    const { leader, timeoutMillis, cancellation } = attempt;
    const ids = calls.map(({ id }) => id);
    if (attempt.isLocal) return await this.#local.renewAll(ids);
    if (!this.#isUnbatched(leader.id)) {
      // The leader responds to a batch promptly, and a few dead connections must not hold up all renewals for the whole
      // request timeout. A repeated batch gets as long as it has waited, in case the network is merely slow.
      const waited = requestTimeoutMillis(options) - timeoutMillis;
      const millis = Math.min(timeoutMillis, Math.max(2 * options.electionMillis, waited));
      const ttls = await network.peers.renewLeases(leader.peerUrls, ids, millis, cancellation);
      if (ttls !== undefined) return ttls;
      this.#unbatched = { leader: leader.id, until: clock.now() + UNBATCHED_MILLIS };
    }
    return ids.map(() => RENEW_ALONE);
  }

  #sendRenewal({ id }: Renewal, { leader, isLocal, timeoutMillis, cancellation }: Attempt): Promise<number> {
    if (isLocal) return this.#local.renew(id);
    return this.#host.network.peers.renewLease(leader.peerUrls, id, timeoutMillis, cancellation);
  }

  #sendQuery({ id, withKeys }: Query, attempt: Attempt): Promise<LeaseTimeToLive> {
    const { leader, timeoutMillis, cancellation } = attempt;
    if (attempt.isLocal) return this.#local.timeToLive(id, withKeys);
    return this.#host.network.peers.leaseTimeToLive(
      leader.peerUrls,
      id,
      withKeys,
      timeoutMillis,
      cancellation,
    );
  }
}
