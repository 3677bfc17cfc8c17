// The replicated state of one member, and the two ways to use it: propose a change, or wait until a read is
// linearizable. Services and background jobs use the replica; the replica never starts or imports a job.

import { must } from "../base/assert.ts";
import type { MemberId, RequestId } from "../base/brand.ts";
import { copyBytes } from "../base/bytes.ts";
import type { ColdCall } from "../base/cold-data.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import { Signal } from "../base/signal.ts";
import type { ApplyContext } from "../core/apply/context.ts";
import { isSafeWhileBehind, mustCheckBeforeProposing } from "../core/apply/older-versions.ts";
import { refusalOf } from "../core/apply/refusal.ts";
import type { Membership } from "../core/cluster/membership.ts";
import type { Lessor } from "../core/lease/lessor.ts";
import type { ValueReader } from "../core/mvcc/contract.ts";
import type { Store } from "../core/mvcc/store.ts";
import type { WatchHub } from "../core/watch/hub.ts";
import type { Caller, WriteObserver } from "../ports/call.ts";
import type { Clock } from "../ports/clock.ts";
import type { Logger } from "../ports/logger.ts";
import type { Metrics } from "../ports/metrics.ts";
import type { TimeBudget } from "../ports/time-budget.ts";
import type { Log } from "../storage/log/log.ts";
import { decodeEntryRequest } from "../wire/entry-request.ts";
import type { Engine } from "./consensus/engine.ts";
import { Conditions } from "./health/conditions.ts";
import { LONE_NETWORK, type Network } from "./network/network.ts";
import { Counters } from "./observe/counters.ts";
import { RangeTimer } from "./observe/range-timer.ts";
import { SlowLog } from "./observe/slow-log.ts";
import { Timings } from "./observe/timings.ts";
import { type MemberOptions, requestTimeoutMillis } from "./options.ts";
import { LongReads } from "./reads/long-reads.ts";
import { OwnDamage } from "./reads/own-damage.ts";
import { PacedWork } from "./reads/paced-work.ts";
import { retryLater } from "./reads/retry-later.ts";
import { APPLY_TIMEOUT_MILLIS, AppliedWaits, type ReadWaiter } from "./requests/applied-waits.ts";
import { countFailure, Proposals, type Waiter } from "./requests/proposals.ts";
import { encodeRequest, type RequestField, requestName } from "./requests/request.ts";

type Proposer = Caller | "member" | "leader";

export type ReplicaParts = {
  readonly options: MemberOptions;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: Log;
  readonly timeBudget: TimeBudget;
  readonly store: Store;
  readonly hub: WatchHub;
  readonly lessor: Lessor;
  readonly membership: Membership;
  readonly applyContext: ApplyContext;
  readonly metrics: Metrics;
  /** Request ids count up from this value, and must not collide with those of any other process in the cluster. */
  readonly firstRequestId: bigint;
  /** Exits the process, because continuing could break a guarantee. */
  readonly onFatal: (error: Error) => void;
};

/**
 * Proposals are rejected while more committed entries than this are not applied (etcd's
 * maxGapBetweenApplyAndCommitIndex).
 */
const APPLY_GAP_MAX = 5000;
/**
 * This many pending proposals are enough to fill the batches. Those of locks and elections are counted separately, so that
 * a flood of either kind cannot keep the other in its queue. Even with one more turn's proposals, the total normally stays
 * below APPLY_GAP_MAX.
 */
const BACKLOG_MAX = { locks: 1500, others: 3000 } as const;

/** What a proposal needs of the call that has caused it. */
type Origin = {
  readonly observer?: WriteObserver | undefined;
  readonly done?: boolean;
  readonly inner?: "request" | "cleanup" | undefined;
};

export class Replica {
  readonly options: MemberOptions;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: Log;
  /** Divides the thread between requests and long jobs. */
  readonly timeBudget: TimeBudget;
  /**
   * Replaced when a snapshot is installed. Do not keep a reference across turns, except to finish a read that started
   * on the old store.
   */
  store: Store;
  readonly hub: WatchHub;
  readonly lessor: Lessor;
  readonly membership: Membership;
  readonly applyContext: ApplyContext;
  readonly counters: Counters = new Counters();
  readonly timings: Timings;
  readonly rangeTimer: RangeTimer;
  readonly slowLog: SlowLog;
  /** Runs long reads in slices. */
  readonly pacedWork: PacedWork;
  readonly longReads: LongReads = new LongReads(this);
  readonly ownDamage: OwnDamage;
  readonly proposals = new Proposals();
  readonly appliedWaits = new AppliedWaits();
  /** Emitted after a snapshot has replaced the state. */
  readonly replaced = new Signal();
  readonly conditions = new Conditions();
  #lastRequestId: bigint;
  readonly #onFatal: (error: Error) => void;
  #engine: Engine | undefined;
  #network: Network = LONE_NETWORK;
  #stopped = false;

