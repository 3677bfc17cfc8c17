// Forwards leader-only requests to the leader over HTTP, and retries across leader changes until the response is final or
// the request times out. etcd forwards the same three requests: lease renewals, lease TTL queries, and promotions. However
// many calls wait, a queue has a bounded number of requests under way and does a bounded amount of work per turn.
import type { MemberId } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { Signal } from "../../base/signal.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { type Clock, sleep, type Timer } from "../../ports/clock.ts";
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
  /** True when the client no longer waits. */
  abandoned(): boolean;
  done(result: T): void;
  failed(error: EtcdError): void;
}

/** One request to the leader, which may be this member by now. */
export type Attempt = {
  readonly leader: ClusterMember;
  readonly isLocal: boolean;
  readonly timeoutMillis: number;
  /** Emitted when another member has become the leader, and the response is no longer needed. */
  readonly canceled: Signal;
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
/** The calls that one turn takes from a queue, whether it sends or drops them. */
export const CALLS_PER_TURN = 256;

export function forwardingDeadline({ clock, options }: ForwardingHost): number {
  return clock.now() + requestTimeoutMillis(options);
}

type Request<Call> = { readonly calls: readonly Call[]; readonly canceled: Signal };

export class LeaderCalls<Call extends LeaderCall<T>, T> {
  readonly #host: ForwardingHost;
  readonly #route: Route<Call, T>;
  readonly #fresh = new Waiting<Call>();
  /** These calls are older than the fresh ones, so they go first. */
  readonly #repeated = new Waiting<Call>();
  /** The requests to `#leader`. One that has failed keeps its place during the pause, which limits the rate of dials. */
  readonly #requests = new Set<Request<Call>>();
  #leader: MemberId | undefined;
  #window = REQUESTS_FIRST;
  #isAwake = false;
  #timer: Timer | undefined;

  constructor(host: ForwardingHost, route: Route<Call, T>) {
    this.#host = host;
    this.#route = route;
  }

  /** Calls `done` or `failed` once, in a later turn. */
  add(call: Call): void {
    this.#fresh.push(call);
    this.#wake();
  }

  #wake(): void {
    if (this.#isAwake) return;
    this.#isAwake = true;
    void this.#host.clock.yield().then(() => {
      this.#isAwake = false;
      this.#advance();
    });
  }

  #advance(): void {
    const { clock, membership, engine } = this.#host;
    const leader = membership.member(engine.leader);
    if (leader !== undefined && leader.id !== this.#leader) this.#follow(leader.id);
    const { requestsMax, callsPerRequest } = this.#route;
    let calls: Call[] = [];
    for (let taken = 1; ; taken++) {
      const queue = this.#repeated.first === undefined ? this.#fresh : this.#repeated;
      const call = queue.first;
      if (call === undefined) break;
      const refusal = this.#refusal(call, leader);
      const hasRoom = leader !== undefined && this.#requests.size < Math.min(this.#window, requestsMax);
      if (refusal === undefined && !hasRoom) break;
      queue.shift();
      if (refusal !== undefined) call.failed(refusal);
      else if (calls.push(call) === callsPerRequest) {
        void this.#send(calls, leader!);
        calls = [];
      }
      if (taken === CALLS_PER_TURN) {
        this.#wake();
        break;
      }
    }
    if (calls.length > 0) void this.#send(calls, leader!);
    if (this.#requests.size === 0 && (this.#repeated.first ?? this.#fresh.first) === undefined) return;
    if (this.#host.stopped) return;
    this.#timer ??= clock.after(RETRY_MILLIS, () => {
      this.#timer = undefined;
      this.#advance();
    });
  }

  #refusal(call: Call, leader: ClusterMember | undefined): EtcdError | undefined {
    if (this.#host.stopped) return errors.stopped;
    if (call.abandoned()) return errors.requestCanceled;
    if (leader?.peerUrls.length === 0) return errors.noLeader;
    if (this.#host.clock.now() < call.deadline) return undefined;
    return leader === undefined ? errors.noLeader : errors.timeout;
  }

  /** The previous leader may be frozen, so its requests must not delay those to the new one. */
  #follow(leader: MemberId): void {
    this.#leader = leader;
    this.#window = REQUESTS_FIRST;
    const requests = [...this.#requests];
    this.#requests.clear();
    if (!this.#route.isIdempotent) return;
    for (const { calls, canceled } of requests) {
      for (const call of calls) this.#repeated.push(call);
      canceled.emit();
    }
  }

  async #send(calls: readonly Call[], leader: ClusterMember): Promise<void> {
    const { clock, localId, options } = this.#host;
    const route = this.#route;
    const request = { calls, canceled: new Signal() };
    this.#requests.add(request);
    const isSuperseded = (): boolean => route.isIdempotent && !this.#requests.has(request);
    // A timeout closes the connection. If calls that have waited long got only the rest of their time, each would cost one.
    const left = Math.min(...calls.map(({ deadline }) => deadline)) - clock.now();
    const timeoutMillis = Math.max(left, options.electionMillis);
    let finish: (call: Call, at: number) => void;
    try {
      const attempt = { leader, isLocal: leader.id === localId, timeoutMillis, canceled: request.canceled };
      const results = await route.send(calls, attempt);
      finish = (call, at) => call.done(results[at]!);
      if (this.#requests.has(request)) this.#window++;
    } catch (thrown) {
      const error = etcdErrorOf(thrown);
      if (route.isFinal(error)) finish = (call) => call.failed(error);
      else {
        if (this.#requests.has(request)) this.#window = REQUESTS_FIRST;
        finish = (call) => this.#repeated.push(call);
        await sleep(clock, RETRY_MILLIS);
      }
    }
    if (isSuperseded()) return;
    this.#requests.delete(request);
    calls.forEach(finish);
    if ((this.#repeated.first ?? this.#fresh.first) !== undefined) this.#wake();
  }
}

/** A queue whose operations take constant time. Its calls end within the request timeout, which bounds its length. */
class Waiting<Call extends Pick<LeaderCall<never>, "abandoned" | "failed">> {
  #first: Link<Call> | undefined;
  #last: Link<Call> | undefined;
  /** The link after which the search for abandoned calls continues. */
  #swept: Link<Call> | undefined;

  get first(): Call | undefined {
    return this.#first?.call;
  }

  push(call: Call): void {
    // Two steps per call keep up with clients that give up and retry while the first call still waits.
    this.#sweep();
    this.#sweep();
    const link = { call, next: undefined };
    if (this.#last === undefined) this.#first = link;
    else this.#last.next = link;
    this.#last = link;
  }

  shift(): void {
    if (this.#swept === this.#first) this.#swept = undefined;
    this.#first = this.#first?.next;
    if (this.#first === undefined) this.#last = undefined;
  }

  #sweep(): void {
    const before = this.#swept ?? this.#first;
    const link = before?.next;
    this.#swept = link;
    if (before === undefined || link === undefined || !link.call.abandoned()) return;
    before.next = link.next;
    this.#swept = before;
    if (link === this.#last) this.#last = before;
    link.call.failed(errors.requestCanceled);
  }
}

type Link<Call> = { readonly call: Call; next: Link<Call> | undefined };
