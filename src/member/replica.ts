// The replicated state of one member, which is changed through its proposer and read once a read is linearizable.
// Services and background jobs take the parts of it that they need; the replica never starts or imports a job.

import { must } from "../base/assert.ts";
import type { MemberId } from "../base/brand.ts";
import type { ColdCall } from "../base/cold-data.ts";
import { errors } from "../base/errors.ts";
import type { HeldMemory } from "../base/held-memory.ts";
import { Signal } from "../base/signal.ts";
import type { ApplyContext } from "../core/apply/context.ts";
import type { Membership } from "../core/cluster/membership.ts";
import type { Lessor } from "../core/lease/lessor.ts";
import type { ValueReader } from "../core/mvcc/contract.ts";
import type { Store } from "../core/mvcc/store.ts";
import type { WatchHub } from "../core/watch/hub.ts";
import type { Clock } from "../ports/clock.ts";
import type { Logger } from "../ports/logger.ts";
import type { Metrics } from "../ports/metrics.ts";
import type { TimeBudget } from "../ports/time-budget.ts";
import type { Log } from "../storage/log/log.ts";
import type { Engine } from "./consensus/engine.ts";
import { Conditions } from "./health/conditions.ts";
import { LONE_NETWORK, type Network } from "./network/network.ts";
import { Counters } from "./observe/counters.ts";
import { RangeTimer } from "./observe/range-timer.ts";
import { SlowLog } from "./observe/slow-log.ts";
import { Timings } from "./observe/timings.ts";
import type { MemberOptions } from "./options.ts";
import { APPLY_GAP_MAX, Proposer } from "./proposer.ts";
import { LongReads } from "./reads/long-reads.ts";
import { OwnDamage } from "./reads/own-damage.ts";
import { PacedWork } from "./reads/paced-work.ts";
import { ResponseRoom } from "./reads/response-room.ts";
import { retryLater } from "./reads/retry-later.ts";
import { APPLY_TIMEOUT_MILLIS, AppliedWaits, type ReadWaiter } from "./requests/applied-waits.ts";
import { Proposals } from "./requests/proposals.ts";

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
 * This many pending proposals are enough to fill the batches. Those of locks and elections are counted separately, so that
 * a flood of either kind cannot keep the other in its queue. Even with one more turn's proposals, the total normally stays
 * below APPLY_GAP_MAX.
 */
const BACKLOG_MAX = { locks: 1500, others: 3000 } as const;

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
  /** The memory that is held for clients, and its limits. */
  readonly memory: HeldMemory;
  readonly responseRoom: ResponseRoom;
  readonly counters: Counters = new Counters();
  readonly timings: Timings;
  readonly rangeTimer: RangeTimer;
  readonly slowLog: SlowLog;
  /** Runs long reads in slices. */
  readonly pacedWork: PacedWork;
  readonly longReads: LongReads;
  readonly ownDamage: OwnDamage;
  readonly proposer: Proposer;
  readonly proposals = new Proposals();
  readonly appliedWaits = new AppliedWaits();
  /** Emitted after a snapshot has replaced the state. */
  readonly replaced = new Signal();
  readonly conditions = new Conditions();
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
    this.memory = parts.applyContext.budget.memory;
    this.responseRoom = new ResponseRoom(parts.clock, this.memory);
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
    this.longReads = new LongReads(this);
    this.proposer = new Proposer(this, parts.firstRequestId);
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

/** The backlogs of four members fit into their leader's limit on uncommitted entries, if all have the same memory. */
function backlogBytesMax({ memory }: Replica): number {
  return memory.limits.entryBytesMax / 4;
}

/** Whether this member's own proposals wait for its thread. Half of an even share of the unapplied entries is enough. */
export function hasOwnEntries({ engine, membership, proposals }: Replica): boolean {
  const unapplied = engine.committedIndex - engine.appliedIndex;
  return unapplied > 0 && 2 * membership.members().length * proposals.backlog >= unapplied;
}

/** Whether another proposal of this kind would be rejected, or would have to wait behind thousands of others. */
export function isBacklogged(replica: Replica, kind: keyof typeof BACKLOG_MAX): boolean {
  const { engine, proposals, conditions } = replica;
  // The writes in the queue must go on, to be refused.
  if (conditions.refusal !== undefined) return false;
  // Without a leader nothing is applied, and a write must reach the gate to learn why.
  if (kind === "others" && proposals.fill("thread") >= 1 && engine.leader !== 0n)
    if (proposals.fill("log") >= 1 || hasOwnEntries(replica)) return true;
  if (kind === "others" && engine.leader !== 0n && proposals.backlogBytes >= backlogBytesMax(replica))
    return true;
  const backlog = kind === "locks" ? proposals.lockBacklog : proposals.backlog - proposals.lockBacklog;
  return backlog >= BACKLOG_MAX[kind] || engine.committedIndex > engine.appliedIndex + APPLY_GAP_MAX;
}
