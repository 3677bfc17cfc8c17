// Callers that wait for the result of a proposal, by request id. Each is called back exactly once: with the result, a
// timeout, or an error when the member stops. When too many proposals or bytes are pending, new ones fail with "too
// many requests".

import { type EtcdError, errors } from "../../base/errors.ts";
import { IdTable } from "../../base/id-table.ts";
import { Signal } from "../../base/signal.ts";
import type { Applied } from "../../core/apply/applier.ts";
import type { WriteObserver } from "../../ports/call.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Counters } from "../observe/counters.ts";
import type { Timings } from "../observe/timings.ts";

/** Exactly one of these methods is called, once. */
export interface Waiter {
  applied(result: Applied): void;
  failed(error: EtcdError): void;
}

/** The maximum total size of pending proposals. */
const PENDING_BYTES_MAX = 256 << 20;
/** The maximum number of pending proposals: 1,000 connections with 100 streams each. */
const PENDING_MAX = 100_000;
/** A proposal that has timed out may still be applied. The observers of the newest ones are kept for that case. */
const OVERDUE_MAX = 20_000;

/**
 * A write or a read waits for all proposals before it, so they may amount to what was applied in about the last second, or
 * to a minimum. A proposal counts as one unit of work, and one more for each `WORK_BYTES`.
 */
const [RECENT_MILLIS, WORK_BYTES] = [1000, 2048];
/** One fsync covers any number of proposals, but a slow thread would need many seconds to apply as many. */
const WORK_MIN = { log: 1000, thread: 50 } as const;

export type Pending = {
  readonly id: bigint;
  readonly waiter: Waiter;
  readonly observer?: WriteObserver | undefined;
  /** The client's call, which is done once the client has left. */
  readonly call?: { readonly done?: boolean } | undefined;
  /** etcd's name for the request. It is empty for a membership change, which is neither timed nor counted. */
  readonly type: string;
  readonly bytes: number;
  readonly started: number;
  readonly deadline: number;
  /** True for a write of a lock or an election. */
  readonly isForLock?: boolean;
};

export class Proposals {
  /** Emitted when the pending proposals stop counting as backlog; see `leaderLost`. */
  readonly wereStranded = new Signal();
  /** Keyed by the lowest 32 bits of the request id, which are unique among pending proposals. */
  readonly #pending = new IdTable<Pending>();
  readonly #overdue = new Map<bigint, WriteObserver>();
  #bytes = 0;
  #newestId = 0n;
  /** No deadline is earlier, so that a heartbeat need not visit all pending proposals. */
  #firstDeadline = Number.POSITIVE_INFINITY;
  /** The proposals up to this id went to a leader that is gone, and `#stranded` of them are still pending. */
  #strandedId = 0n;
  #stranded = 0;
  #strandedBytes = 0;
  #lockBacklog = 0;
  /** The work of the rest of the backlog. */
  #work = 0;
  #recentWork = 0;
  #expiredAt = 0;

