// Tracks callers that wait until an entry is applied locally, so that their response includes everything committed
// before their request. Each wait has a deadline.
import { type EtcdError, errors } from "../../base/errors.ts";

/** Exactly one of these methods is called, once. */
export interface ReadWaiter {
  ready(): void;
  failed(error: EtcdError): void;
}

/** etcd's applyTimeout. */
export const APPLY_TIMEOUT_MILLIS = 1000;

type Wait = { readonly index: number; readonly deadline: number; readonly waiter: ReadWaiter };

export class AppliedWaits {
  /** The announced entry for which a wait has last timed out; see announced.ts. */
  overdue = { term: 0, index: 0 };
  #waits: Wait[] = [];
  #index = 0;
  /** No wait is for a lower index. */
  #nextIndex = Number.POSITIVE_INFINITY;

  /** The entry that was applied last. Unlike the engine's applied index, it advances within a batch. */
  get index(): number {
    return this.#index;
  }

  add(index: number, deadline: number, waiter: ReadWaiter): void {
    this.#waits.push({ index, deadline, waiter });
    this.#nextIndex = Math.min(this.#nextIndex, index);
  }

  /** Records an applied entry. If it returns true, call `release` before the next entry is applied. */
  reached(index: number): boolean {
    this.#index = index;
    return index >= this.#nextIndex;
  }

  release(): void {
    const over = this.#waits.filter(({ index }) => index <= this.#index);
    this.#waits = this.#waits.filter(({ index }) => index > this.#index);
    this.#nextIndex = this.#waits.reduce((min, { index }) => Math.min(min, index), Number.POSITIVE_INFINITY);
    for (const { waiter } of over) waiter.ready();
  }

  expire(now: number): void {
    if (this.#waits.length === 0) return;
    const late = this.#waits.filter((wait) => wait.deadline <= now);
    this.#waits = this.#waits.filter((wait) => wait.deadline > now);
    for (const { waiter } of late) waiter.failed(errors.timeoutWaitAppliedIndex);
  }

  failAll(error: EtcdError): void {
    const waits = this.#waits;
    this.#waits = [];
    for (const { waiter } of waits) waiter.failed(error);
  }
}
