// Forwards leader-only requests to the leader over HTTP, and retries across leader changes until the response is final or
// the request times out. etcd forwards the same three requests: lease renewals, lease TTL queries, and promotions. However
// many calls wait, a queue has a bounded number of requests under way and does a bounded amount of work per turn.
import type { MemberId } from "../../base/brand.ts";
import { Cancellation } from "../../base/cancellation.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { type Clock, sleep, type Timer } from "../../ports/clock.ts";
import { WaitQueue } from "../../ports/wait-queue.ts";
import { type MemberOptions, requestTimeoutMillis } from "../options.ts";
import { etcdErrorOf } from "../requests/fault.ts";

/** The parts of the forwarding member that a call needs. */
export interface ForwardingHost {
  readonly localId: MemberId;
  readonly options: Pick<MemberOptions, "electionMillis">;
  readonly membership: { member(id: MemberId): ClusterMember | undefined };
  readonly engine: { readonly leader: MemberId };
  readonly clock: Clock;
  readonly stopped: boolean;
}

export interface LeaderCall<T> {
  /** When the call times out; see `forwardingDeadline`. */
  readonly deadline: number;
  readonly cancellation: Cancellation | undefined;
  done(result: T): void;
  failed(error: EtcdError): void;
}

/** One request to the leader, which may be this member by now. */
export type Attempt = {
  readonly leader: ClusterMember;
  readonly isLocal: boolean;
  readonly timeoutMillis: number;
  /** Canceled when another member has become the leader, and the response is no longer needed. */
  readonly cancellation: Cancellation;
};

/** How one kind of call is forwarded. */
export type Route<Call, T> = {
  /** Each request under way needs a connection. */
  readonly requestsMax: number;
  readonly callsPerRequest: number;
  /** True if a request may be sent to a new leader while the previous one may still serve it. */
  readonly isIdempotent: boolean;
  /** Resolves to one result for each call. */
  send(calls: readonly Call[], attempt: Attempt): Promise<readonly T[]>;
  /** True for errors that a retry would not change. */
  isFinal(error: EtcdError): boolean;
};

/**
 * The pause between two attempts (etcd's throttle for connection problems), and between two checks for a new leader.
 * etcd checks once per election timeout, which would hold up a transfer's requests.
 */
const RETRY_MILLIS = 50;
/**
 * The requests under way to a leader that is new or has just failed. Each response allows one more, because a new
 * connection may need a TLS handshake, which costs as much CPU time as many requests.
 */
const REQUESTS_FIRST = 8;

export function forwardingDeadline({ clock, options }: ForwardingHost): number {
  return clock.now() + requestTimeoutMillis(options);
}

type Request<Call> = { readonly calls: readonly Call[]; readonly cancellation: Cancellation };

export class LeaderCalls<Call extends LeaderCall<T>, T> {
  readonly #host: ForwardingHost;
  readonly #route: Route<Call, T>;
  /** Calls end within the request timeout, which bounds the length of both queues. */
  readonly #fresh: WaitQueue<Call>;
  /** These calls are older than the fresh ones, so they go first. */
  readonly #repeated: WaitQueue<Call>;
  /** The requests to `#leader`. One that has failed keeps its place during the pause, which limits the rate of dials. */
  readonly #requests = new Set<Request<Call>>();
  #leader: MemberId | undefined;
  #window = REQUESTS_FIRST;
  #timer: Timer | undefined;

  constructor(host: ForwardingHost, route: Route<Call, T>) {
    this.#host = host;
    this.#route = route;
    const options = {
      failed: (call: Call, error: EtcdError) => call.failed(error),
      serve: () => this.#advance(),
    };
    this.#fresh = new WaitQueue("forwardedCalls", host.clock, options);
    this.#repeated = new WaitQueue("forwardedCalls", host.clock, options);
  }

  /** Calls `done` or `failed` once: in a later turn, unless the call is already canceled. */
  add(call: Call): void {
    this.#fresh.add(call, call.deadline, call.cancellation);
    this.#fresh.wake();
  }

  #repeat(call: Call): void {
    this.#repeated.add(call, call.deadline, call.cancellation);
  }

  get #isEmpty(): boolean {
    return (this.#repeated.first ?? this.#fresh.first) === undefined;
  }

  #advance(): void {
    const { clock, membership, engine } = this.#host;
    const leader = membership.member(engine.leader);
    if (leader !== undefined && leader.id !== this.#leader) this.#follow(leader.id);
    for (let calls = this.#take(leader); calls.length > 0; calls = this.#take(leader))
      void this.#send(calls, leader!);
    if (this.#host.stopped || (this.#requests.size === 0 && this.#isEmpty)) return;
    this.#timer ??= clock.after(RETRY_MILLIS, () => {
      this.#timer = undefined;
      this.#advance();
    });
  }

  /** Fails the calls that cannot be sent any more, and returns those of the next request. */
  #take(leader: ClusterMember | undefined): Call[] {
    const { requestsMax, callsPerRequest } = this.#route;
    const hasRoom = leader !== undefined && this.#requests.size < Math.min(this.#window, requestsMax);
    const now = this.#host.clock.now();
    const hasNoUrl = leader?.peerUrls.length === 0;
    const refusal = this.#host.stopped ? errors.stopped : hasNoUrl ? errors.noLeader : undefined;
    const calls: Call[] = [];
    for (const queue of [this.#repeated, this.#fresh]) {
      if (refusal !== undefined && queue.first !== undefined) queue.fail(refusal);
      for (;;) {
        queue.expire(now, leader === undefined ? errors.noLeader : errors.timeout);
        const call = hasRoom && calls.length < callsPerRequest ? queue.take() : undefined;
        if (call === undefined) break;
        calls.push(call);
      }
      if (queue.first !== undefined) break;
    }
    return calls;
  }

  /** The previous leader may be frozen, so its requests must not delay those to the new one. */
  #follow(leader: MemberId): void {
    this.#leader = leader;
    this.#window = REQUESTS_FIRST;
    const requests = [...this.#requests];
    this.#requests.clear();
    if (!this.#route.isIdempotent) return;
    for (const { calls, cancellation } of requests) {
      for (const call of calls) this.#repeat(call);
      cancellation.cancel(errors.requestCanceled);
    }
  }

  async #send(calls: readonly Call[], leader: ClusterMember): Promise<void> {
    const { clock, localId, options } = this.#host;
    const route = this.#route;
    const cancellation = new Cancellation();
    const request = { calls, cancellation };
    this.#requests.add(request);
    const isSuperseded = (): boolean => route.isIdempotent && !this.#requests.has(request);
    // A timeout closes the connection. If calls that have waited long got only the rest of their time, each would cost one.
    const left = Math.min(...calls.map(({ deadline }) => deadline)) - clock.now();
    const timeoutMillis = Math.max(left, options.electionMillis);
    let finish: (call: Call, at: number) => void;
    try {
      const attempt = { leader, isLocal: leader.id === localId, timeoutMillis, cancellation };
      const results = await route.send(calls, attempt);
      finish = (call, at) => call.done(results[at]!);
      if (this.#requests.has(request)) this.#window++;
    } catch (thrown) {
      const error = etcdErrorOf(thrown);
      if (route.isFinal(error)) finish = (call) => call.failed(error);
      else {
        if (this.#requests.has(request)) this.#window = REQUESTS_FIRST;
        finish = (call) => this.#repeat(call);
        await sleep(clock, RETRY_MILLIS);
      }
    }
    if (isSuperseded()) return;
    this.#requests.delete(request);
    calls.forEach(finish);
    if (!this.#isEmpty) this.#fresh.wake();
  }
}