  get size(): number {
    return this.#pending.size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The number of proposals behind which a new one would wait. */
  get backlog(): number {
    return this.#pending.size - this.#stranded;
  }

  get backlogBytes(): number {
    return this.#bytes - this.#strandedBytes;
  }

  /** The part of the backlog that locks and elections have proposed. */
  get lockBacklog(): number {
    return this.#lockBacklog;
  }

  /** The work of the backlog, apart from that of locks, as a share of what may be pending. */
  fill(waitsFor: keyof typeof WORK_MIN): number {
    return this.#work / Math.max(WORK_MIN[waitsFor], this.#recentWork);
  }

  /**
   * Call when the leader is lost or replaced. What it had is mostly lost, and must hold up no new write. The callers still
   * wait, because any of those entries may yet be committed.
   */
  leaderLost(): void {
    this.#strandedId = this.#newestId;
    this.#stranded = this.#pending.size;
    this.#strandedBytes = this.#bytes;
    this.#lockBacklog = 0;
    this.#work = 0;
    this.wereStranded.emit();
  }

  /** Whether another proposal of this size may be pending. `bytesMax` is the limit of a member with little memory. */
  admits(bytes: number, bytesMax: number = PENDING_BYTES_MAX): boolean {
    return this.#pending.size < PENDING_MAX && this.#bytes + bytes <= Math.min(PENDING_BYTES_MAX, bytesMax);
  }

  /** The ids must ascend. */
  add(pending: Pending): void {
    this.#newestId = pending.id;
    this.#firstDeadline = Math.min(this.#firstDeadline, pending.deadline);
    this.#pending.set(lowBits(pending.id), pending);
    this.#bytes += pending.bytes;
    if (pending.isForLock) this.#lockBacklog++;
    else this.#work += workOf(pending);
  }

  /** Whether a caller here waits for the result of this proposal. */
  has(id: bigint): boolean {
    return this.#pending.get(lowBits(id))?.id === id;
  }

  /**
   * Removes and returns the waiting caller. Undefined when another member or an earlier process proposed the
   * entry, or the caller timed out.
   */
  take(id: bigint): Pending | undefined {
    const key = lowBits(id);
    const pending = this.#pending.get(key);
    if (pending === undefined || pending.id !== id) return undefined;
    this.#pending.delete(key);
    this.#bytes -= pending.bytes;
    if (this.#stranded > 0 && id <= this.#strandedId) {
      this.#stranded--;
      this.#strandedBytes -= pending.bytes;
    } else if (pending.isForLock) this.#lockBacklog--;
    else this.#work -= workOf(pending);
    this.#recentWork += workOf(pending);
    return pending;
  }

  /** Removes and returns the observer of a proposal whose caller has received an error. */
  takeOverdue(id: bigint): WriteObserver | undefined {
    if (this.#overdue.size === 0) return undefined;
    const observer = this.#overdue.get(id);
    this.#overdue.delete(id);
    return observer;
  }

  /** Fails proposals that are past their deadline, and returns them, the oldest first. */
  expire(now: number, reason: (started: number) => EtcdError): readonly Pending[] {
    this.#recentWork *= Math.exp((this.#expiredAt - now) / RECENT_MILLIS);
    this.#expiredAt = now;
    if (now < this.#firstDeadline) return [];
    const expired: Pending[] = [];
    this.#firstDeadline = Number.POSITIVE_INFINITY;
    for (const pending of this.#pending.values()) {
      if (pending.deadline <= now) expired.push(pending);
      else this.#firstDeadline = Math.min(this.#firstDeadline, pending.deadline);
    }
    this.#fail(expired, reason);
    return expired;
  }

  failAll(error: EtcdError = errors.stopped): void {
    this.#fail(this.#pending.values(), () => error);
  }

  #fail(all: Pending[], reason: (started: number) => EtcdError): void {
    all.sort((a, b) => (a.id < b.id ? -1 : 1));
    // Failing one proposal may have completed another.
    for (const { id, started, waiter, observer } of all) {
      if (this.take(id) === undefined) continue;
      this.#recentWork = 0;
      if (observer !== undefined) this.#overdue.set(id, observer);
      waiter.failed(reason(started));
    }
    for (const id of this.#overdue.keys()) {
      if (this.#overdue.size <= OVERDUE_MAX) break;
      this.#overdue.delete(id);
    }
  }
}

export type Meters = {
  readonly clock: Pick<Clock, "now">;
  readonly counters: Counters;
  readonly timings: Timings;
};

/** Counts a proposal that has ended without a result. */
export function countFailure({ clock, counters, timings }: Meters, { type, started }: Pending): void {
  if (type === "") return;
  counters.proposalsFailed++;
  timings.requests.observe(type, false, (clock.now() - started) / 1000);
}

function workOf({ bytes }: Pending): number {
  return 1 + Math.floor(bytes / WORK_BYTES);
}

function lowBits(id: bigint): number {
  return Number(BigInt.asUintN(32, id));
}