  constructor(parts: ReplicaParts) {
    this.options = parts.options;
    this.clock = parts.clock;
    this.logger = parts.logger;
    this.log = parts.log;
    this.timeBudget = parts.timeBudget;
    this.store = parts.store;
    this.hub = parts.hub;
    this.lessor = parts.lessor;
    this.membership = parts.membership;
    this.applyContext = parts.applyContext;
    this.applyContext.budget.onTooLarge = () => this.counters.onLimit("answer-size");
    this.#onFatal = parts.onFatal;
    this.timings = new Timings(parts.metrics);
    this.rangeTimer = new RangeTimer(parts.clock, this.timings);
    this.slowLog = new SlowLog(parts.options.warningApplyMillis, parts.logger, this.counters);
    this.ownDamage = new OwnDamage(
      parts.clock,
      () => this.log.repair.files,
      (file) => this.store.liveBytesOf(file),
    );
    this.pacedWork = new PacedWork(parts.clock, this.timeBudget, this.ownDamage);
    this.#lastRequestId = parts.firstRequestId;
  }

  /** Call once, before anything is proposed. The engine and the network need an existing replica. */
  connect(engine: Engine, network: Network): void {
    this.#engine = engine;
    this.#network = network;
  }

  /** Fails all waiting requests with etcd's "server stopped". */
  stop(): void {
    this.#stopped = true;
    this.appliedWaits.failAll(errors.stopped);
    this.log.values.cold.stop();
    this.ownDamage.stop();
    this.pacedWork.stop();
    this.#engine?.stop();
    this.proposals.failAll(errors.stopped);
  }

  get stopped(): boolean {
    return this.#stopped;
  }

