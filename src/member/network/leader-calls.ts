// Forwards leader-only requests to the leader over HTTP. Retries across leader changes until the response is final or
// the request times out. etcd forwards the same three requests: lease renewals, lease TTL queries, and promotions.
import type { MemberId } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import { type MemberOptions, requestTimeoutMillis } from "../options.ts";
import { EtcdFault, etcdErrorOf } from "../requests/fault.ts";

/** The parts of the forwarding member that a call needs. */
export interface ForwardingHost {
  readonly localId: MemberId;
  readonly options: Pick<MemberOptions, "electionMillis">;
  readonly membership: { member(id: MemberId): ClusterMember | undefined };
  readonly engine: { readonly leader: MemberId };
  readonly clock: Clock;
  readonly stopped: boolean;
}

export type LeaderCall<T> = {
  /** Sends the request to the leader. `timeoutMillis` is the remainder of the request's timeout. */
  ask(peerUrls: readonly string[], timeoutMillis: number): Promise<T>;
  /** Serves the request locally, when this member has become the leader. */
  own(): Promise<T>;
  /** True for errors that a retry would not change. */
  isFinal(error: EtcdError): boolean;
  /** True when the client no longer waits. */
  abandoned(): boolean;
};

/** The pause between two attempts (etcd's throttle for connection problems). */
const RETRY_MILLIS = 50;

export async function callLeader<T>(host: ForwardingHost, call: LeaderCall<T>): Promise<T> {
  const { clock } = host;
  const deadline = clock.now() + requestTimeoutMillis(host.options);
  while (clock.now() < deadline) {
    const leader = await waitForLeader(host, deadline, call);
    try {
      if (leader.id === host.localId) return await call.own();
      return await call.ask(leader.peerUrls, deadline - clock.now());
    } catch (error) {
      if (call.isFinal(etcdErrorOf(error))) throw error;
    }
    await sleep(clock, RETRY_MILLIS);
  }
  throw new EtcdFault(errors.timeout);
}

/** Waits until there is a leader. etcd checks once per election timeout, which would hold up a transfer's requests. */
async function waitForLeader(
  host: ForwardingHost,
  deadline: number,
  call: { abandoned(): boolean },
): Promise<ClusterMember> {
  const { clock, membership } = host;
  for (;;) {
    if (host.stopped) throw new EtcdFault(errors.stopped);
    if (call.abandoned()) throw new EtcdFault(errors.requestCanceled);
    const leader = membership.member(host.engine.leader);
    if (leader !== undefined && leader.peerUrls.length > 0) return leader;
    const left = deadline - clock.now();
    if (leader !== undefined || left <= 0) throw new EtcdFault(errors.noLeader);
    await sleep(clock, Math.min(RETRY_MILLIS, left));
  }
}
