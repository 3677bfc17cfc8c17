// Checks that run before every method, in the order of etcd's interceptors: the cluster version supports this API, the
// member is not a learner, and it has a leader (only for callers that set `hasleader`). On a voting
// member with a leader this costs a few comparisons per call. Metadata is read only when a stream opens or while there
// is no leader.
import { type EtcdError, errors } from "../../base/errors.ts";
import { cancelCall, type ServerCall } from "../../ports/call.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { type QueueClock, WaitQueue } from "../../ports/wait-queue.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import { decodeRangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { traitsOf } from "../../wire/rpcs.ts";
import type { Check, Stage } from "../pipeline.ts";
import type { Request, Rpc } from "../request.ts";

/** The state of a member that the checks need. */
export interface GateMember {
  readonly engine: { readonly leader: bigint; readonly raft?: { readonly isHandingOver: boolean } };
  readonly membership: {
    readonly version: string | undefined;
    readonly local: { readonly isLearner: boolean } | undefined;
  };
  readonly clock: QueueClock & Pick<Clock, "after">;
  readonly options: { readonly electionMillis: number };
  readonly stopped: boolean;
}

/**
 * Running streams are closed only after this many checks have found no leader, because reconnecting costs more than a
 * short wait (etcd's maxNoLeaderCnt).
 */
const NO_LEADER_CHECKS = 3;
/** Cluster versions that support this API. */
const CAPABLE = /^3\.[0-7]\./;

export class Gate implements Stage {
  readonly #member: GateMember;
  /** Running streams that require a leader. */
  readonly #streams: WaitQueue<ServerCall>;
  #timer: Timer | undefined;
  #checksWithoutLeader = 0;
  #version: string | undefined;
  #capable = true;

  constructor(member: GateMember) {
    this.#member = member;
    this.#streams = new WaitQueue("leaderlessStreams", member.clock, {
      // The remaining streams are spared if a leader is elected between two slices.
      ready: (call) => (member.engine.leader === 0n ? cancelCall(call, errors.noLeader) : this.#track(call)),
    });
  }

  checkFor({ path, kind }: Rpc): Check {
    if (kind !== "unary") return ({ call }) => this.#refuseStream(path, call);
    return (request) => (this.#isOpen ? undefined : this.#refuseUnary(request));
  }

  get #isOpen(): boolean {
    const { engine, membership } = this.#member;
    if (engine.leader === 0n || membership.local?.isLearner === true) return false;
    return membership.version === this.#version ? this.#capable : this.#isCapable();
  }

  /** Requests wait for the end of a leadership transfer, which takes one round trip and one fsync. */
  get #isLeaderless(): boolean {
    const { leader, raft } = this.#member.engine;
    return leader === 0n && raft?.isHandingOver !== true;
  }

  #isCapable(): boolean {
    const { version } = this.#member.membership;
    this.#version = version;
    this.#capable = version === undefined || CAPABLE.test(version);
    return this.#capable;
  }

  #refuseUnary(request: Request): EtcdError | undefined {
    if (!this.#isCapable()) return errors.notCapable;
    const { membership } = this.#member;
    if (membership.local?.isLearner === true && !isForLearners(request)) return errors.notSupportedForLearner;
    return this.#isLeaderless && wantsLeader(request.call) ? errors.noLeader : undefined;
  }

  #refuseStream(path: string, call: ServerCall): EtcdError | undefined {
    if (!this.#isCapable()) return errors.notCapable;
    const { membership } = this.#member;
    if (membership.local?.isLearner === true && traitsOf(path).learner !== "always")
      return errors.notSupportedForLearner;
    if (!wantsLeader(call)) return undefined;
    if (this.#isLeaderless) return errors.noLeader;
    this.#track(call);
    return undefined;
  }

  #track(call: ServerCall): void {
    this.#streams.add(call, undefined, call.cancellation);
    if (this.#timer === undefined) this.#scheduleCheck();
  }

  #scheduleCheck(): void {
    this.#timer = this.#member.clock.after(this.#member.options.electionMillis, () => {
      this.#timer = undefined;
      if (this.#member.engine.leader !== 0n) this.#checksWithoutLeader = 0;
      else if (++this.#checksWithoutLeader >= NO_LEADER_CHECKS) this.#streams.release();
      if (this.#streams.size > 0 && !this.#member.stopped) this.#scheduleCheck();
      else this.#checksWithoutLeader = 0;
    });
  }
}

export function wantsLeader(call: ServerCall): boolean {
  return call.metadata("hasleader") === "true";
}

/** A learner only serves requests about its local state. */
function isForLearners(request: Request): boolean {
  const { learner } = traitsOf(request.rpc.path);
  if (learner !== "if-serializable") return learner === "always";
  try {
    return request.decode(decodeRangeRequest).serializable;
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    // The method itself reports the invalid message.
    return true;
  }
}