  get engine(): Engine {
    return must(this.#engine, "the replica is connected to its engine");
  }

  get network(): Network {
    return this.#network;
  }

  get localId(): MemberId {
    return this.membership.localId;
  }

  get reader(): ValueReader {
    return this.log.values;
  }

  nextRequestId(): RequestId {
    return ++this.#lastRequestId as RequestId;
  }

  /**
   * Proposes a request. `body` must be the canonical encoding, and is not kept.
   * The waiter is called exactly once, possibly
   * before this returns. `by` is the caller whose permissions are checked when the request is applied; the
   * member's own requests are permitted. Use "leader" for a decision that only the current leader may make: it
   * is never forwarded, or retried under another leader. As in etcd, a request that waits for a leader is dropped
   * if its `call` ends first: the client has gone on to another member, and a late write would overwrite newer ones.
   */
  propose(
    field: RequestField,
    body: Uint8Array,
    waiter: Waiter,
    by: Proposer = "member",
    call?: Origin,
  ): void {
    const context = this.applyContext;
    if (typeof by === "string" || by.refusal !== undefined || !mustCheckBeforeProposing(context))
      this.#propose(field, body, waiter, by, call);
    else this.#proposeChecked(field, body, waiter, by, call);
  }

  /** Proposes a request without waiting for its outcome, which a member that does not apply entries cannot learn. */
  proposeUnconfirmed(field: RequestField, body: Uint8Array, by?: "leader"): EtcdError | undefined {
    const { access } = this.applyContext;
    const data = encodeRequest(field, body, this.nextRequestId(), access.enabled ? access.root : undefined);
    return by === "leader" ? this.engine.proposeAsLeader(data) : this.engine.propose(data);
  }

  /** Keeps a request out of the log if an alarm or a permission rejects it, because older etcd members might apply it. */
  #proposeChecked(field: RequestField, body: Uint8Array, waiter: Waiter, by: Caller, call?: Origin): void {
    const context = this.applyContext;
    const data = encodeRequest(field, body, this.#lastRequestId as RequestId, by);
    // The size is checked before the permissions, as in etcd.
    if (
      data.length > this.options.requestBytesMax ||
      isSafeWhileBehind(context, by, decodeEntryRequest(data))
    ) {
      this.#propose(field, body, waiter, by, call);
      return;
    }
    const kept = copyBytes(body);
    const ready = (): void => {
      const refused =
        call?.done === true ? errors.canceled : refusalOf(context, by, decodeEntryRequest(data));
      if (refused === undefined) this.#propose(field, kept, waiter, by, call);
      else waiter.failed(refused);
    };
    this.engine.barrier(ready, (error) => waiter.failed(error));
  }

  #propose(field: RequestField, body: Uint8Array, waiter: Waiter, by: Proposer, call?: Origin): void {
    const { engine, proposals } = this;
    const isOverloaded =
      engine.committedIndex > engine.appliedIndex + APPLY_GAP_MAX || !proposals.admits(body.length);
    if (isOverloaded && call?.inner !== "cleanup") {
      this.counters.onLimit("pending-writes");
      waiter.failed(errors.tooManyRequests);
      return;
    }
    const { access } = this.applyContext;
    const caller = !access.enabled ? undefined : typeof by === "string" ? access.root : by;
    if (caller?.refusal !== undefined) {
      waiter.failed(caller.refusal);
      return;
    }
    const id = this.nextRequestId();
    const data = encodeRequest(field, body, id, caller);
    if (data.length > this.options.requestBytesMax) {
      this.counters.onLimit("message-size");
      waiter.failed(errors.requestTooLarge);
      return;
    }
    const isWithdrawn = call !== undefined && engine.holdsProposals ? this.#withdrawal(id, call) : undefined;
    const refused = by === "leader" ? engine.proposeAsLeader(data) : engine.propose(data, isWithdrawn);
    if (refused !== undefined) {
      // etcd does not propose the decisions of a leader that is in doubt, so they do not count as failed.
      if (by !== "leader") this.counters.proposalsFailed++;
      waiter.failed(refused);
      return;
    }
    const started = this.clock.now();
    // The request's deadline only ends its wait in the queues. A timeout from here on leaves the client in doubt about
    // the write, so a proposal gets the whole time to commit, however long it has waited (decision 350).
    const deadline = started + requestTimeoutMillis(this.options);
    const observer = call?.observer;
    const type = requestName(field);
    const isForLock = call?.inner !== undefined;
    proposals.add({ id, waiter, observer, call, type, bytes: data.length, started, deadline, isForLock });
    observer?.proposed();
  }

  #withdrawal(id: RequestId, call: Origin): () => boolean {
    return () => {
      if (call.done !== true) return false;
      const pending = this.proposals.take(id);
      if (pending !== undefined) countFailure(this, pending);
      pending?.waiter.failed(errors.canceled);
      return true;
    };
  }

  /**
   * Calls `ready` when a read of the local state is linearizable, and again later if it meets damaged or cold data. With
   * `queue`, the read first waits there for its turn.
   */
  read(waiter: ReadWaiter, call?: ColdCall, queue?: (ready: () => void) => void): void {
    const ready = (): void => {
      try {
        waiter.ready();
      } catch (error) {
        const refusal = retryLater(this.ownDamage, error, ready, call);
        if (refusal !== undefined) waiter.failed(refusal);
      }
    };
    this.engine.barrier(queue === undefined ? ready : () => queue(ready), (error) => waiter.failed(error));
  }

  /**
   * Calls `ready` when everything committed at the time of this call is applied here; fails after a second.
   */
  whenCaughtUp(waiter: ReadWaiter): void {
    const { engine } = this;
    const index = engine.committedIndex;
    if (engine.appliedIndex >= index) waiter.ready();
    else this.appliedWaits.add(index, this.clock.now() + APPLY_TIMEOUT_MILLIS, waiter);
  }

  fatal(error: unknown): void {
    this.#onFatal(error instanceof Error ? error : new Error(String(error)));
  }
}

/** Whether another proposal of this kind would be rejected, or would have to wait behind thousands of others. */
export function isBacklogged(
  { engine, proposals, conditions }: Replica,
  kind: keyof typeof BACKLOG_MAX,
): boolean {
  // The writes in the queue must go on, to be refused.
  if (conditions.refusal !== undefined) return false;
  const backlog = kind === "locks" ? proposals.lockBacklog : proposals.backlog - proposals.lockBacklog;
  return backlog >= BACKLOG_MAX[kind] || engine.committedIndex > engine.appliedIndex + APPLY_GAP_MAX;
}
